//! Handlers for the settings and the state that a device shares with its hub, and for their conflicts.

use std::cell::Cell;

use axum::{
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kailash_core::{Error, Value, json::Lenient};
use kailash_edge::sync::{Change, Entry};
use serde_json::{Value as Json, json};

use super::{detached, device_of, problem::DeviceProblem, results::members_of};
use crate::{
    host::{
        keys::Scope::{Execute, Manage, Read},
        uplink::{SETTINGS_PREFIX, STATE_PREFIX},
    },
    http::{
        access::Visibility::{Entries, WholeHost},
        audit::Audit,
        body::RequestBody,
        caller::Caller,
        data::{
            reads::{conflict_value, entry_map},
            writes::parse_resolution,
        },
        masking::mask_entry,
        path::PathParams,
        problem::Problem,
        route::Route,
        run_response::json_response,
        state::App,
    },
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/settings", list::<SettingEntries>).access(Read, Entries),
        Route::get("/settings/{key}", get::<SettingEntries>).access(Read, Entries),
        Route::put("/settings/{key}", put::<SettingEntries>).access(Manage, WholeHost),
        Route::delete("/settings/{key}", delete::<SettingEntries>).access(Manage, WholeHost),
        Route::get("/state", list::<StateEntries>).access(Read, Entries),
        Route::get("/state/{key}", get::<StateEntries>).access(Read, Entries),
        Route::put("/state/{key}", put::<StateEntries>).access(Execute, WholeHost).audit(Audit::Activity),
        Route::delete("/state/{key}", delete::<StateEntries>)
            .access(Execute, WholeHost)
            .audit(Audit::Activity),
        Route::get("/conflicts", conflicts).access(Read, Entries),
        Route::post("/conflicts/{*key}", resolve).access(Manage, WholeHost),
    ]
}

/// The entries with one prefix.
trait EntryFamily: 'static {
    const PREFIX: &'static str;
}

/// The values of `{{env.KEY}}`. They can redirect a pipeline, so a write needs the scope that a change of it needs.
struct SettingEntries;

impl EntryFamily for SettingEntries {
    const PREFIX: &'static str = SETTINGS_PREFIX;
}

/// Values that programs on the device share with operators.
struct StateEntries;

impl EntryFamily for StateEntries {
    const PREFIX: &'static str = STATE_PREFIX;
}

async fn list<F: EntryFamily>(caller: Caller, State(app): State<App>) -> Result<Response, DeviceProblem> {
    let entries = device_of(&app)?.list_shared(F::PREFIX)?.into_iter();
    let entries = entries.map(|entry| entry_json::<F>(entry, &caller));
    Ok(json_response(StatusCode::OK, &json!({ "entries": entries.collect::<Result<Vec<_>, _>>()? }))?)
}

async fn get<F: EntryFamily>(
    caller: Caller,
    State(app): State<App>,
    PathParams(key): PathParams<String>,
) -> Result<Response, DeviceProblem> {
    let key = format!("{}{key}", F::PREFIX);
    let entry = device_of(&app)?.shared(&key)?;
    let entry = entry.ok_or_else(|| Error::missing("sync.missing", format!("there is no entry {key:?}")))?;
    Ok(json_response(StatusCode::OK, &entry_json::<F>(entry, &caller)?)?)
}

async fn put<F: EntryFamily>(
    State(app): State<App>,
    PathParams(key): PathParams<String>,
    content: RequestBody,
) -> Result<Response, DeviceProblem> {
    let value = content.any_json()?;
    write(&app, format!("{}{key}", F::PREFIX), Some(value)).await
}

async fn delete<F: EntryFamily>(
    State(app): State<App>,
    PathParams(key): PathParams<String>,
) -> Result<Response, DeviceProblem> {
    write(&app, format!("{}{key}", F::PREFIX), None).await
}

async fn write(app: &App, key: String, value: Option<Value>) -> Result<Response, DeviceProblem> {
    let device = device_of(app)?.clone();
    detached(async move { device.set_shared(&key, value).await }).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn conflicts(caller: Caller, State(app): State<App>) -> Result<Response, DeviceProblem> {
    let mut conflicts = Vec::new();
    for mut conflict in device_of(&app)?.conflicts()? {
        if is_masked(&conflict.key, &caller) {
            conflict.versions.iter_mut().for_each(|version| mask_entry(&conflict.key, &mut version.value));
        }
        conflicts.push(lenient_json(&conflict_value(conflict))?);
    }
    Ok(json_response(StatusCode::OK, &json!({ "conflicts": conflicts }))?)
}

/// It needs `manage`, because the value may be a pipeline.
async fn resolve(
    State(app): State<App>,
    PathParams(key): PathParams<String>,
    content: RequestBody,
) -> Result<Response, DeviceProblem> {
    let Change::Resolve { with, conflict } = parse_resolution(content.json()?)? else {
        return Err(Error::internal("a resolution was parsed as another change").into());
    };
    let device = device_of(&app)?.clone();
    detached(async move { device.resolve(&key, with, conflict).await }).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn entry_json<F: EntryFamily>(mut entry: Entry, caller: &Caller) -> Result<Json, Problem> {
    if is_masked(&entry.key, caller) {
        mask_entry(&entry.key, &mut entry.value);
    }
    let key = entry.key.clone();
    let mut json = lenient_json(&entry_map(entry).into())?;
    json["key"] = key.strip_prefix(F::PREFIX).into();
    Ok(json)
}

fn lenient_json(object: &Value) -> Result<Json, Problem> {
    members_of(&Lenient(object, &Cell::new(0))).map(Json::from)
}

/// Programs on the device read their state back, so only settings and pipelines are masked.
fn is_masked(key: &str, caller: &Caller) -> bool {
    !caller.allows(Manage) && !key.starts_with(STATE_PREFIX)
}
