//! `POST /trial`: runs a document that is not deployed, with fakes in place of its side effects.

use std::{collections::BTreeMap, time::Duration};

use axum::{Extension, extract::State, http::StatusCode, response::Response};
use kailash_core::{Error, ErrorKind, Map, Retry, Text, Value, Workflow, format::Syntax, validate::Issues};
use kailash_host::lifecycle::Host;
use kailash_host_base::keys::Scope::Manage;
use kailash_runtime::task;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    access::Visibility::WholeHost,
    body::RequestBody,
    caller::{Caller, denied},
    draft::read_draft,
    problem::Problem,
    route::Route,
    run_response::json_response,
    runs::RunNodeError,
    state::App,
};

/// Runs a trial, and blocks. The fakes and the test clock belong to a crate above this one.
pub type TrialRunner = fn(&Host, &Workflow, &TrialRequest) -> Result<TrialReport, Issues>;

pub(crate) const TRIAL_PATH: &str = "/trial";

const MAX_FLOW_SECONDS: u32 = 86_400;

const DESCRIPTION: &str = "\
It runs as `kailash test` does, on a clock that jumps over waits, for at most 30 s. Every node with a side effect is \
faked unless `real` lists it; a fake has no outputs unless `fakes` gives some. One trial runs at a time.";

pub(super) fn routes() -> Vec<Route> {
    vec![Route::post(TRIAL_PATH, trial).access(Manage, WholeHost).describe(|api| {
        let document = "format: '2.0'\nnodes:\n  sum: { type: Expression, config: { expression: 40 + 2 } }\n";
        api.named("tryWorkflow", "Run a document without deploying it, and without its side effects")
            .description(DESCRIPTION)
            .body::<TrialRequest>()
            .example(&json!({ "document": document }))
            .returns::<TrialReport>(200, "What happened, also if the run failed.")
            .error(409, "The program that embeds this host has no trials.")
    })]
}

/// A document, and the circumstances of its trial.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TrialRequest {
    /// The document as YAML text.
    document: String,
    /// The name of a document without one.
    #[serde(default)]
    name: Text,
    /// The inputs, by declared name or `node.input`.
    #[serde(default)]
    pub inputs: Map,
    /// The outputs of faked nodes, by node.
    #[serde(default)]
    pub fakes: Map,
    /// The nodes that run with their side effects.
    #[serde(default)]
    pub real: Vec<Text>,
    /// The items that replace those of a flow's sources, by node.
    #[serde(default)]
    pub items: BTreeMap<Text, Vec<Value>>,
    /// After how many seconds on the test clock the sources of a flow end; 10 by default.
    #[schemars(range(max = MAX_FLOW_SECONDS))]
    pub until_s: Option<u32>,
}

/// What happened in a trial.
#[derive(Serialize, JsonSchema)]
pub struct TrialReport {
    /// Why the run failed, or the last error of each node of a flow that lost an item.
    pub errors: Vec<RunNodeError>,
    /// The nodes, in document order.
    pub nodes: Vec<TrialNode>,
}

/// What one node did in a trial. Values are masked and cut.
#[derive(Serialize, JsonSchema)]
pub struct TrialNode {
    /// Its id, after those of the nodes that hold it.
    pub node: String,
    /// Whether a fake took its place.
    pub faked: bool,
    /// How often it was called.
    pub calls: usize,
    /// The inputs of its last call.
    pub inputs: Map,
    /// The outputs of its last call; in a flow, the items of each output.
    pub outputs: Map,
    /// Why its last call failed.
    pub error: Option<String>,
}

async fn trial(
    caller: Caller,
    State(app): State<App>,
    runner: Option<Extension<TrialRunner>>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let request: TrialRequest = content.json()?;
    if request.until_s > Some(MAX_FLOW_SECONDS) {
        let error =
            Error::invalid("http.json", format!("a trial lasts at most {MAX_FLOW_SECONDS} s on its clock"));
        return Err(error.at("until_s").into());
    }
    if !caller.can_see_outputs() {
        return Err(denied("key.outputs", "this API key may not see the values of a trial".to_owned()));
    }
    let Extension(run) = runner.ok_or_else(|| {
        let error = Error::new(ErrorKind::Conflict, "trial.unavailable", "this host cannot run trials");
        error.with_retry(Retry::Never).with_hint("use `kailash test`, or a host that `kailash serve` runs")
    })?;
    let document = read_draft(&app, &request.document, Syntax::Yaml, request.name.clone())?;
    let workflow = app.0.host.workflows.build(document)?;
    let turn = app.0.trial_turn.clone().try_lock_owned().map_err(|_| {
        let error = Error::new(ErrorKind::Limit, "trial.busy", "another trial is running");
        error.with_retry(Retry::After(Duration::from_secs(2))).with_fixed_limit("try again in a moment")
    })?;
    let report = task::blocking(move || {
        let report = run(&app.0.host, &workflow, &request);
        drop(turn);
        Ok(report)
    });
    json_response(StatusCode::OK, &report.await??)
}
