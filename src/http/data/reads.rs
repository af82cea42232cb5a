//! Handlers that read the entries and the conflicts of a collection.

use std::cell::Cell;

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, Map, Text, Value, json::Lenient, to_value, value};
use kailash_edge::{
    data::{DataPage, ReadOutcome},
    sync::{Conflict, ConflictVersion, Entry},
};

use super::query::{ListConflictsQuery, ListEntriesQuery, ReadEntryQuery, entry_key};
use crate::{
    host::keys::Scope::Read,
    http::{
        access::Visibility::Entries,
        path::{PathParams, parse_query},
        problem::Problem,
        route::Route,
        run_response::json_response,
        state::App,
    },
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/data/{collection}/entries", list).access(Read, Entries),
        Route::get("/data/{collection}/entries/{*key}", get).access(Read, Entries),
        Route::get("/data/{collection}/conflicts", conflicts).access(Read, Entries),
    ]
}

async fn get(
    State(app): State<App>,
    PathParams((name, key)): PathParams<(String, Text)>,
    params: Result<Query<ReadEntryQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let params = parse_query(params)?;
    let key = entry_key(key, params.key);
    let options = params.options()?;
    let ReadOutcome { entry, conflict, replica, token, .. } =
        app.0.host.data.read(&name, &key, &options).await?;
    let Some(entry) = entry else {
        let error = Error::missing("sync.missing", format!("there is no entry `{key}` in `{name}`"));
        let hint = format!("its deletion conflicts with a write: see `kailash data conflicts {name}`");
        let problem = Problem::from(if conflict.is_some() { error.with_hint(hint) } else { error });
        // Without the token of a deletion, a later causal read elsewhere could return the old value.
        return Err(if token.is_empty() { problem } else { problem.with("token", token.as_str()) });
    };
    let mut body = entry_map(entry);
    body.insert("conflict", conflict.map(conflict_value));
    body.insert("replica", replica);
    body.insert("token", token);
    values_response(&body.into())
}

async fn list(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<ListEntriesQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let (range, options) = parse_query(params)?.into_parts()?;
    page_response("entries", app.0.host.data.list(&name, &range, &options).await?, |entry| {
        entry_map(entry).into()
    })
}

async fn conflicts(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<ListConflictsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let range = parse_query(params)?.into_range()?;
    page_response("conflicts", app.0.host.data.conflicts(&name, &range).await?, conflict_value)
}

pub(in crate::http) fn page_response<T>(
    name: &str,
    page: DataPage<T>,
    describe: fn(T) -> Value,
) -> Result<Response, Problem> {
    let mut body = Map::new();
    body.insert(name, page.items.into_iter().map(describe).collect::<Value>());
    body.insert("next", page.next);
    if !page.unreadable.is_empty() {
        body.insert("unreadable", to_value(&page.unreadable)?);
    }
    values_response(&body.into())
}

/// Nodes can store NaN, which JSON lacks. One such reading must not make a whole page fail.
pub(in crate::http) fn values_response(body: &Value) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &Lenient(body, &Cell::new(0)))
}

pub(in crate::http) fn entry_map(
    Entry { key, value, version, timestamp, host, has_conflict, .. }: Entry,
) -> Map {
    let members = [
        ("key", Value::from(key)),
        ("value", value),
        ("version", version.into()),
        ("timestamp", timestamp.to_string().into()),
        ("host", host.into()),
        ("has_conflict", has_conflict.into()),
    ];
    members.into_iter().map(|(name, value)| (Text::from(name), value)).collect()
}

pub(in crate::http) fn conflict_value(Conflict { key, id, fields, versions, .. }: Conflict) -> Value {
    let fields: Value = fields.into_iter().map(Value::from).collect();
    let versions: Value = versions.into_iter().map(version_value).collect();
    value!({ "key": key, "id": id, "fields": fields, "versions": versions })
}

fn version_value(version: ConflictVersion) -> Value {
    let ConflictVersion { id, host, timestamp, is_clock_ahead, is_deleted, value, is_shown, .. } = version;
    let timestamp = timestamp.to_string();
    value!({
        "id": id, "host": host, "timestamp": timestamp, "is_clock_ahead": is_clock_ahead,
        "is_deleted": is_deleted, "value": value, "is_shown": is_shown,
    })
}
