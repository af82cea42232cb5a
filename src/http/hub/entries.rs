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

use super::{HostHub, masking::mask_entry, size_problem};
use crate::http::{
    body::RequestBody,
    caller::{ManageAccess, ReadAccess},
    data::{
        ListConflictsQuery,
        reads::{conflict_value, entry_map, page_response, values_response},
        writes::parse_resolution,
    },
    path::PathParams,
    problem::Problem,
    workflows::parse_query,
};

/// The device and the key in a path.
type DeviceEntryPath = PathParams<(String, String)>;

/// `GET /devices/{name}/entries`
pub(super) async fn list(
    _: ReadAccess,
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    params: Result<Query<ListConflictsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let range = parse_query(params)?.into_range()?;
    page_response("entries", hub.entry_page(&name, &range).await?, masked_entry)
}

/// `PUT /devices/{name}/entries/{*key}`
pub(super) async fn put(
    _: ManageAccess,
    HostHub(hub): HostHub,
    PathParams((name, key)): DeviceEntryPath,
    body: RequestBody,
) -> Result<Response, Problem> {
    let entry = hub.set_entry(&name, &key, body.any_json()?).await.map_err(size_problem)?;
    values_response(&masked_entry(entry))
}

/// `DELETE /devices/{name}/entries/{*key}`
pub(super) async fn delete(
    _: ManageAccess,
    HostHub(hub): HostHub,
    PathParams((name, key)): DeviceEntryPath,
) -> Result<StatusCode, Problem> {
    hub.delete_entry(&name, &key).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `GET /devices/{name}/conflicts`
pub(super) async fn conflicts(
    _: ReadAccess,
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    params: Result<Query<ListConflictsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let range = parse_query(params)?.into_widest_range()?;
    page_response("conflicts", hub.conflict_page(&name, &range).await?, masked_conflict)
}

/// `POST /devices/{name}/conflicts/{*key}`
pub(super) async fn resolve(
    _: ManageAccess,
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
