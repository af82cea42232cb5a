//! Handlers for schedules.

use axum::{extract::State, http::StatusCode, response::Response};
use serde_json::{Value as Json, json};

use super::{
    body::RequestBody,
    caller::{Caller, ExecuteAccess, ReadAccess},
    listing::listing_response,
    path::PathParams,
    problem::Problem,
    run_response::json_response,
    state::App,
};
use crate::host::{keys::Scope, schedules::ListedSchedule};

/// `GET /schedules`
pub(super) async fn list(
    ReadAccess { 0: caller }: ReadAccess,
    State(app): State<App>,
) -> Result<Response, Problem> {
    let mut schedules = Vec::new();
    let mut unreadable = Vec::new();
    for (name, schedule) in app.0.host.schedules.list(caller.key.as_deref()).await? {
        match schedule {
            Ok(schedule) => schedules.push(schedule_json(&name, &schedule, &caller)),
            Err(error) => unreadable.push((name, error)),
        }
    }
    listing_response(json!({ "schedules": schedules }), &unreadable)
}

/// `GET /schedules/{schedule}`
pub(super) async fn get(
    ReadAccess { 0: caller }: ReadAccess,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    let schedule = app.0.host.schedules.get(&name, caller.key.as_deref()).await?;
    json_response(StatusCode::OK, &schedule_json(&name, &schedule, &caller))
}

/// `PUT /schedules/{schedule}`
pub(super) async fn put(
    ExecuteAccess { 0: caller }: ExecuteAccess,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let definition = content.json()?;
    let rights = caller.input_rights(&app.0.config);
    let (record, is_new) = app.0.host.schedules.put(&name, definition, caller.key.as_deref(), rights).await?;
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    json_response(status, &schedule_json(&name, &ListedSchedule::Stored(record.into()), &caller))
}

/// `DELETE /schedules/{schedule}`
pub(super) async fn remove(
    ExecuteAccess { 0: caller }: ExecuteAccess,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<StatusCode, Problem> {
    app.0.host.schedules.remove(&name, caller.key.as_deref()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /schedules/{schedule}/pause` and `POST /schedules/{schedule}/resume`
pub(super) async fn set_paused<const PAUSED: bool>(
    ExecuteAccess { 0: caller }: ExecuteAccess,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    let record = app.0.host.schedules.set_paused(&name, PAUSED, caller.key.as_deref()).await?;
    json_response(StatusCode::OK, &schedule_json(&name, &ListedSchedule::Stored(record.into()), &caller))
}

fn schedule_json(name: &str, schedule: &ListedSchedule, caller: &Caller) -> Json {
    let (source, record, next_run) = match schedule {
        ListedSchedule::Config { next_run, .. } => ("config", None, *next_run),
        ListedSchedule::Stored(record) => ("stored", Some(&**record), record.progress.due_at()),
    };
    let progress = record.map(|record| &record.progress);
    let running_on = record.and_then(|record| record.running_on());
    let state = match progress {
        Some(progress) if progress.paused => "paused",
        _ if running_on.is_some() => "running",
        _ if next_run.is_some() => "waiting",
        Some(progress) if progress.last_error.is_some() => "failed",
        _ => "completed",
    };
    let key = record.and_then(|record| record.key());
    // An input may be confidential.
    let sees_input =
        caller.allows(Scope::Manage) || caller.key.as_ref().is_some_and(|own| key == Some(&own.id));
    let last_error = progress.and_then(|progress| progress.last_error.as_ref()).map(|error| {
        let message =
            if caller.can_see_outputs() { &error.message } else { "the API key hides error messages" };
        json!({ "code": error.code, "message": message })
    });
    let definition = schedule.definition();
    json!({
        "name": name, "source": source, "state": state, "workflow": definition.workflow, "function": definition.function,
        "input": sees_input.then_some(&definition.input), "at": definition.at, "every_s": definition.every_s,
        "cron": definition.cron, "timezone": definition.timezone, "max_runs": definition.max_runs,
        "retry": definition.retry, "key": key, "next_run": next_run, "running_on": running_on,
        "last_run": progress.and_then(|progress| progress.last_run), "last_run_id": record.and_then(|record| record.last_run_id),
        "run_count": progress.map(|progress| progress.run_count), "failures": progress.map(|progress| progress.failures),
        "last_error": last_error,
    })
}
