//! Runs: listed, shown, cancelled, signalled, forgotten.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kailash_core::{Error, RunId, RunStatus, Text, Value};
use serde::Deserialize;
use serde_json::json;

use super::{
    answer::{HIDDEN, Told, json_answer},
    app::App,
    body::Content,
    caller::{Caller, Executor, Manager, Reader},
    path::Path,
    problem::Problem,
    workflows::query,
};
use crate::host::{caller_params::check_connected_code, keys::Scope, runs::Filter};

/// How many runs a page has, if the client does not say, and at most.
const PAGE: (usize, usize) = (50, 1000);

/// Which runs are listed.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Asked {
    workflow: Option<String>,
    status: Option<RunStatus>,
    /// Only runs that began before this one.
    before: Option<RunId>,
    limit: Option<usize>,
}

/// The run that a path names.
pub(super) fn run_id(text: &str) -> Result<RunId, Problem> {
    Ok(text.parse::<RunId>()?)
}

/// The run that a path names, which another host may have begun just now.
pub(super) async fn asked_run(app: &App, text: &str) -> Result<RunId, Problem> {
    let run = run_id(text)?;
    app.0.host.runs.discover(run).await?;
    Ok(run)
}

/// `GET /runs`
pub(super) async fn list(
    Reader { 0: caller }: Reader,
    State(app): State<App>,
    asked: Result<Query<Asked>, QueryRejection>,
) -> Result<Response, Problem> {
    let asked = query(asked)?;
    let limit = page_of(asked.limit, PAGE.0)?;
    let filter = Filter { workflow: asked.workflow, status: asked.status, before: asked.before };
    let runs = app.0.host.runs.list_for_workflows(&filter, limit, |workflow| caller.sees_workflow(workflow));
    let next = runs.last().filter(|_| runs.len() == limit).map(|(run, _)| *run);
    let told: Vec<Told<'_>> = runs
        .iter()
        .map(|(run, head)| Told::head(*run, head).quarantined(app.0.host.runs.is_quarantined(*run)))
        .collect();
    json_answer(StatusCode::OK, &json!({ "runs": told, "next": next }))
}

/// `GET /status/{run}` and `GET /runs/{run}`
pub(super) async fn status(
    Reader { 0: caller }: Reader,
    State(app): State<App>,
    Path(run): Path<String>,
) -> Result<Response, Problem> {
    shown(&app, &caller, asked_run(&app, &run).await?).await
}

/// `GET /workflows/{name}/status/{run}`
pub(super) async fn status_of(
    Reader { 0: caller }: Reader,
    State(app): State<App>,
    Path((name, run)): Path<(String, String)>,
) -> Result<Response, Problem> {
    let run = asked_run(&app, &run).await?;
    if *app.0.host.runs.summary(run)?.workflow != *name {
        let message = format!("workflow `{name}` has no run {run}");
        return Err(Error::missing("run.unknown", message).into());
    }
    shown(&app, &caller, run).await
}

async fn shown(app: &App, caller: &Caller, run: RunId) -> Result<Response, Problem> {
    let runs = &app.0.host.runs;
    let (head, origin) = (runs.summary(run)?, runs.origin(run).await);
    let respond = |told: Told<'_>| json_answer(StatusCode::OK, &told.started_by(origin).visible_to(caller));
    match head.status {
        status if status.is_end() => respond(Told::ended(&*runs.load_outcome(run).await?)),
        RunStatus::Suspended => {
            let wait = runs.waits_for(run).await?;
            respond(Told::waiting(run, &head, wait.as_ref()).quarantined(runs.is_quarantined(run)))
        }
        _ => respond(Told::head(run, &head)),
    }
}

/// `GET /runs/{run}/history`
pub(super) async fn history(
    Reader { 0: caller }: Reader,
    State(app): State<App>,
    Path(run): Path<String>,
    which: Result<Query<Positions>, QueryRejection>,
) -> Result<Response, Problem> {
    let Positions { from, limit } = query(which)?;
    let limit = page_of(limit, PAGE.1)?;
    let mut history = app.0.host.runs.history(asked_run(&app, &run).await?, from, limit).await?;
    if !caller.sees_outputs() {
        history
            .iter_mut()
            .filter_map(|entry| entry.message.as_mut())
            .for_each(|message| HIDDEN.clone_into(message));
    }
    let next = history.last().filter(|_| history.len() == limit).map(|last| last.seq + 1);
    json_answer(StatusCode::OK, &json!({ "history": history, "next": next }))
}

/// Which part of a run's history is told.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Positions {
    #[serde(default)]
    from: u64,
    limit: Option<usize>,
}

/// The length of a page: what was asked for, if that is allowed.
fn page_of(asked: Option<usize>, default: usize) -> Result<usize, Problem> {
    match asked.unwrap_or(default) {
        limit if (1..=PAGE.1).contains(&limit) => Ok(limit),
        _ => {
            let message = format!("a page has 1 to {}", PAGE.1);
            Err(Error::invalid("http.query", message).at("limit").into())
        }
    }
}

/// `POST /runs/{run}/cancel`
pub(super) async fn cancel(
    Executor { 0: caller }: Executor,
    State(app): State<App>,
    Path(run): Path<String>,
) -> Result<Response, Problem> {
    let ended = app.0.host.runs.cancel(asked_run(&app, &run).await?).await?;
    json_answer(StatusCode::OK, &Told::ended(&ended).visible_to(&caller))
}

/// `POST /runs/{run}/resume`
pub(super) async fn resume(
    _: Manager,
    State(app): State<App>,
    Path(run): Path<String>,
) -> Result<Response, Problem> {
    let (runs, run) = (&app.0.host.runs, asked_run(&app, &run).await?);
    runs.resume_quarantined(run).await?;
    json_answer(StatusCode::ACCEPTED, &Told::head(run, &runs.summary(run)?))
}

/// A signal.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Signal {
    name: Text,
    #[serde(default)]
    value: Value,
}

/// `POST /runs/{run}/signal`
pub(super) async fn signal(
    Executor { 0: caller }: Executor,
    State(app): State<App>,
    Path(run): Path<String>,
    content: Content,
) -> Result<Response, Problem> {
    let run = asked_run(&app, &run).await?;
    let Signal { name, value } = content.json()?;
    if name.is_empty() || name.len() > 255 {
        return Err(Error::invalid("signal.name", "a signal has a name of 1 to 255 bytes").at("name").into());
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
pub(super) async fn forget(
    _: Manager,
    State(app): State<App>,
    Path(run): Path<String>,
) -> Result<Response, Problem> {
    app.0.host.runs.delete(asked_run(&app, &run).await?).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
