//! Handlers for the entries that the hub shares with a device, and for their conflicts.
//!
//! Changes need the scope `manage`, because an entry can be a pipeline, or a setting that pipelines read.

use axum::{
    extract::{Query, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, Value, value};
use kailash_edge::sync::{Change, Conflict, Entry};

use super::HostHub;
use crate::{
    host::keys::Scope::{Manage, Read},
    http::{
        access::Visibility::{Entries, WholeHost},
        body::RequestBody,
        data::{
            ListConflictsQuery,
            reads::{conflict_value, entry_map, page_response, values_response},
            writes::parse_resolution,
        },
        device_gate::size_problem,
        masking::mask_entry,
        path::{PathParams, parse_query},
        problem::Problem,
        route::Route,
    },
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/devices/{name}/entries", list).access(Read, Entries),
        Route::put("/devices/{name}/entries/{*key}", put).access(Manage, WholeHost),
        Route::delete("/devices/{name}/entries/{*key}", delete).access(Manage, WholeHost),
        Route::get("/devices/{name}/conflicts", conflicts).access(Read, Entries),
        Route::post("/devices/{name}/conflicts/{*key}", resolve).access(Manage, WholeHost),
    ]
}

/// The device and the key in a path.
type DeviceEntryPath = PathParams<(String, String)>;

async fn list(
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    params: Result<Query<ListConflictsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let range = parse_query(params)?.into_range()?;
    page_response("entries", hub.entry_page(&name, &range).await?, masked_entry)
}

async fn put(
    HostHub(hub): HostHub,
    PathParams((name, key)): DeviceEntryPath,
    body: RequestBody,
) -> Result<Response, Problem> {
    let entry = hub.set_entry(&name, &key, body.any_json()?).await.map_err(size_problem)?;
    values_response(&masked_entry(entry))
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
    page_response("conflicts", hub.conflict_page(&name, &range).await?, masked_conflict)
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
    values_response(&value!({ "entry": (entry.map(masked_entry)) }))
}

fn masked_entry(mut entry: Entry) -> Value {
    mask_entry(&entry.key, &mut entry.value);
    entry_map(entry).into()
}

fn masked_conflict(mut conflict: Conflict) -> Value {
    conflict.versions.iter_mut().for_each(|version| mask_entry(&conflict.key, &mut version.value));
    conflict_value(conflict)
}
