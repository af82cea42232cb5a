//! The handler that shows what each node of a run was given, returned and printed.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, Map, Text, Value, Workflow, exec::Timestamp};
use kailash_host_base::keys::Scope::Read;
use kailash_runtime::TimelineEntry;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::MAX_PAGE_SIZE;
use crate::{
    access::Visibility::ByWorkflow,
    caller::Caller,
    path::{PathParams, page_limit, parse_query, resolve_run, run_in_path},
    problem::Problem,
    route::Route,
    run_response::{REDACTED_MESSAGE, json_response},
    state::App,
};

const DEFAULT_PAGE_SIZE: usize = 200;

const DESCRIPTION: &str = "\
Empty if the host has no journal. Values are masked and cut to a few kilobytes for each node. Values and printed text \
are omitted for a key that hides outputs, and without the scope `manage` if the document declares its outputs.";

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("/runs/{run}/nodes", nodes).access(Read, ByWorkflow).describe(|api| {
        api.named("listRunNodes", "Get the inputs, outputs, attempts and printed text of each node of a run")
            .description(DESCRIPTION)
            .with(run_in_path)
            .query::<NodesQuery>()
            .returns::<RunNodePage>(200, "A page of nodes.")
    })]
}

/// A page of the nodes of a run.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "RunNodes")]
pub struct RunNodePage {
    /// The nodes, in the order in which the journal got them.
    pub nodes: Vec<RunNode>,
    /// The value of `from` for the next page; null on the last page.
    pub next: Option<usize>,
}

/// What happened to one node of a run. The nodes of a stream share one entry.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RunNode {
    /// The node, with its iteration or item.
    pub unit: Text,
    /// `started` if its side effect has begun, and has no result.
    #[schemars(extend("enum" = ["started", "done", "failed", "suspended", "woken"]))]
    pub status: String,
    /// When it started.
    pub started_at: Option<Timestamp>,
    /// How long it took, with its retries and waits.
    pub duration_ms: Option<f64>,
    /// The number of attempts in this run; 0 if a retry took the result from the earlier run.
    pub attempts: u32,
    /// The errors of the latest five attempts before the last one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retried_errors: Vec<String>,
    /// The inputs by name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inputs: Option<Map>,
    /// The outputs by name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outputs: Option<Map>,
    /// The last 4 KiB that it printed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub printed: String,
    /// Why it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<RunNodeError>,
}

/// The error of a node.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RunNodeError {
    /// The stable code.
    pub code: Text,
    /// The message, with its place.
    pub message: String,
    /// The item that the node could not process.
    pub item: Option<Value>,
    /// The inputs of the node that failed.
    pub inputs: Option<Map>,
}

impl From<&Error> for RunNodeError {
    fn from(error: &Error) -> Self {
        let message = error.to_string();
        Self {
            code: error.code().into(),
            message,
            item: error.item().cloned(),
            inputs: error.inputs().cloned(),
        }
    }
}

impl From<TimelineEntry> for RunNode {
    fn from(entry: TimelineEntry) -> Self {
        Self {
            unit: entry.unit,
            status: entry.what.to_owned(),
            started_at: entry.started_at,
            duration_ms: entry.duration.map(|duration| (duration.as_secs_f64() * 1e6).round() / 1e3),
            attempts: if entry.notes.is_reused { 0 } else { entry.notes.retries.saturating_add(1) },
            retried_errors: entry.notes.retried_errors,
            inputs: entry.inputs,
            outputs: entry.outputs,
            printed: entry.notes.printed,
            error: entry.error.as_ref().map(RunNodeError::from),
        }
    }
}

impl RunNode {
    /// Removes what the replay has not added: the printed text, and the values of an error.
    fn hide_values(&mut self) {
        self.printed.clear();
        if let Some(error) = &mut self.error {
            error.item = None;
            error.inputs = None;
        }
    }

    fn hide_messages(&mut self) {
        self.retried_errors.clear();
        self.error.iter_mut().for_each(|error| REDACTED_MESSAGE.clone_into(&mut error.message));
    }
}

/// The query parameters of `GET /runs/{run}/nodes`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NodesQuery {
    /// The position of the first node: `next` of the previous page.
    #[serde(default)]
    from: usize,
    /// The maximum number of nodes in the page.
    #[schemars(range(min = 1, max = MAX_PAGE_SIZE), extend("default" = DEFAULT_PAGE_SIZE))]
    limit: Option<usize>,
    /// Only nodes that have failed.
    #[serde(default)]
    failed: bool,
}

async fn nodes(
    caller: Caller,
    State(app): State<App>,
    PathParams(run): PathParams<String>,
    params: Result<Query<NodesQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let NodesQuery { from, limit, failed } = parse_query(params)?;
    let limit = page_limit(limit, DEFAULT_PAGE_SIZE, MAX_PAGE_SIZE)?;
    let runs = &app.0.host.runs;
    let run = resolve_run(&app, &run).await?;
    let selected = runs.nodes(run).await?.into_iter().filter(|entry| !failed || entry.error.is_some());
    let mut selected = selected.skip(from);
    let mut entries: Vec<TimelineEntry> = selected.by_ref().take(limit).collect();
    let next = selected.next().map(|_| from.saturating_add(limit));
    let may_see = |workflow: &Workflow| caller.check_may_see_values(workflow.outputs().is_some()).is_ok();
    let shows_values = caller.can_see_outputs() && runs.add_values(run, &mut entries, may_see).await?;
    let mut nodes: Vec<RunNode> = entries.into_iter().map(RunNode::from).collect();
    if !shows_values {
        nodes.iter_mut().for_each(RunNode::hide_values);
    }
    if !caller.can_see_outputs() {
        nodes.iter_mut().for_each(RunNode::hide_messages);
    }
    json_response(StatusCode::OK, &RunNodePage { nodes, next })
}
