//! Handlers that list, show, cancel, resume, signal and delete runs.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kailash_core::{Error, RunId, RunStatus, Text, Value};
use serde::Deserialize;
use serde_json::json;

use super::{
    access::Visibility::ByWorkflow,
    audit::Audit,
    body::RequestBody,
    caller::Caller,
    device,
    path::{PathParams, parse_query, resolve_run},
    problem::Problem,
    route::{Route, Topic},
    run_response::{REDACTED_MESSAGE, RunResponse, json_response, status_response},
    state::App,
};
use crate::host::{
    caller_params::check_connected_code,
    keys::Scope::{Execute, Manage, Read},
    runs::Filter,
};

pub(super) const TOPIC: Topic =
    Topic { name: "runs", description: "The status, outputs and control of runs.", routes: &[routes] };

fn routes() -> Vec<Route> {
    vec![
        Route::get("/workflows/{name}/status/{run}", workflow_run_status).access(Read, ByWorkflow),
        Route::get("/status/{run}", device::run_status).access(Read, ByWorkflow),
        Route::get("/runs", list).access(Read, ByWorkflow),
        Route::get("/runs/{run}", status).access(Read, ByWorkflow),
        Route::delete("/runs/{run}", delete).access(Manage, ByWorkflow),
        Route::get("/runs/{run}/history", history).access(Read, ByWorkflow),
        Route::post("/runs/{run}/cancel", cancel).access(Execute, ByWorkflow).audit(Audit::Activity),
        Route::post("/runs/{run}/resume", resume).access(Manage, ByWorkflow),
        Route::post("/runs/{run}/signal", signal).access(Execute, ByWorkflow).audit(Audit::Activity),
    ]
}

/// The default and the maximum number of runs in a page.
const PAGE_LIMITS: (usize, usize) = (50, 1000);

/// The query parameters of `GET /runs`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ListRunsQuery {
    workflow: Option<String>,
    status: Option<RunStatus>,
    /// Only runs that started before this one.
    before: Option<RunId>,
    limit: Option<usize>,
}

async fn list(
    caller: Caller,
    State(app): State<App>,
    params: Result<Query<ListRunsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let params = parse_query(params)?;
    let limit = page_limit(params.limit, PAGE_LIMITS.0)?;
    let filter = Filter { workflow: params.workflow, status: params.status, before: params.before };
    let runs =
        app.0.host.runs.list_for_workflows(&filter, limit, |workflow| caller.can_see_workflow(workflow));
    let next = runs.last().filter(|_| runs.len() == limit).map(|(run, _)| *run);
    let page: Vec<RunResponse<'_>> = runs
        .iter()
        .map(|(run, summary)| {
            RunResponse::from_summary(*run, summary).quarantined(app.0.host.runs.is_quarantined(*run))
        })
        .collect();
    json_response(StatusCode::OK, &json!({ "runs": page, "next": next }))
}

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
    let limit = page_limit(limit, PAGE_LIMITS.1)?;
    let mut history = app.0.host.runs.timed_history(resolve_run(&app, &run).await?, from, limit).await?;
    if !caller.can_see_outputs() {
        history
            .iter_mut()
            .filter_map(|timed| timed.entry.message.as_mut())
            .for_each(|message| REDACTED_MESSAGE.clone_into(message));
    }
    let next = history.last().filter(|_| history.len() == limit).map(|last| last.entry.seq + 1);
    json_response(StatusCode::OK, &json!({ "history": history, "next": next }))
}

/// The query parameters of `GET /runs/{run}/history`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct HistoryQuery {
    #[serde(default)]
    from: u64,
    limit: Option<usize>,
}

/// Returns the requested page size or the default, and rejects a size that is out of range.
fn page_limit(requested: Option<usize>, default: usize) -> Result<usize, Problem> {
    match requested.unwrap_or(default) {
        limit if (1..=PAGE_LIMITS.1).contains(&limit) => Ok(limit),
        _ => {
            let message = format!("the page size must be from 1 to {}", PAGE_LIMITS.1);
            Err(Error::invalid("http.query", message).at("limit").into())
        }
    }
}

async fn cancel(
    caller: Caller,
    State(app): State<App>,
    PathParams(run): PathParams<String>,
) -> Result<Response, Problem> {
    let ended = app.0.host.runs.cancel(resolve_run(&app, &run).await?).await?;
    json_response(StatusCode::OK, &RunResponse::from_outcome(&ended).visible_to(&caller))
}

async fn resume(State(app): State<App>, PathParams(run): PathParams<String>) -> Result<Response, Problem> {
    let runs = &app.0.host.runs;
    let run = resolve_run(&app, &run).await?;
    runs.resume_quarantined(run).await?;
    json_response(StatusCode::ACCEPTED, &RunResponse::from_summary(run, &runs.summary(run)?))
}

/// The body of `POST /runs/{run}/signal`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SignalRequest {
    name: Text,
    #[serde(default)]
    value: Value,
}

async fn signal(
    caller: Caller,
    State(app): State<App>,
    PathParams(run): PathParams<String>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let run = resolve_run(&app, &run).await?;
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
    app.0.host.runs.signal(run, name, value).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn delete(State(app): State<App>, PathParams(run): PathParams<String>) -> Result<Response, Problem> {
    app.0.host.runs.delete(resolve_run(&app, &run).await?).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
