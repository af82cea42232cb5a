//! The handler that retries a run.

use axum::{extract::State, response::Response};
use futures_util::FutureExt;
use kailash_core::{Map, Text};
use kailash_host_base::keys::Scope::Manage;
use kailash_host_runs::runs::RetryRequest;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    access::Visibility::ByWorkflow,
    body::RequestBody,
    caller::Caller,
    path::{PathParams, resolve_run, run_in_path},
    problem::Problem,
    route::Route,
    run_response::RunResponse,
    state::App,
    submit::{accepted_response, deserialize_version},
};

const DESCRIPTION: &str = "\
The new run has the inputs and the time of the old one, and reuses the result of each node whose settings and inputs \
are unchanged. It fails with `retry.changed` where it would repeat a side effect. A run has at most one retry.";

const CONFLICT: &str =
    "The run is open or has completed, has a retry or no journal, or has a side effect in doubt.";

pub(super) fn routes() -> Vec<Route> {
    vec![Route::post("/runs/{run}/retry", retry).access(Manage, ByWorkflow).describe(|api| {
        api.named("retryRun", "Repeat a failed or cancelled run as a new run")
            .description(DESCRIPTION)
            .with(run_in_path)
            .body::<RetryBody>()
            .example(&json!({ "inputs": { "rate": 1.2 } }))
            .returns::<RunResponse<'_>>(202, "The new run is in the journal.")
            .error(409, CONFLICT)
    })]
}

/// The body of `POST /runs/{run}/retry`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(title = "RunRetry")]
pub struct RetryBody {
    /// Whether nodes without side effects run again, such as one that reads a file.
    pub from_start: bool,
    /// The inputs that change, in the form of an execute request.
    pub inputs: Map,
    /// The version of the workflow; the latest by default.
    #[serde(deserialize_with = "deserialize_version")]
    #[schemars(range(min = 1, max = u32::MAX))]
    pub version: Option<u32>,
    /// The nodes that run again even if that repeats a side effect.
    #[schemars(length(max = MAX_REPEATED))]
    pub repeat: Vec<Text>,
}

/// Each name is compared with each result of the run.
const MAX_REPEATED: usize = 1000;

async fn retry(
    caller: Caller,
    State(app): State<App>,
    PathParams(run): PathParams<String>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let run = resolve_run(&app, &run).await?;
    let RetryBody { from_start, inputs, version, repeat } = content.json()?;
    if repeat.len() > MAX_REPEATED {
        let error =
            kailash_core::Error::invalid("retry.node", format!("more than {MAX_REPEATED} nodes are named"));
        return Err(error.at("repeat").with_fixed_limit("name the node that encloses them").into());
    }
    let mut request = RetryRequest { inputs, version, ..RetryRequest::default() };
    request.options.from_start = from_start;
    request.options.repeat = repeat;
    let submitted = app.0.host.runs.retry(run, request, caller.submitter()).boxed().await?;
    accepted_response(&app, submitted).boxed().await
}
