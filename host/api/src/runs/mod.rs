//! Handlers that show, cancel, resume, signal and delete runs.

mod list;
mod nodes;
mod retry;

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::{HeaderMap, StatusCode},
    response::{IntoResponse, Response},
};
use kailash_core::{Error, Text, Value};
use kailash_host_base::{
    caller_params::check_connected_code,
    keys::Scope::{Execute, Manage, Read},
};
use kailash_runtime::{RunSignal, TimedHistoryEntry};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

pub use self::{
    list::RunPage,
    nodes::{RunNode, RunNodeError, RunNodePage},
    retry::RetryBody,
};
use crate::{
    access::Visibility::ByWorkflow,
    audit::Audit,
    body::RequestBody,
    caller::Caller,
    device,
    openapi::{Operation, workflow_in_path},
    path::{PathParams, page_limit, parse_query, resolve_run, run_in_path},
    problem::Problem,
    route::{Route, Topic},
    run_response::{REDACTED_MESSAGE, RunResponse, json_response, status_response},
    state::App,
    submit::{IDEMPOTENCY_KEY, callers_key, key_header},
};

pub(crate) const TOPIC: Topic = Topic {
    name: "runs",
    description: "The status, outputs and control of runs.",
    routes: &[list::routes, routes, nodes::routes, retry::routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/workflows/{name}/status/{run}", workflow_run_status).access(Read, ByWorkflow).describe(
            |api| {
                api.named("getWorkflowStatus", "Get the status of a run of this workflow")
                    .with(workflow_in_path)
                    .with(returns_status)
            },
        ),
        Route::get("/status/{run}", device::run_status).access(Read, ByWorkflow).describe(|api| {
            api.named("getStatus", "Get the status of a run").with(returns_status).with(device::extend_status)
        }),
        Route::get("/runs/{run}", status).access(Read, ByWorkflow).describe(|api| {
            api.named("getRun", "Get the status of a run")
                .description("The same as `/status/{run}`.")
                .with(returns_status)
        }),
        Route::delete("/runs/{run}", delete).access(Manage, ByWorkflow).describe(|api| {
            api.named("forgetRun", "Delete a run that has ended")
                .with(run_in_path)
                .returns_empty(204, "The run was deleted.")
                .error(409, "The run has not ended.")
        }),
        Route::get("/runs/{run}/history", history).access(Read, ByWorkflow).describe(|api| {
            api.named("getHistory", "Get the history of a run from the journal")
                .description("Empty if the host has no journal.")
                .with(run_in_path)
                .query::<HistoryQuery>()
                .returns::<HistoryPage<TimedHistoryEntry>>(200, "A page of the history.")
        }),
        Route::post("/runs/{run}/cancel", cancel)
            .access(Execute, ByWorkflow)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("cancelRun", "Cancel a run and wait until it has ended")
                    .description(
                        "Its sagas compensate first. If a compensation waits, the run is still `suspended`.",
                    )
                    .with(run_in_path)
                    .query::<CancelQuery>()
                    .returns::<RunResponse<'_>>(200, "The run has ended; it may have completed just before.")
                    .error(409, "The run has already ended, or has a saga and cannot be resumed.")
            }),
        Route::post("/runs/{run}/resume", resume).access(Manage, ByWorkflow).describe(|api| {
            api.named("resumeRun", "Resume a quarantined run")
                .with(run_in_path)
                .returns::<RunResponse<'_>>(202, "The run was resumed.")
                .error(409, "The run is not quarantined, or cannot be resumed.")
        }),
        Route::post("/runs/{run}/signal", signal)
            .access(Execute, ByWorkflow)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("signalRun", "Send a signal to a run")
                    .description(SIGNAL_DESCRIPTION)
                    .with(run_in_path)
                    .with(|api| key_header(api, SIGNAL_KEY_DESCRIPTION))
                    .body::<SignalRequest>()
                    .example(&json!({ "name": "approved", "value": { "by": "Ada" } }))
                    .returns_empty(204, "The signal is in the journal.")
                    .error(
                        409,
                        "The run has already ended or is quarantined, or the key belongs to another signal.",
                    )
            }),
    ]
}

const SIGNAL_DESCRIPTION: &str = "\
The signal is delivered to the node that waits for it, now or later. A run buffers up to 1024 undelivered signals with \
16 MiB in total; further signals are rejected with `run.signals`.";

const SIGNAL_KEY_DESCRIPTION: &str = "\
A repeated signal to the same run with the same key counts once, and gets 204 even if the run has ended. The same key \
with another name or value is rejected with 409.";

fn returns_status(api: Operation) -> Operation {
    api.with(run_in_path)
        .returns::<RunResponse<'_>>(200, "The status of the run, with its outputs if it has ended.")
}

