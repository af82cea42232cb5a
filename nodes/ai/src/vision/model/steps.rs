//! Divides a graph into the steps that rten runs and the operators of `ai.onnx.ml`, which it lacks.
//!
//! ```text
//! Concat, Cast ──> Scaler ──> LinearClassifier ──> Cast, Reshape
//! └── rten ──┘     └─── our own operators ──┘      └─── rten ──┘
//! ```
//! The *level* of a value is the number of our operators on its longest path. The standard operators of one level form
//! one graph for rten, which runs before our operators of that level.

use std::collections::{BTreeSet, HashMap, HashSet};

use kailash_core::Result;
use rten::{LoadErrorKind, Model, ModelOptions, NodeId, RunOptions};
use rten_onnx::onnx::{GraphProto, ModelProto, NodeProto, ValueInfoProto};

use super::{
    errors::{input_error, model_error, operator_error},
    file::ModelFile,
    ml::{self, MlOperator, Table},
    ties,
};

/// The tensors of one call, by their names in the graph.
pub(super) type Tensors = HashMap<String, rten::Value>;

pub(super) struct Step {
    inputs: Vec<String>,
    outputs: Vec<String>,
    work: StepWork,
}

enum StepWork {
    Graph(Box<Model>),
    Operator(Box<dyn MlOperator>),
}

impl Step {
    /// Computes its outputs from `tensors`, and adds them. Blocks.
    pub(super) fn run(&self, tensors: &mut Tensors, options: &RunOptions) -> Result<()> {
        let mut inputs = Vec::new();
        for name in &self.inputs {
            inputs.push(
                tensors
                    .get(name)
                    .ok_or_else(|| model_error(format!("the model does not compute `{name}`")))?,
            );
        }

        let outputs = match &self.work {
            StepWork::Graph(model) => {
                let inputs = model.input_ids().iter().zip(inputs).map(|(id, tensor)| (*id, tensor.into()));
                let outputs = model.run(inputs.collect(), model.output_ids(), Some(options.clone()));
                outputs.map_err(|error| input_error(format!("the model fails on its input: {error}")))?
            }
            StepWork::Operator(operator) => {
                let inputs = inputs.into_iter().map(Table::of).collect::<Result<_>>()?;
                operator.run(inputs)?.into_iter().map(Table::into_tensor).collect::<Result<_>>()?
            }
        };
        tensors.extend(self.outputs.iter().cloned().zip(outputs));
        Ok(())
    }
}

/// Returns the steps of `file` in their order. It takes the graph and the weights, and adds the texts of the operators.
pub(super) fn divide(file: &mut ModelFile) -> Result<Vec<Step>> {
    let mut options = ModelOptions::with_all_ops();
    options.prepack_weights(true);
    for (name, content) in std::mem::take(&mut file.weights) {
        options.external_data(&name, content);
    }

    let mut graph = std::mem::take(&mut file.graph);
    ties::choose_first(&mut graph);
    if !graph.node.iter().any(ml::is_own) {
        return Ok(vec![load(graph, &mut file.header, &options)?]);
    }

    let mut steps = Vec::new();
    let levels = by_level(&graph.node);
    for (level, nodes) in levels.iter().enumerate() {
        let (own, standard): (Vec<&NodeProto>, Vec<&NodeProto>) =
            nodes.iter().partition(|node| ml::is_own(node));
        let later = own.iter().chain(levels[level + 1..].iter().flatten());
        let mut wanted: HashSet<&String> = later.flat_map(|node| &node.input).collect();
        wanted.extend(graph.output.iter().filter_map(|output| output.name.as_ref()));

        let part = part_of(&graph, &standard, &own, &wanted);
        if !part.output.is_empty() {
            steps.push(load(part, &mut file.header, &options)?);
        }
        for node in own {
            let work = StepWork::Operator(ml::read(node, &mut file.texts)?);
            steps.push(Step { inputs: node.input.clone(), outputs: node.output.clone(), work });
        }
    }
    Ok(steps)
}

/// Groups `nodes` by the level of their inputs. The format demands that each node follows those that it reads.
fn by_level(nodes: &[NodeProto]) -> Vec<Vec<&NodeProto>> {
    let mut levels: Vec<Vec<&NodeProto>> = Vec::new();
    let mut level_of: HashMap<&String, usize> = HashMap::new();
    for node in nodes {
        let level = node.input.iter().filter_map(|name| level_of.get(name)).max().copied().unwrap_or(0);
        for name in node.output.iter().filter(|name| !name.is_empty()) {
            level_of.insert(name, level + usize::from(ml::is_own(node)));
        }

        if levels.len() <= level {
            levels.resize_with(level + 1, Vec::new);
        }
        levels[level].push(node);
    }
    levels
}

/// Returns the graph of the `standard` nodes of a level. Its outputs are those among `wanted` that they compute, and
/// the constants that our `own` operators of that level read.
fn part_of(
    whole: &GraphProto,
    standard: &[&NodeProto],
    own: &[&NodeProto],
    wanted: &HashSet<&String>,
) -> GraphProto {
    let computed: BTreeSet<&String> = standard.iter().flat_map(|node| &node.output).collect();
    let mut inputs: BTreeSet<&String> = standard.iter().flat_map(|node| &node.input).collect();
    inputs.retain(|name| !name.is_empty() && !computed.contains(name));
    let mut outputs: Vec<&String> = computed.into_iter().filter(|name| wanted.contains(name)).collect();

    let read_by_own: HashSet<&String> = own.iter().flat_map(|node| &node.input).collect();
    let mut constants = Vec::new();
    for constant in &whole.initializer {
        let Some(name) = &constant.name else { continue };
        if read_by_own.contains(name) {
            outputs.push(name);
        }
        if inputs.remove(name) || read_by_own.contains(name) {
            constants.push(constant.clone());
        }
    }

    let untyped = |name: &String| ValueInfoProto { name: Some(name.clone()), r#type: None };
    GraphProto {
        node: standard.iter().copied().cloned().collect(),
        initializer: constants,
        input: inputs.into_iter().map(untyped).collect(),
        output: outputs.into_iter().map(untyped).collect(),
        value_info: Vec::new(),
    }
}

/// Hands `graph` to rten, which reads models only from bytes.
fn load(graph: GraphProto, header: &mut ModelProto, options: &ModelOptions) -> Result<Step> {
    let outputs = graph.output.iter().map(|output| output.name.clone().unwrap_or_default()).collect();
    header.graph = Some(graph);
    let bytes = header.write_buf().map_err(|error| model_error(format!("cannot load the model: {error}")))?;
    header.graph = None;

    let model = options.load(bytes).map_err(|error| match error.kind() {
        LoadErrorKind::OperatorInvalid => operator_error(error)
            .with_hint("export it with another opset, or run it with onnxruntime in a `Python` node"),
        _ => model_error(format!("cannot load the model: {error}")).with_hint("export it again"),
    })?;
    let name_of =
        |id: &NodeId| model.node_info(*id).and_then(|input| input.name()).unwrap_or_default().to_owned();
    let inputs = model.input_ids().iter().map(name_of).collect();
    Ok(Step { inputs, outputs, work: StepWork::Graph(Box::new(model)) })
}
