//! A loaded ONNX model, which runs on tensors.

use std::{
    collections::{HashMap, HashSet},
    path::Path,
    sync::{Arc, Mutex},
};

use kailash_core::{Error, Result, locks::MutexExt};
use rten::{RunOptions, ThreadPool};

use super::{
    errors::model_error,
    file::{FindWeights, ModelFile},
    integers::IntegerWatch,
    ml,
    port::ModelPort,
    steps::{self, Step, Tensors},
    texts::TextCodes,
};

/// Any number of calls can run concurrently, on one copy of the weights.
pub(in crate::vision) struct Network {
    pub(super) inputs: Vec<ModelPort>,
    pub(super) outputs: Vec<ModelPort>,
    pub(super) texts: TextCodes,
    /// Where the model gives other results here than it was made to.
    pub(super) warnings: Vec<Error>,
    metadata: HashMap<String, String>,
    steps: Vec<Step>,
    integers: IntegerWatch,
    threads: usize,
    /// Each concurrent call takes a pool, so that replicas do not wait for each other.
    idle_pools: Mutex<Vec<Arc<ThreadPool>>>,
}

impl Network {
    /// Loads the model at `path`, to run each call on `threads` threads. Blocks.
    ///
    /// # Errors
    /// Code `onnx.operator` for an operator that is not supported, and `onnx.model` for any other fault of the model.
    pub(in crate::vision) fn load(
        path: &Path,
        find_weights: FindWeights<'_>,
        threads: usize,
    ) -> Result<Self> {
        let mut file = ModelFile::read(path, find_weights)?;
        let warnings = file.precision_warning().into_iter().chain(file.suppression_warning()).collect();

        // Older exporters list the constants among the inputs.
        let constants: HashSet<_> = file.graph.initializer.iter().map(|constant| &constant.name).collect();
        let inputs = file.graph.input.iter().filter(|input| !constants.contains(&input.name));
        let mut inputs: Vec<_> = inputs.map(ModelPort::of).collect();
        for input in &mut inputs {
            input.takes_missing = ml::takes_missing(&file.graph, &input.name);
        }

        let mut outputs: Vec<_> = file.graph.output.iter().map(ModelPort::of).collect();
        for output in &mut outputs {
            output.classes = ml::classes_of(&file.graph.node, &output.name);
        }

        let metadata = std::mem::take(&mut file.header.metadata_props);
        let metadata = metadata.into_iter().filter_map(|entry| entry.key.zip(entry.value)).collect();
        let integers = IntegerWatch::add_to(&mut file.graph)?;
        let steps = steps::divide(&mut file)?;
        Ok(Self {
            inputs,
            outputs,
            texts: file.texts,
            warnings,
            metadata,
            steps,
            integers,
            threads,
            idle_pools: Mutex::default(),
        })
    }

    pub(super) fn metadata(&self, key: &str) -> Option<&str> {
        self.metadata.get(key).map(String::as_str)
    }

    /// Runs the model. The tensors are in the order of its inputs and outputs. Blocks.
    ///
    /// # Errors
    /// Code `onnx.input`.
    pub(super) fn run(&self, inputs: Vec<rten::Value>) -> Result<Vec<rten::Value>> {
        let mut tensors: Tensors = self.inputs.iter().map(|input| input.name.clone()).zip(inputs).collect();

        let idle = self.idle_pools.locked().pop();
        let pool = idle.unwrap_or_else(|| Arc::new(ThreadPool::with_num_threads(self.threads)));
        let options = RunOptions::default().with_thread_pool(Some(Arc::clone(&pool)));
        let outcome = self.steps.iter().try_for_each(|step| step.run(&mut tensors, &options));
        self.idle_pools.locked().push(pool);
        outcome?;
        self.integers.check(&tensors)?;

        let take = |output: &ModelPort| {
            tensors
                .remove(&output.name)
                .ok_or_else(|| model_error(format!("the model does not compute {output}")))
        };
        self.outputs.iter().map(take).collect()
    }
}
