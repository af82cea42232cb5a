//! The types from which the JSON Schema of the native format is generated.

use std::collections::BTreeMap;

use schemars::{JsonSchema, SchemaGenerator, generate::SchemaSettings};
use serde::{Deserialize, Serialize};

use super::{inputs::InputForm, outputs::OutputForm, vars::VarForm};
use crate::{
    Text,
    exec::{BreakerPolicy, FailurePolicy, FlowOptions, Priority, RetryPolicy},
    workflow::{CycleDraft, Link, PlaceRules, Qos},
};

type JsonValue = serde_json::Value;
type JsonObject = BTreeMap<String, JsonValue>;

/// Returns the JSON Schema (draft 2020-12) of the native format.
#[must_use]
pub fn schema() -> JsonValue {
    SchemaGenerator::new(SchemaSettings::draft2020_12()).into_root_schema_for::<WorkflowForm>().to_value()
}

/// A Kailash workflow.
#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
#[expect(
    dead_code,
    reason = "only its schema is used; a custom reader parses documents, to report all issues at once"
)]
#[schemars(rename = "Workflow")]
struct WorkflowForm {
    /// The format version, as `major.minor` in quotes.
    #[schemars(regex(pattern = r"^[0-9]+\.[0-9]+$"))]
    format: String,
    /// The workflow's name.
    name: Option<String>,
    /// The name that the flow had in an earlier version. It continues with the state and the items of that one.
    former_name: Option<String>,
    /// A description of the workflow.
    description: Option<String>,
    /// The author's version of the workflow.
    version: Option<String>,
    /// The author of the workflow.
    author: Option<String>,
    /// Arbitrary data for tools.
    metadata: Option<JsonObject>,
    /// Default run parameters: `{node: {name: value}}`, or `{name: value}` for every node that declares the name.
    parameters: Option<JsonObject>,
    /// The inputs that callers of a host may set, by name. If absent, callers may set any input; `{}` allows none.
    /// Needs format 1.1.
    inputs: Option<BTreeMap<String, InputForm>>,
    /// The values that a run returns to callers, by name. If absent, callers get the outputs of every node. Needs format
    /// 1.1.
    outputs: Option<BTreeMap<String, OutputForm>>,
    /// The rules by which a cluster places the nodes of a flow, by node id or `*` for all nodes. `{}` places them without
    /// rules. In a cluster, runs obey the hard rules. Needs format 1.1.
    place: Option<BTreeMap<String, Option<PlaceRules>>>,
    /// The values that a deployment gives, by name. Configs read them as `{{ vars.NAME }}`. Needs format 2.0.
    vars: Option<BTreeMap<String, VarOrDefaultForm>>,
    /// The link of each connection that states none; durable by default. Needs format 2.0.
    links: Option<StreamForm>,
    /// The folder at which relative paths start, itself relative to that of the document. Needs format 2.0.
    folder: Option<String>,
    /// The effect of a failed node on the rest of a run.
    on_failure: Option<FailurePolicy>,
    /// The timeout of a run, in milliseconds.
    timeout_ms: Option<u64>,
    /// The nodes: a map by id, or a list.
    nodes: NodeListForm,
    /// The connections between the nodes.
    connections: Option<Vec<ConnectionForm>>,
    /// Fields of other dialects, preserved for converting back.
    #[schemars(default)]
    extra: JsonObject,
}

/// Nodes by id, or as a list.
#[derive(JsonSchema)]
#[schemars(untagged)]
#[expect(dead_code, reason = "only its schema is used")]
#[schemars(rename = "Nodes")]
enum NodeListForm {
    /// By id, in order.
    Map(BTreeMap<String, NodeForm>),
    /// In order, each with its `id`.
    List(Vec<NodeForm>),
}

/// A node.
#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
#[expect(dead_code, reason = "only its schema is used")]
#[schemars(rename = "Node")]
struct NodeForm {
    /// The id of the node, if the nodes are a list.
    id: Option<String>,
    /// The name of the node type, such as `CSVReader`.
    #[schemars(rename = "type")]
    type_name: String,
    /// The nodes whose items this node takes: `node`, `node.output`, a list, or a map by input. Needs format 2.0.
    from: Option<SourcesForm>,
    /// The kind of the links in `from`. Needs format 2.0.
    stream: Option<StreamForm>,
    /// The nodes that must end before this one starts. Needs format 2.0.
    after: Option<SourcesForm>,
    /// The parameters of the node.
    config: Option<JsonObject>,
    /// The field of the item that receives the answer; the node then emits that item. Needs format 2.0.
    into: Option<String>,
    /// The vars of the sub-flows that the node has come from, the outermost first. Their expansion writes this field.
    vars: Option<Vec<BTreeMap<String, VarOrDefaultForm>>>,
    /// The retry policy for failed attempts.
    retry: Option<RetryPolicy>,
    /// The circuit breaker, which stops calling the node while it keeps failing.
    breaker: Option<BreakerPolicy>,
    /// The timeout of one attempt, in milliseconds.
    timeout_ms: Option<u64>,
    /// The queue whose workers run the node in a distributed run; other runtimes ignore it.
    queue: Option<String>,
    /// The capability that a worker needs to run the node in a distributed run, such as `gpu`; other runtimes ignore
    /// it.
    capability: Option<String>,
    /// The priority of the node's tasks in a distributed run; that of the run by default. Other runtimes ignore it.
    priority: Option<Priority>,
    /// The options of the node in a flow; runs ignore them.
    flow: Option<FlowOptions>,
    /// The position on a canvas: `[x, y]`.
    position: Option<[f64; 2]>,
    /// Fields of other dialects, preserved for converting back.
    #[schemars(default)]
    extra: JsonObject,
}

