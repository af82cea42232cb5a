//! Notices whole numbers that need more than the 32 bits in which rten computes all integers.
//!
//! ```text
//! n ─┬─> Mul ─> square                    wraps around
//!    └─> Cast to float ─> Mul ─> Abs      a further output, which has the true magnitude
//! ```
//! Only the arithmetic of integers that depend on an input gets such a twin, so a model of floats runs as it is.

use std::collections::HashSet;

use kailash_core::{Error, Result};
use rten_onnx::onnx::{AttributeProto, DataType, GraphProto, NodeProto, TensorProto, ValueInfoProto};
use rten_tensor::prelude::*;

use super::{
    errors::{input_error, model_error},
    ml,
    port::ModelPort,
    steps::Tensors,
};

/// 2^31, less a margin for the rounding of the floats that stand in for the integers.
const MAX_MAGNITUDE: f32 = 2_147_418_112.0;

/// The end of the name of a twin, which starts with the name of the value that it watches.
const TWIN: &str = "/magnitude";

const REMEDY: &str = "scale the numbers down, or run the model with onnxruntime in a `Python` node";

/// The outputs that [`IntegerWatch::add_to`] has added to a graph.
pub(super) struct IntegerWatch {
    twins: Vec<String>,
}

impl IntegerWatch {
    /// Adds a twin for each operator of `graph` whose integers may overflow.
    ///
    /// # Errors
    /// Code `onnx.model` for a constant beyond 32 bits.
    pub(super) fn add_to(graph: &mut GraphProto) -> Result<Self> {
        refuse_long_constants(graph)?;

        let mut known = KnownValues::of_inputs(graph);
        let mut twins = Vec::new();
        for node in std::mem::take(&mut graph.node) {
            known.add_outputs(&node);
            if let Some(output) = node.output.first()
                && known.integers.contains(output)
                && known.from_inputs.contains(output)
                && let Some(nodes) = twin_of(&node, output)
            {
                graph.node.extend(nodes);
                twins.push(format!("{output}{TWIN}"));
            }
            graph.node.push(node);
        }

        graph
            .output
            .extend(twins.iter().map(|name| ValueInfoProto { name: Some(name.clone()), r#type: None }));
        Ok(Self { twins })
    }

    /// Checks the twins among the `tensors` of a call.
    ///
    /// # Errors
    /// Code `onnx.input`.
    pub(super) fn check(&self, tensors: &Tensors) -> Result<()> {
        for name in &self.twins {
            if let Some(rten::Value::FloatTensor(magnitudes)) = tensors.get(name)
                && let Some(magnitude) = magnitudes.iter().find(|magnitude| **magnitude > MAX_MAGNITUDE)
            {
                let value = name.strip_suffix(TWIN).unwrap_or(name);
                return Err(too_long(&format!("`{value}` of the model, about {magnitude:.1e},")));
            }
        }
        Ok(())
    }
}

/// Returns the error for a whole number that a call computes.
pub(super) fn too_long(number: &str) -> Error {
    input_error(format!("{number} needs 64 bits, and integers have 32 here")).with_hint(REMEDY)
}

/// What is known about the values of a graph, by their names.
struct KnownValues {
    integers: HashSet<String>,
    /// Those that depend on the numbers of an input, and not only on its shape.
    from_inputs: HashSet<String>,
}

impl KnownValues {
    fn of_inputs(graph: &GraphProto) -> Self {
        let mut known = Self { integers: HashSet::new(), from_inputs: HashSet::new() };
        for port in graph.input.iter().map(ModelPort::of) {
            if is_integer(port.element) {
                known.integers.insert(port.name.clone());
            }
            known.from_inputs.insert(port.name);
        }

        for constant in &graph.initializer {
            let Some(name) = &constant.name else { continue };
            if is_integer(constant.data_type) {
                known.integers.insert(name.clone());
            }
            // Older exporters list the constants among the inputs.
            known.from_inputs.remove(name);
        }
        known
    }

    fn add_outputs(&mut self, node: &NodeProto) {
        let reads_numbers = !matches!(operator(node), "Shape" | "Size");
        let is_from_inputs = reads_numbers && node.input.iter().any(|name| self.from_inputs.contains(name));
        for (position, name) in node.output.iter().enumerate().filter(|(_, name)| !name.is_empty()) {
            if self.gives_integers(node, position) {
                self.integers.insert(name.clone());
            }
            if is_from_inputs {
                self.from_inputs.insert(name.clone());
            }
        }
    }

    /// Returns whether the output of `node` at `position` has integers. Most operators keep the type of their first input.
    fn gives_integers(&self, node: &NodeProto, position: usize) -> bool {
        let like_input =
            |index: usize| node.input.get(index).is_some_and(|name| self.integers.contains(name));
        match operator(node) {
            "ArgMax" | "ArgMin" | "NonZero" | "Shape" | "Size" => true,
            "TopK" => position == 1 || like_input(0),
            "Cast" => {
                is_integer(attribute(node, "to").and_then(|to| Some(DataType(i32::try_from(to.i?).ok()?))))
            }
            "CastLike" | "Where" => like_input(1),
            "OneHot" => like_input(2),
            "Constant" | "ConstantOfShape" => node.attribute.iter().any(|value| match &value.t {
                Some(tensor) => is_integer(tensor.data_type),
                None => matches!(value.name.as_deref(), Some("value_int" | "value_ints")),
            }),
            "DequantizeLinear" | "If" | "Loop" => false,
            "LinearClassifier" | "SVMClassifier" | "TreeEnsembleClassifier" => position == 0,
            "LabelEncoder" => attribute(node, "values_int64s").is_some(),
            "ArrayFeatureExtractor" | "Binarizer" | "Imputer" => like_input(0),
            _ => !ml::is_own(node) && like_input(0),
        }
    }
}

fn is_integer(element: Option<DataType>) -> bool {
    matches!(element, Some(DataType::INT32 | DataType::INT64))
}

fn operator(node: &NodeProto) -> &str {
    node.op_type.as_deref().unwrap_or_default()
}

fn attribute<'n>(node: &'n NodeProto, name: &str) -> Option<&'n AttributeProto> {
    node.attribute.iter().find(|attribute| attribute.name.as_deref() == Some(name))
}

/// Returns the nodes that compute the magnitude of `output` in floats, or `None` if `node` cannot overflow.
fn twin_of(node: &NodeProto, output: &str) -> Option<Vec<NodeProto>> {
    // The other inputs are axes and indices.
    let is_operand: fn(usize) -> bool = match operator(node) {
        "Add" | "Mul" | "Pow" | "Sub" | "Sum" => |_| true,
        "Abs" | "Cast" | "CastLike" | "CumSum" | "Neg" => |index| index == 0,
        "ReduceL1" | "ReduceProd" | "ReduceSum" | "ReduceSumSquare" => |index| index == 0,
        "ScatterElements" | "ScatterND" if attribute(node, "reduction").is_some() => |index| index != 1,
        _ => return None,
    };
    let unary = |operator: &str, input: String, output: String| NodeProto {
        op_type: Some(operator.to_owned()),
        input: vec![input],
        output: vec![output],
        ..NodeProto::default()
    };

    let mut nodes = Vec::new();
    let mut twin = NodeProto { name: None, output: vec![format!("{output}/in floats")], ..node.clone() };
    for (index, input) in twin.input.iter_mut().enumerate().filter(|(index, _)| is_operand(*index)) {
        let converted = format!("{output}/operand {index}");
        let to = AttributeProto {
            name: Some("to".into()),
            i: Some(DataType::FLOAT.0.into()),
            ..AttributeProto::default()
        };
        let operand = std::mem::replace(input, converted.clone());
        nodes.push(NodeProto { attribute: vec![to], ..unary("Cast", operand, converted) });
    }

    let result = if operator(node).starts_with("Cast") {
        twin.input.first()?.clone()
    } else {
        let result = twin.output[0].clone();
        nodes.push(twin);
        result
    };
    nodes.push(unary("Abs", result, format!("{output}{TWIN}")));
    Some(nodes)
}

/// rten would replace such a constant with the end of its range, which means the same only to `Slice`.
fn refuse_long_constants(graph: &GraphProto) -> Result<()> {
    let mut long: Vec<&String> = graph
        .initializer
        .iter()
        .filter(|constant| has_long(constant))
        .flat_map(|constant| &constant.name)
        .collect();
    for node in &graph.node {
        for attribute in &node.attribute {
            if let Some(inner) = &attribute.g {
                refuse_long_constants(inner)?;
            }
            let mut numbers = attribute.i.iter().chain(&attribute.ints).copied();
            if operator(node) == "Constant"
                && (numbers.any(is_long) || attribute.t.as_ref().is_some_and(has_long))
            {
                long.extend(&node.output);
            }
        }
    }

    let operands = graph.node.iter().filter(|node| operator(node) != "Slice").flat_map(|node| &node.input);
    match operands.chain(graph.output.iter().flat_map(|output| &output.name)).find(|name| long.contains(name))
    {
        Some(name) => {
            Err(model_error(format!("the constant `{name}` needs 64 bits, and integers have 32 here"))
                .with_hint(REMEDY))
        }
        None => Ok(()),
    }
}

fn has_long(constant: &TensorProto) -> bool {
    if constant.data_type != Some(DataType::INT64) {
        return false;
    }
    match &constant.raw_data {
        Some(raw) => raw.borrow().as_chunks().0.iter().any(|bytes| is_long(i64::from_le_bytes(*bytes))),
        None => constant.int64_data.iter().copied().any(is_long),
    }
}

fn is_long(number: i64) -> bool {
    /// Exporters write the end of the range for "without a limit", which means the same in 32 bits.
    const UNBOUNDED: u64 = 1 << 62;
    i32::try_from(number).is_err() && number.unsigned_abs() < UNBOUNDED
}
