//! A loaded ONNX model, which runs on arrays.

use std::{
    fmt::Display,
    path::Path,
    sync::{Arc, Mutex},
};

use kailash_core::{Array, Error, Result, locks::MutexExt};
use kailash_nodes_kit::files;
use rten::{LoadErrorKind, Model, ModelOptions, NodeId, NodeInfo, RunOptions, ThreadPool};

use super::tensors;

/// The limit of the format: a larger model keeps its weights in other files.
const MAX_MODEL_BYTES: u64 = 2 << 30;

/// Any number of calls can run concurrently, on one copy of the weights.
pub(in crate::vision) struct Network {
    model: Model,
    threads: usize,
    /// Each concurrent call takes a pool, so that replicas do not wait for each other.
    idle_pools: Mutex<Vec<Arc<ThreadPool>>>,
}

impl Network {
    /// Loads the model at `path`, to run each call on `threads` threads. Blocks.
    ///
    /// # Errors
    /// Code `onnx.operator` for an operator that rten lacks, and `onnx.model` for any other fault of the model.
    pub(in crate::vision) fn load(path: &Path, threads: usize) -> Result<Self> {
        // From memory, a model cannot name further files, which the policy has not checked.
        let file = files::read(path, MAX_MODEL_BYTES)?;
        let model =
            ModelOptions::with_all_ops().prepack_weights(true).load(file).map_err(|error| {
                match error.kind() {
                    LoadErrorKind::OperatorInvalid => Error::invalid(
                        "onnx.operator",
                        format!("the model has an unsupported operator: {error}"),
                    )
                    .with_hint("export it with another opset, or run it with onnxruntime in a Python node"),
                    LoadErrorKind::UnknownFileType | LoadErrorKind::FormatNotEnabled => {
                        model_error("the file is not in the ONNX format")
                    }
                    _ => model_error(format!("cannot load the model: {error}"))
                        .with_hint("export it as one ONNX file that includes the weights"),
                }
            })?;
        Ok(Self { model, threads, idle_pools: Mutex::default() })
    }

    /// Returns the inputs, in the order in which [`Network::run`] takes them.
    pub(super) fn inputs(&self) -> Vec<NodeInfo<'_>> {
        self.describe(self.model.input_ids())
    }

    /// Returns the names of the outputs, in the order in which [`Network::run`] returns them.
    pub(super) fn output_names(&self) -> Vec<&str> {
        self.describe(self.model.output_ids())
            .iter()
            .map(|output| output.name().unwrap_or_default())
            .collect()
    }

    pub(super) fn metadata(&self, key: &str) -> Option<&str> {
        self.model.metadata().get(key)
    }

    /// Runs the model. Blocks.
    ///
    /// # Errors
    /// Code `onnx.input`.
    pub(super) fn run(&self, inputs: Vec<rten::Value>) -> Result<Vec<Array>> {
        let inputs =
            self.model.input_ids().iter().zip(inputs).map(|(id, value)| (*id, value.into())).collect();
        let idle = self.idle_pools.locked().pop();
        let pool = idle.unwrap_or_else(|| Arc::new(ThreadPool::with_num_threads(self.threads)));
        let options = RunOptions::default().with_thread_pool(Some(Arc::clone(&pool)));
        let outputs = self.model.run(inputs, self.model.output_ids(), Some(options));
        self.idle_pools.locked().push(pool);
        let outputs =
            outputs.map_err(|error| input_error(format!("the model fails on its input: {error}")))?;
        outputs.into_iter().map(tensors::into_array).collect()
    }

    fn describe(&self, ids: &[NodeId]) -> Vec<NodeInfo<'_>> {
        ids.iter().filter_map(|id| self.model.node_info(*id)).collect()
    }
}

pub(super) fn model_error(message: impl Display) -> Error {
    Error::invalid("onnx.model", message.to_string())
}

pub(super) fn input_error(message: impl Display) -> Error {
    Error::invalid("onnx.input", message.to_string())
}