/// A var, or only its default.
#[derive(JsonSchema)]
#[schemars(untagged)]
#[expect(dead_code, reason = "only its schema is used")]
#[schemars(rename = "Var")]
enum VarOrDefaultForm {
    Declaration(Box<VarForm>),
    Text(Option<String>),
    Number(f64),
    Flag(bool),
    List(Vec<JsonValue>),
}

/// One node, several, or several by input.
#[derive(JsonSchema)]
#[schemars(untagged)]
#[expect(dead_code, reason = "only its schema is used")]
#[schemars(rename = "Sources")]
enum SourcesForm {
    One(String),
    Several(Vec<SourcesForm>),
    ByInput(BTreeMap<String, SourcesForm>),
}

/// A connection.
#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
#[expect(dead_code, reason = "only its schema is used")]
#[schemars(rename = "Connection")]
struct ConnectionForm {
    /// The source output, `node.output`, optionally with a dot path into its value: `read.data.rows.0`.
    from: SourceForm,
    /// The target input: `node.input`.
    to: DestinationForm,
    /// Makes this the back edge of a cycle: the target runs again with the output of the source.
    cycle: Option<CycleForm>,
    /// Streams items over the connection one by one, instead of passing one value.
    stream: Option<StreamForm>,
    /// Fields of other dialects, preserved for converting back.
    #[schemars(default)]
    extra: JsonObject,
}

/// The delivery mode of a stream connection.
#[derive(JsonSchema)]
#[schemars(untagged)]
#[expect(dead_code, reason = "only its schema is used")]
#[schemars(rename = "Stream")]
enum StreamForm {
    /// `true` for reliable delivery of all items, `false` for no stream.
    Plain(bool),
    /// A quality of service.
    Qos(Qos),
    /// A quality of service with a capacity.
    Link(Link),
}

/// An output.
#[derive(JsonSchema)]
#[schemars(untagged)]
#[expect(dead_code, reason = "only its schema is used")]
#[schemars(rename = "From")]
enum SourceForm {
    /// `node.output`.
    Text(String),
    /// For ids with dots.
    Parts(OutputRefForm),
}

/// An output of a node whose id has dots.
#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
#[expect(dead_code, reason = "only its schema is used")]
#[schemars(rename = "Output")]
struct OutputRefForm {
    /// The node's id.
    node: String,
    /// The output, optionally with a dot path into its value.
    output: String,
}

/// An input.
#[derive(JsonSchema)]
#[schemars(untagged)]
#[expect(dead_code, reason = "only its schema is used")]
#[schemars(rename = "To")]
enum DestinationForm {
    /// `node.input`.
    Text(String),
    /// For ids with dots.
    Parts(InputRefForm),
}

/// An input of a node whose id has dots.
#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
#[expect(dead_code, reason = "only its schema is used")]
#[schemars(rename = "Input")]
struct InputRefForm {
    /// The node's id.
    node: String,
    /// The input.
    input: String,
}

/// The settings of a connection that closes a cycle.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct CycleForm {
    /// The maximum number of iterations.
    max_iterations: u32,
    /// An expression that ends the cycle when it is true, such as `error < 0.01`.
    until: Option<Text>,
    /// An expression that ends the cycle when it is false.
    #[serde(rename = "while")]
    condition: Option<Text>,
    /// Connections with the same id close the same cycle.
    id: Option<Text>,
    /// The id of the enclosing cycle.
    parent: Option<Text>,
}

impl Default for CycleForm {
    fn default() -> Self {
        let CycleDraft { max_iterations, convergence: until, condition, id, parent } = CycleDraft::default();
        Self { max_iterations, until, condition, id, parent }
    }
}

impl From<CycleForm> for CycleDraft {
    fn from(form: CycleForm) -> Self {
        let CycleForm { max_iterations, until: convergence, condition, id, parent } = form;
        Self { max_iterations, convergence, condition, id, parent }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        format::{dialects::DialectSpec, place::RULES},
        workflow::Dialect,
    };

    fn properties(part: &JsonValue) -> Vec<&str> {
        let mut names: Vec<_> = part["properties"].as_object().unwrap().keys().map(String::as_str).collect();
        names.sort_unstable();
        names
    }

    fn sorted(names: &'static [&'static str]) -> Vec<&'static str> {
        let mut names = names.to_vec();
        names.sort_unstable();
        names
    }

    #[test]
    fn schema_and_reader_have_the_same_fields() {
        let schema = schema();
        let spec = DialectSpec::for_dialect(Dialect::Own);
        assert_eq!(properties(&schema), sorted(spec.document_fields));
        assert_eq!(properties(&schema["$defs"]["Node"]), sorted(spec.node_fields));
        assert_eq!(properties(&schema["$defs"]["Connection"]), sorted(spec.connection_fields));
        assert_eq!(properties(&schema["$defs"]["PlaceRules"]), sorted(&RULES));
    }
}
