//! The handler that shows what a deployment would do to each node of a flow.

use axum::{extract::State, http::StatusCode, response::Response};
use kailash_core::{Map, Text, format::Syntax};
use kailash_host_base::keys::Scope::Manage;
use kailash_runtime::{FlowChange, NodeChange};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::continued_placed_flow;
use crate::{
    access::Visibility::ByWorkflow, audit::Audit, body::RequestBody, draft::read_draft,
    openapi::workflow_in_path, path::PathParams, problem::Problem, route::Route, run_response::json_response,
    state::App,
};

const EXAMPLE: &str = "{format: '2.0', nodes: {tick: {type: Timer, config: {every: 1s}}}}";

pub(super) fn routes() -> Vec<Route> {
    vec![Route::post("/flows/{name}/plan", plan).access(Manage, ByWorkflow).audit(Audit::Activity).describe(
        |api| {
            api.named("planFlow", "Show what deploying a document would do to each node, and change nothing")
                .with(workflow_in_path)
                .body::<PlanRequest>()
                .example(&json!({ "document": EXAMPLE }))
                .returns::<FlowPlan>(200, "The plan.")
                .error(
                    409,
                    "The document cannot run as a flow, or the saved state of a node does not fit it.",
                )
        },
    )]
}

/// The next version of a flow.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "PlannedFlow")]
struct PlanRequest {
    /// The text of the document, in YAML or JSON.
    document: String,
    /// Input values, as for a deployment; by default those that the flow has.
    parameters: Option<Map>,
}

/// What a version does to a flow.
#[derive(Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FlowPlan {
    /// Whether an earlier version exists, and the change concerns its nodes, its durable links or a state.
    pub notable: bool,
    /// The name of the flow that it continues, if that is another one.
    pub former_name: Option<Text>,
    /// The nodes of the new version in their order, and then the removed ones.
    pub nodes: Vec<NodePlan>,
}

/// What a version does to one node.
#[derive(Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct NodePlan {
    /// The id of the node.
    pub node: Text,
    /// What happens to its state.
    #[schemars(extend("enum" = ["kept", "new", "converted", "reset", "removed"]))]
    pub fate: String,
    /// The number of items that wait for it, if the change is notable.
    pub waiting: u64,
    /// The reasons, and what else people should know.
    pub details: Vec<String>,
    /// All of this in one line.
    pub summary: String,
}

impl From<&FlowChange> for FlowPlan {
    fn from(change: &FlowChange) -> Self {
        let describe = |node: &NodeChange| NodePlan {
            node: node.node.clone(),
            fate: node.fate.as_str().to_owned(),
            waiting: node.waiting,
            details: node.details.clone(),
            summary: node.to_string(),
        };
        Self {
            notable: change.is_notable(),
            former_name: change.former_name.clone(),
            nodes: change.nodes.iter().map(describe).collect(),
        }
    }
}

async fn plan(
    State(app): State<App>,
    PathParams(name): PathParams<Text>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let PlanRequest { document: text, parameters } = content.json()?;
    let is_json = serde_json::from_str::<serde::de::IgnoredAny>(&text).is_ok();
    let syntax = if is_json { Syntax::Json } else { Syntax::Yaml };
    let mut document = read_draft(&app, &text, syntax, name.clone())?;
    document.name = name.clone();

    let host = &app.0.host;
    let workflow = host.workflows.build(document)?;
    let change = if continued_placed_flow(host, &workflow).is_some() {
        host.placement.plan(&workflow, parameters).await?
    } else {
        host.flows.plan(&workflow, parameters).await?
    };
    json_response(StatusCode::OK, &FlowPlan::from(&change))
}
