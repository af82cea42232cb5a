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
    body::RequestBody,
    caller::{Caller, ExecuteAccess, ManageAccess, ReadAccess},
    path::{PathParams, resolve_run},
    problem::Problem,
    run_response::{REDACTED_MESSAGE, RunResponse, json_response},
    state::App,
    workflows::parse_query,
};
use crate::host::{caller_params::check_connected_code, keys::Scope, runs::Filter};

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

/// `GET /runs`
pub(super) async fn list(
    ReadAccess { 0: caller }: ReadAccess,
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

/// `GET /runs/{run}`
pub(super) async fn status(
    ReadAccess { 0: caller }: ReadAccess,
    State(app): State<App>,
    PathParams(run): PathParams<String>,
) -> Result<Response, Problem> {
    status_response(&app, &caller, resolve_run(&app, &run).await?).await
}

/// `GET /workflows/{name}/status/{run}`
pub(super) async fn workflow_run_status(
    ReadAccess { 0: caller }: ReadAccess,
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

pub(super) async fn status_response(app: &App, caller: &Caller, run: RunId) -> Result<Response, Problem> {
    with_status(app, caller, run, |response| json_response(StatusCode::OK, response)).await
}

/// Passes the status of `run`, as `caller` may see it, to `encode`.
pub(super) async fn with_status<T>(
    app: &App,
    caller: &Caller,
    run: RunId,
    encode: fn(&RunResponse<'_>) -> Result<T, Problem>,
) -> Result<T, Problem> {
    let runs = &app.0.host.runs;
    let summary = runs.summary(run)?;
    let origin = runs.origin(run).await;
    let respond = |response: RunResponse<'_>| encode(&response.started_by(origin).visible_to(caller));
    match summary.status {
        status if status.is_end() => respond(RunResponse::from_outcome(&*runs.load_outcome(run).await?)),
        RunStatus::Suspended => {
            let wait = runs.waits_for(run).await?;
            respond(
                RunResponse::suspended(run, &summary, wait.as_ref()).quarantined(runs.is_quarantined(run)),
            )
        }
        _ => respond(RunResponse::from_summary(run, &summary)),
    }
}

/// `GET /runs/{run}/history`
pub(super) async fn history(
    ReadAccess { 0: caller }: ReadAccess,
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

/// `POST /runs/{run}/cancel`
pub(super) async fn cancel(
    ExecuteAccess { 0: caller }: ExecuteAccess,
    State(app): State<App>,
    PathParams(run): PathParams<String>,
) -> Result<Response, Problem> {
    let ended = app.0.host.runs.cancel(resolve_run(&app, &run).await?).await?;
    json_response(StatusCode::OK, &RunResponse::from_outcome(&ended).visible_to(&caller))
}

/// `POST /runs/{run}/resume`
pub(super) async fn resume(
    _: ManageAccess,
    State(app): State<App>,
    PathParams(run): PathParams<String>,
) -> Result<Response, Problem> {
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

/// `POST /runs/{run}/signal`
pub(super) async fn signal(
    ExecuteAccess { 0: caller }: ExecuteAccess,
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
    if !caller.allows(Scope::Manage)
        && let Some(workflow) = app.0.host.runs.unfinished_workflow(run).await?
    {
        check_connected_code(&workflow)?;
    }
    app.0.host.runs.signal(run, name, value).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// `DELETE /runs/{run}`
pub(super) async fn delete(
    _: ManageAccess,
    State(app): State<App>,
    PathParams(run): PathParams<String>,
) -> Result<Response, Problem> {
    app.0.host.runs.delete(resolve_run(&app, &run).await?).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