/// A page of a run's history.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "History")]
pub struct HistoryPage<E> {
    /// The entries, oldest first.
    pub history: Vec<E>,
    /// The value of `from` for the next page; null on the last page.
    pub next: Option<u64>,
}

const DEFAULT_PAGE_SIZE: usize = 50;
const MAX_PAGE_SIZE: usize = 1000;

async fn status(
    caller: Caller,
    State(app): State<App>,
    PathParams(run): PathParams<String>,
) -> Result<Response, Problem> {
    status_response(&app, &caller, resolve_run(&app, &run).await?).await
}

async fn workflow_run_status(
    caller: Caller,
    State(app): State<App>,
    PathParams((name, run)): PathParams<(String, String)>,
) -> Result<Response, Problem> {
    let run = resolve_run(&app, &run).await?;
    if *app.0.host.runs.summary(run)?.workflow != *name {
        let message = format!("workflow `{name}` has no run {run}");
        return Err(Error::missing("run.unknown", message).into());
    }
    status_response(&app, &caller, run).await
}

async fn history(
    caller: Caller,
    State(app): State<App>,
    PathParams(run): PathParams<String>,
    params: Result<Query<HistoryQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let HistoryQuery { from, limit } = parse_query(params)?;
    let limit = page_limit(limit, MAX_PAGE_SIZE, MAX_PAGE_SIZE)?;
    let mut history = app.0.host.runs.timed_history(resolve_run(&app, &run).await?, from, limit).await?;
    if !caller.can_see_outputs() {
        history
            .iter_mut()
            .filter_map(|timed| timed.entry.message.as_mut())
            .for_each(|message| REDACTED_MESSAGE.clone_into(message));
    }
    let next = history.last().filter(|_| history.len() == limit).map(|last| last.entry.seq + 1);
    json_response(StatusCode::OK, &HistoryPage { history, next })
}

/// The query parameters of `GET /runs/{run}/history`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct HistoryQuery {
    /// The position of the first entry: `next` of the previous page.
    #[serde(default)]
    from: u64,
    /// The maximum number of entries in the page.
    #[schemars(range(min = 1, max = MAX_PAGE_SIZE), extend("default" = MAX_PAGE_SIZE))]
    limit: Option<usize>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CancelQuery {
    /// Whether the run stops at once, so that its sagas compensate nothing more.
    #[serde(default)]
    terminate: bool,
}

async fn cancel(
    caller: Caller,
    State(app): State<App>,
    PathParams(run): PathParams<String>,
    query: Result<Query<CancelQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let CancelQuery { terminate } = parse_query(query)?;
    let runs = &app.0.host.runs;
    let run = resolve_run(&app, &run).await?;
    let ended = if terminate { runs.terminate(run).await? } else { runs.cancel(run).await? };
    json_response(StatusCode::OK, &RunResponse::from_outcome(&ended).visible_to(&caller))
}

async fn resume(State(app): State<App>, PathParams(run): PathParams<String>) -> Result<Response, Problem> {
    let runs = &app.0.host.runs;
    let run = resolve_run(&app, &run).await?;
    runs.resume_quarantined(run).await?;
    json_response(StatusCode::ACCEPTED, &RunResponse::from_summary(run, &runs.summary(run)?))
}

/// The body of `POST /runs/{run}/signal`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "Signal")]
struct SignalRequest {
    /// At most 255 bytes in UTF-8.
    #[schemars(length(min = 1, max = 255))]
    name: Text,
    /// The value that the waiting node receives.
    #[serde(default)]
    value: Value,
}

async fn signal(
    caller: Caller,
    State(app): State<App>,
    PathParams(run): PathParams<String>,
    headers: HeaderMap,
    content: RequestBody,
) -> Result<Response, Problem> {
    let run = resolve_run(&app, &run).await?;
    let key = headers.get(&IDEMPOTENCY_KEY).map(|key| callers_key(&caller, key)).transpose()?;
    let SignalRequest { name, value } = content.json()?;
    if name.is_empty() || name.len() > 255 {
        return Err(Error::invalid("signal.name", "a signal name must have 1 to 255 bytes")
            .at("name")
            .into());
    }
    if !caller.allows(Manage)
        && let Some(workflow) = app.0.host.runs.unfinished_workflow(run).await?
    {
        check_connected_code(&workflow)?;
    }
    app.0.host.runs.signal(run, RunSignal::new(name, value).with_key(key.map(Text::from))).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn delete(State(app): State<App>, PathParams(run): PathParams<String>) -> Result<Response, Problem> {
    app.0.host.runs.delete(resolve_run(&app, &run).await?).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
