//! Handlers that read the entries and the conflicts of a collection.

use std::collections::BTreeMap;

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, Map, Text, Value};
use kailash_edge::{
    data::{DataPage, ReadOutcome},
    orchestration::Failure,
    sync::{Conflict, Entry},
};
use kailash_host_base::keys::Scope::Read;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    collection_in_path, key_in_path,
    query::{ListConflictsQuery, ListEntriesQuery, ReadEntryQuery, entry_key},
};
use crate::{
    access::Visibility::Entries,
    path::{PathParams, parse_query},
    problem::Problem,
    route::Route,
    run_response::json_response,
    state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/data/{collection}/entries", list).access(Read, Entries).describe(|api| {
            api.named("listDataEntries", "List the entries of a collection, ordered by key")
                .description(READ_DESCRIPTION)
                .with(collection_in_path)
                .query::<ListEntriesQuery>()
                .returns::<EntryPage>(200, "A page of entries.")
        }),
        Route::get("/data/{collection}/entries/{*key}", get).access(Read, Entries).describe(|api| {
            api.named("getDataEntry", "Get an entry of a collection")
                .description(READ_DESCRIPTION)
                .with(collection_in_path)
                .with(key_in_path)
                .query::<ReadEntryQuery>()
                .returns::<ReadEntryResponse>(200, "The entry.")
                .error(404, "There is no such collection or entry.")
        }),
        Route::get("/data/{collection}/conflicts", conflicts).access(Read, Entries).describe(|api| {
            api.named("listDataConflicts", "List the conflicts of a collection, ordered by key")
                .with(collection_in_path)
                .query::<ListConflictsQuery>()
                .returns::<ConflictPage>(200, "A page of conflicts.")
        }),
    ]
}

const READ_DESCRIPTION: &str = "\
A host without a replica forwards the read. A host that the rules of the collection exclude responds with 403 and the code \
`data.zone`. If the guarantee cannot be met in time, the response is 503 with the code `data.behind`.";

/// An entry with its conflict. NaN and infinite numbers are null.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "ReadDataEntry")]
pub struct ReadEntryResponse {
    /// The entry.
    #[serde(flatten)]
    pub entry: Entry,
    /// Its conflict, if it has one.
    pub conflict: Option<Conflict>,
    /// The host whose replica answered.
    replica: Text,
    /// The token for the next causal access. Empty unless the read was causal.
    token: Text,
}

/// A page of entries.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "DataEntries")]
struct EntryPage {
    /// Ordered by key. NaN and infinite numbers are null.
    entries: Vec<Entry>,
    /// The `after` of the next page, or null on the last. A page may be empty and still have one.
    next: Option<Text>,
    /// The entries that cannot be read, by key, if there are any.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    unreadable: BTreeMap<Text, Failure>,
}

/// A page of conflicts.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "DataConflicts")]
struct ConflictPage {
    /// Ordered by key. NaN and infinite numbers are null.
    conflicts: Vec<Conflict>,
    /// The `after` of the next page, or null on the last. A page may be empty and still have one.
    next: Option<Text>,
    /// The entries that cannot be read, by key, if there are any.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    unreadable: BTreeMap<Text, Failure>,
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
    let conflict = conflict.map(finite_conflict);
    json_response(StatusCode::OK, &ReadEntryResponse { entry: finite_entry(entry), conflict, replica, token })
}

async fn list(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<ListEntriesQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let (range, options) = parse_query(params)?.into_parts()?;
    let DataPage { items, next, unreadable, .. } = app.0.host.data.list(&name, &range, &options).await?;
    let entries = items.into_iter().map(finite_entry).collect();
    json_response(StatusCode::OK, &EntryPage { entries, next, unreadable })
}

async fn conflicts(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<ListConflictsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let range = parse_query(params)?.into_range()?;
    let DataPage { items, next, unreadable, .. } = app.0.host.data.conflicts(&name, &range).await?;
    let conflicts = items.into_iter().map(finite_conflict).collect();
    json_response(StatusCode::OK, &ConflictPage { conflicts, next, unreadable })
}

pub(crate) fn finite_entry(mut entry: Entry) -> Entry {
    entry.value = finite(&entry.value);
    entry
}

pub(crate) fn finite_conflict(mut conflict: Conflict) -> Conflict {
    conflict.versions.iter_mut().for_each(|version| version.value = finite(&version.value));
    conflict
}

/// Nodes can store NaN, which JSON lacks. One such reading must not make a whole page fail.
fn finite(value: &Value) -> Value {
    match value {
        Value::Float(number) if !number.is_finite() => Value::Null,
        Value::List(items) => items.iter().map(finite).collect(),
        Value::Map(map) => map.iter().map(|(key, item)| (key.clone(), finite(item))).collect::<Map>().into(),
        other => other.clone(),
    }
}
