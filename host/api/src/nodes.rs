//! Handlers that list the host's node types and their schemas.

use axum::{extract::State, http::StatusCode, response::Response};
use kailash_core::{
    Kind, Value,
    node::{Effect, Spec},
};
use kailash_host_base::keys::Scope::Read;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value as Json, json};

use crate::{
    access::Visibility::ByWorkflow,
    path::PathParams,
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
};

pub(crate) const TOPIC: Topic =
    Topic { name: "nodes", description: "The node types that documents may use.", routes: &[routes] };

fn routes() -> Vec<Route> {
    vec![
        Route::get("/nodes", list).access(Read, ByWorkflow).describe(|api| {
            api.named("listNodeTypes", "List the node types of this host")
                .returns::<NodeTypeList>(200, "The types, by category and name.")
                .links(200, &["getNodeType"], "type", "$response.body#/nodes/0/type")
        }),
        Route::get("/nodes/{type}", get).access(Read, ByWorkflow).describe(|api| {
            api.named("getNodeType", "Get a node type with its ports and config schema")
                .parameter(
                    "path",
                    "type",
                    "The name or an alias of the type, with or without the suffix `Node`.",
                    json!({ "type": "string", "minLength": 1, "examples": ["Expression"] }),
                )
                .returns::<NodeTypeResponse<'_>>(200, "The type.")
                .error(404, "There is no such type.")
        }),
    ]
}

/// Node types.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "NodeTypes")]
struct NodeTypeList {
    nodes: Vec<NodeTypeSummary>,
}

/// The summary of a node type.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "NodeGlance")]
struct NodeTypeSummary {
    /// The name of the type in documents.
    #[serde(rename = "type")]
    name: &'static str,
    category: &'static str,
    /// What the node type does.
    summary: &'static str,
    effect: Effect,
    /// Alternative names of the type.
    aliases: &'static [&'static str],
    /// The version of the type. A run that started with another version cannot resume.
    #[schemars(range(min = 1))]
    version: u32,
}

/// A node type.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "Node")]
struct NodeTypeResponse<'a> {
    #[serde(flatten)]
    summary: NodeTypeSummary,
    inputs: Vec<InputResponse<'a>>,
    outputs: Vec<OutputResponse<'a>>,
    /// The JSON Schema of the node's config.
    #[schemars(extend("type" = "object"))]
    schema: &'a Json,
}

/// An input.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "Input")]
struct InputResponse<'a> {
    name: &'a str,
    kind: Kind,
    /// Whether a run is rejected without this input.
    required: bool,
    /// The value if no other source provides one; null for none.
    default: &'a Option<Value>,
    /// Whether items may arrive one batch at a time.
    streams: bool,
    description: &'a str,
}

/// An output.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "Output")]
struct OutputResponse<'a> {
    name: &'a str,
    kind: Kind,
    /// Whether items may be emitted one batch at a time.
    streams: bool,
    description: &'a str,
}

async fn list(State(app): State<App>) -> Result<Response, Problem> {
    let types = app.0.host.workflows.registry().types();
    let nodes = types.iter().map(|registered| summarize(registered.spec())).collect();
    json_response(StatusCode::OK, &NodeTypeList { nodes })
}

async fn get(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    let registered = app.0.host.workflows.registry().get(&name)?;
    let spec = registered.spec();
    let inputs = spec.ports.inputs.iter().map(|input| InputResponse {
        name: &input.name,
        kind: input.kind,
        required: input.required,
        default: &input.default,
        streams: input.streams,
        description: &input.doc,
    });
    let outputs = spec.ports.outputs.iter().map(|output| OutputResponse {
        name: &output.name,
        kind: output.kind,
        streams: output.streams,
        description: &output.doc,
    });
    let body = NodeTypeResponse {
        summary: summarize(spec),
        inputs: inputs.collect(),
        outputs: outputs.collect(),
        schema: registered.schema(),
    };
    json_response(StatusCode::OK, &body)
}

fn summarize(spec: &Spec) -> NodeTypeSummary {
    let Spec { name, category, summary, effect, aliases, version, .. } = *spec;
    NodeTypeSummary { name, category, summary, effect, aliases, version }
}
