//! Handlers for the entries that the hub shares with a device, and for their conflicts.
//!
//! Changes need the scope `manage`, because an entry can be a pipeline, or a setting that pipelines read.

use std::collections::BTreeMap;

use axum::{
    extract::{Query, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, Text, Value};
use kailash_edge::{
    data::{DataPage, KeyRange},
    orchestration::Failure,
    sync::{Change, Conflict, Entry},
};
use kailash_host_base::keys::Scope::{Manage, Read};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::{HostHub, MASKED, on_device};
use crate::{
    access::Visibility::{Entries, WholeHost},
    body::RequestBody,
    data::{ListConflictsQuery, writes::parse_resolution},
    device_gate::size_problem,
    masking::mask_entry,
    openapi::{Operation, reference},
    path::{PathParams, parse_query},
    problem::Problem,
    route::Route,
    run_response::json_response,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/devices/{name}/entries", list).access(Read, Entries).describe(|api| {
            api.named("listDeviceEntries", "List the pipelines, settings and state of a device")
                .with(lists_entries)
                .returns::<DeviceEntryPage>(200, "A page of entries.")
        }),
        Route::put("/devices/{name}/entries/{*key}", put).access(Manage, WholeHost).describe(|api| {
            api.named(
                "putDeviceEntry",
                "Set a setting or a state of a device, which gets it at its next sync",
            )
            .with(entry_in_path)
            .body::<Value>()
            .returns::<DeviceEntry>(200, "The entry.")
        }),
        Route::delete("/devices/{name}/entries/{*key}", delete).access(Manage, WholeHost).describe(|api| {
            api.named("deleteDeviceEntry", "Delete a setting or a state of a device")
                .with(entry_in_path)
                .returns_empty(204, "The entry is deleted.")
        }),
        Route::get("/devices/{name}/conflicts", conflicts).access(Read, Entries).describe(|api| {
            api.named("listDeviceConflicts", "List the entries that both hub and device have changed")
                .with(lists_entries)
                .with(widest_page)
                .returns::<DeviceConflictPage>(200, "A page of conflicts.")
        }),
        Route::post("/devices/{name}/conflicts/{*key}", resolve).access(Manage, WholeHost).describe(|api| {
            api.named("resolveDeviceConflict", "Settle a conflict; `keep` is `hub` or `device`")
                .with(entry_in_path)
                .body_as("application/json", reference("DataResolution"))
                .returns::<ResolveResponse>(200, "The conflict is settled.")
                .error(409, "The conflict has changed since it was read.")
        }),
    ]
}

fn lists_entries(api: Operation) -> Operation {
    api.with(on_device).description(MASKED).query::<ListConflictsQuery>()
}

fn widest_page(api: Operation) -> Operation {
    let max = KeyRange::MAX_LIMIT;
    let limit = json!({ "type": "integer", "minimum": 1, "maximum": max, "default": max });
    api.parameter("query", "limit", "The size of the page.", limit)
}

fn entry_in_path(api: Operation) -> Operation {
    api.with(on_device)
        .path::<String>("key", "The key of the entry, such as `settings/LIMIT`.")
        .error(404, "The host is not a hub, or there is no such device, entry or conflict.")
}

/// An entry that the hub shares with a device. Its `host` is `hub` or `device`.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "DeviceEntry")]
struct DeviceEntry(Entry);

/// A page of entries.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "DeviceEntries")]
struct DeviceEntryPage {
    /// Ordered by key. NaN and infinite numbers are null.
    entries: Vec<DeviceEntry>,
    /// The `after` of the next page, or null on the last. A page may be empty and still have one.
    next: Option<Text>,
    /// The entries that cannot be read, by key, if there are any.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    unreadable: BTreeMap<Text, Failure>,
}

/// A page of conflicts.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "DeviceConflicts")]
struct DeviceConflictPage {
    /// Ordered by key. NaN and infinite numbers are null.
    conflicts: Vec<Conflict>,
    /// The `after` of the next page, or null on the last. A page may be empty and still have one.
    next: Option<Text>,
    /// The entries that cannot be read, by key, if there are any.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    unreadable: BTreeMap<Text, Failure>,
}

/// The entry, or null if it is deleted.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "ResolvedDeviceEntry")]
struct ResolveResponse {
    entry: Option<DeviceEntry>,
}

/// The device and the key in a path.
type DeviceEntryPath = PathParams<(String, String)>;

async fn list(
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    params: Result<Query<ListConflictsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let range = parse_query(params)?.into_range()?;
    let DataPage { items, next, unreadable, .. } = hub.entry_page(&name, &range).await?;
    let entries = items.into_iter().map(masked_entry).collect();
    json_response(StatusCode::OK, &DeviceEntryPage { entries, next, unreadable })
}

async fn put(
    HostHub(hub): HostHub,
    PathParams((name, key)): DeviceEntryPath,
    body: RequestBody,
) -> Result<Response, Problem> {
    let entry = hub.set_entry(&name, &key, body.any_json()?).await.map_err(size_problem)?;
    json_response(StatusCode::OK, &masked_entry(entry))
}

async fn delete(
    HostHub(hub): HostHub,
    PathParams((name, key)): DeviceEntryPath,
) -> Result<StatusCode, Problem> {
    hub.delete_entry(&name, &key).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn conflicts(
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    params: Result<Query<ListConflictsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let range = parse_query(params)?.into_widest_range()?;
    let DataPage { items, next, unreadable, .. } = hub.conflict_page(&name, &range).await?;
    let conflicts = items.into_iter().map(masked_conflict).collect();
    json_response(StatusCode::OK, &DeviceConflictPage { conflicts, next, unreadable })
}

async fn resolve(
    HostHub(hub): HostHub,
    PathParams((name, key)): DeviceEntryPath,
    body: RequestBody,
) -> Result<Response, Problem> {
    let Change::Resolve { with, conflict } = parse_resolution(body.json()?)? else {
        return Err(Error::internal("a resolution was parsed as another change").into());
    };
    let entry = hub.resolve(&name, &key, with, conflict).await.map_err(size_problem)?;
    json_response(StatusCode::OK, &ResolveResponse { entry: entry.map(masked_entry) })
}

/// Masking also turns NaN, which JSON lacks, into null.
fn masked_entry(mut entry: Entry) -> DeviceEntry {
    mask_entry(&entry.key, &mut entry.value);
    DeviceEntry(entry)
}

fn masked_conflict(mut conflict: Conflict) -> Conflict {
    conflict.versions.iter_mut().for_each(|version| mask_entry(&conflict.key, &mut version.value));
    conflict
}
