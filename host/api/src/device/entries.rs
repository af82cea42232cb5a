//! Handlers for the settings and the state that a device shares with its hub, and for their conflicts.

use axum::{
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kailash_core::{Error, Value};
use kailash_edge::sync::{Change, Conflict, Entry};
use kailash_host_base::keys::Scope::{Execute, Manage, Read};
use kailash_host_devices::uplink::{SETTINGS_PREFIX, STATE_PREFIX};
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    detached, device_of,
    problem::{DeviceProblem, MALFORMED},
};
use crate::{
    access::Visibility::{Entries, WholeHost},
    audit::Audit,
    body::RequestBody,
    caller::Caller,
    data::{
        reads::{finite_conflict, finite_entry},
        writes::parse_resolution,
    },
    masking::mask_entry,
    openapi::{Operation, reference},
    path::PathParams,
    route::Route,
    run_response::json_response,
    state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/settings", list::<SettingEntries>).access(Read, Entries).describe(|api| {
            api.named("listSettingEntries", "List the settings, which pipelines read as `{{env.KEY}}`")
                .returns::<SharedEntryList>(200, "The entries, by key.")
        }),
        Route::get("/settings/{key}", get::<SettingEntries>)
            .access(Read, Entries)
            .describe(|api| api.named("getSetting", "Get a setting").with(gets_entry)),
        Route::put("/settings/{key}", put::<SettingEntries>)
            .access(Manage, WholeHost)
            .describe(|api| api.named("setSetting", "Set a setting").with(sets_entry)),
        Route::delete("/settings/{key}", delete::<SettingEntries>)
            .access(Manage, WholeHost)
            .describe(|api| api.named("deleteSetting", "Delete a setting").with(deletes_entry)),
        Route::get("/state", list::<StateEntries>).access(Read, Entries).describe(|api| {
            api.named("listSharedStateEntries", "List the state that the device shares with its hub")
                .returns::<SharedEntryList>(200, "The entries, by key.")
        }),
        Route::get("/state/{key}", get::<StateEntries>)
            .access(Read, Entries)
            .describe(|api| api.named("getSharedState", "Get an entry of the shared state").with(gets_entry)),
        Route::put("/state/{key}", put::<StateEntries>)
            .access(Execute, WholeHost)
            .audit(Audit::Activity)
            .describe(|api| api.named("setSharedState", "Set an entry of the shared state").with(sets_entry)),
        Route::delete("/state/{key}", delete::<StateEntries>)
            .access(Execute, WholeHost)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("deleteSharedState", "Delete an entry of the shared state").with(deletes_entry)
            }),
        Route::get("/conflicts", conflicts).access(Read, Entries).describe(|api| {
            api.named("listSharedConflicts", "List the entries that conflict with the hub's")
                .description("The hub's version applies until a conflict is settled on either side.")
                .returns::<SharedConflictList>(200, "The conflicts.")
        }),
        Route::post("/conflicts/{*key}", resolve).access(Manage, WholeHost).describe(|api| {
            api.named("resolveSharedConflict", "Settle a conflict")
                .path::<String>("key", "`pipelines/NAME`, `settings/KEY` or `state/KEY`.")
                .body_as("application/json", reference("DataResolution"))
                .returns_empty(204, "The conflict is settled. The hub gets the outcome at the next sync.")
                .error(400, MALFORMED)
                .error(404, "There is no such conflict or version.")
                .error(409, "The conflict has changed since its `id` was read.")
        }),
    ]
}

fn gets_entry(api: Operation) -> Operation {
    api.path::<String>("key", "The key.")
        .returns::<SharedEntry>(200, "The entry.")
        .error(404, "There is no such entry.")
}

fn sets_entry(api: Operation) -> Operation {
    api.path::<String>("key", "The key.")
        .body::<Value>()
        .returns_empty(204, "The value is stored. The hub gets it at the next sync.")
        .error(400, MALFORMED)
}

fn deletes_entry(api: Operation) -> Operation {
    api.path::<String>("key", "The key.").returns_empty(204, "The entry is deleted, or did not exist.")
}

/// The settings, or the shared state.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "SharedEntries")]
struct SharedEntryList {
    entries: Vec<SharedEntry>,
}

/// A setting, or an entry of the shared state. Secrets in a setting are masked unless the key has the scope `manage`.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "SharedEntry")]
struct SharedEntry(Entry);

/// The entries that both the device and the hub have changed.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "SharedConflicts")]
struct SharedConflictList {
    conflicts: Vec<Conflict>,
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
    let entries = entries.map(|entry| shared_entry::<F>(entry, &caller)).collect();
    Ok(json_response(StatusCode::OK, &SharedEntryList { entries })?)
}

async fn get<F: EntryFamily>(
    caller: Caller,
    State(app): State<App>,
    PathParams(key): PathParams<String>,
) -> Result<Response, DeviceProblem> {
    let key = format!("{}{key}", F::PREFIX);
    let entry = device_of(&app)?.shared(&key)?;
    let entry = entry.ok_or_else(|| Error::missing("sync.missing", format!("there is no entry {key:?}")))?;
    Ok(json_response(StatusCode::OK, &shared_entry::<F>(entry, &caller))?)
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
        conflicts.push(finite_conflict(conflict));
    }
    Ok(json_response(StatusCode::OK, &SharedConflictList { conflicts })?)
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

fn shared_entry<F: EntryFamily>(mut entry: Entry, caller: &Caller) -> SharedEntry {
    if is_masked(&entry.key, caller) {
        mask_entry(&entry.key, &mut entry.value);
    }
    entry.key = entry.key.strip_prefix(F::PREFIX).unwrap_or(&entry.key).into();
    SharedEntry(finite_entry(entry))
}

/// Programs on the device read their state back, so only settings and pipelines are masked.
fn is_masked(key: &str, caller: &Caller) -> bool {
    !caller.allows(Manage) && !key.starts_with(STATE_PREFIX)
}
