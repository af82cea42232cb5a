//! Handlers for the entries of the replicated map.

use std::cell::Cell;

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, Text, Value, exec::FencingToken, json::Lenient};
use kailash_edge::coordination::state::{Command, CommandResponse, Encoded, Entry, Expect, Fence};
use kailash_host_base::keys::Scope::{Execute, Read};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{
    ConsistencyQuery, ListQuery, MAX_SAFE_INTEGER, MAX_TTL_S, MIN_TTL_S, READ_DESCRIPTION,
    check_not_reserved, consistency, is_hidden, local_coordinator, name_in_path, optional_integer,
    query_integer, required_integer, response::ReadFreshness, ttl_millis,
};
use crate::{
    access::Visibility::{Entries, WholeHost},
    audit::Audit,
    body::RequestBody,
    listing::Unreadable,
    openapi::Operation,
    path::{PathParams, parse_query},
    problem::Problem,
    route::Route,
    run_response::json_response,
    state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/cluster/map", list_entries).access(Read, Entries).describe(|api| {
            api.named("listEntries", "List entries of the replicated map, ordered by key")
                .description(READ_DESCRIPTION)
                .query::<ListQuery>()
                .returns::<EntryPage>(200, "The entries.")
        }),
        Route::get("/cluster/map/{key}", get).access(Read, Entries).describe(|api| {
            api.named("getEntry", "Get an entry of the replicated map")
                .description(READ_DESCRIPTION)
                .with(key_in_path)
                .query::<ConsistencyQuery>()
                .returns::<ReadEntryResponse>(200, "The entry.")
                .error(404, "There is no such entry.")
        }),
        Route::put("/cluster/map/{key}", put).access(Execute, WholeHost).audit(Audit::Activity).describe(
            |api| {
                api.named("putEntry", "Write an entry of the replicated map")
                    .with(changes_entry)
                    .body::<PutEntryRequest>()
                    .example(&json!({ "value": { "door": "open" }, "if_version": 3 }))
                    .returns::<PutEntryResponse>(200, "The entry was written.")
            },
        ),
        Route::delete("/cluster/map/{key}", delete)
            .access(Execute, WholeHost)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("deleteEntry", "Delete an entry of the replicated map")
                    .with(changes_entry)
                    .query::<DeleteEntryQuery>()
                    .returns::<DeleteEntryResponse>(200, "The entry no longer exists.")
            }),
    ]
}

const WRITE_DESCRIPTION: &str = "\
The host responds when a majority of the members has the write on disk. After 503 with the code `coordinate.no_quorum`, \
it is unknown whether the write will be applied.";

fn key_in_path(api: Operation) -> Operation {
    name_in_path(api, "key", "The key of the entry. The prefix `state/` is reserved for EdgeStateMachine.")
}

fn changes_entry(api: Operation) -> Operation {
    api.description(WRITE_DESCRIPTION)
        .with(key_in_path)
        .error(409, "The entry does not have the expected version, or the lease of the fence is not held.")
}

/// An entry of the replicated map.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "Entry")]
struct EntryResponse {
    key: Text,
    /// Any value. Always null for keys that start with `lifecycle/desired/`, which may hold secrets.
    value: Json,
    /// The number of writes to the entry since it was created, from 1.
    version: u64,
    /// The log index of the command that created the entry.
    created: u64,
    /// The log index of the command that last changed the entry.
    modified: u64,
    /// Seconds from the last change until the entry expires.
    ttl_s: Option<f64>,
}

/// An entry of the replicated map, with the freshness of the read.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "ReadEntry")]
struct ReadEntryResponse {
    #[serde(flatten)]
    entry: EntryResponse,
    #[serde(flatten)]
    freshness: ReadFreshness,
}

/// Entries of the replicated map.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "Entries")]
struct EntryPage {
    entries: Vec<EntryResponse>,
    /// The value of `after` for the next page; null on the last page.
    next: Option<String>,
    #[serde(flatten)]
    freshness: ReadFreshness,
    /// The entries that cannot be read, by key, if there are any.
    #[serde(skip_serializing_if = "Unreadable::is_empty")]
    unreadable: Unreadable,
}

/// An entry that was written.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "WrittenEntry")]
struct PutEntryResponse {
    key: String,
    /// The new version of the entry.
    version: u64,
    /// The log index of the command.
    index: u64,
}

/// The result of deleting an entry.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "DeletedEntry")]
struct DeleteEntryResponse {
    key: String,
    existed: bool,
    /// The log index of the command.
    index: u64,
}

/// The body of `PUT /cluster/map/{key}`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "PutEntry")]
struct PutEntryRequest {
    /// Any value.
    value: Value,
    /// The version that the entry must have; 0 if it must not exist.
    #[serde(default, deserialize_with = "optional_integer")]
    #[schemars(range(max = MAX_SAFE_INTEGER))]
    if_version: Option<u64>,
    /// Seconds until the entry expires, unless it is changed before.
    #[serde(default)]
    #[schemars(range(min = MIN_TTL_S, max = MAX_TTL_S))]
    ttl_s: Option<f64>,
    /// A lease that must be held for the write to succeed.
    #[serde(default)]
    fence: Option<FenceCondition>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "Fence")]
struct FenceCondition {
    #[schemars(length(min = 1, max = 512))]
    lease: String,
    #[serde(deserialize_with = "required_integer")]
    #[schemars(range(max = MAX_SAFE_INTEGER))]
    token: u64,
}

/// The query parameters of `DELETE /cluster/map/{key}`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DeleteEntryQuery {
    /// The version that the entry must have.
    #[serde(default, deserialize_with = "query_integer")]
    #[schemars(range(min = 1, max = MAX_SAFE_INTEGER))]
    if_version: Option<u64>,
}

fn version_condition(version: Option<u64>) -> Expect {
    match version {
        None => Expect::Any,
        Some(0) => Expect::Absent,
        Some(version) => Expect::Version(version),
    }
}

fn entry_response(key: &str, entry: &Entry) -> Result<EntryResponse, Error> {
    let value = if is_hidden(key) { Value::Null } else { entry.value.value()? };
    let value = serde_json::to_value(Lenient(&value, &Cell::new(0)));
    let value = value.map_err(|error| Error::internal(format!("cannot encode an entry: {error}")))?;
    #[expect(clippy::cast_precision_loss, reason = "a time to live is a year at most")]
    let ttl_s = entry.ttl.map(|millis| millis as f64 / 1e3);
    let Entry { version, created, modified, .. } = *entry;
    Ok(EntryResponse { key: key.into(), value, version, created, modified, ttl_s })
}

async fn list_entries(
    State(app): State<App>,
    params: Result<Query<ListQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let params = parse_query(params)?;
    let limit = params.limit()?;
    let reading = local_coordinator(&app)
        .await?
        .list(&params.prefix, &params.after, limit, consistency(params.stale_ok))
        .await?;
    let next = reading.value.last().filter(|_| reading.value.len() == limit).map(|(key, _)| key.to_string());
    let mut entries = Vec::new();
    let mut unreadable = Unreadable::new();
    for (key, entry) in &reading.value {
        match entry_response(key, entry) {
            Ok(entry) => entries.push(entry),
            Err(error) => drop(unreadable.insert(key.to_string(), (&error).into())),
        }
    }
    let freshness = ReadFreshness { index: reading.index, stale: reading.stale };
    json_response(StatusCode::OK, &EntryPage { entries, next, freshness, unreadable })
}

async fn get(
    State(app): State<App>,
    PathParams(key): PathParams<String>,
    params: Result<Query<ConsistencyQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let reading =
        local_coordinator(&app).await?.get(&key, consistency(parse_query(params)?.stale_ok)).await?;
    let entry =
        reading.value.ok_or_else(|| Error::missing("map.key", format!("there is no entry `{key}`")))?;
    let freshness = ReadFreshness { index: reading.index, stale: reading.stale };
    json_response(StatusCode::OK, &ReadEntryResponse { entry: entry_response(&key, &entry)?, freshness })
}

async fn put(
    State(app): State<App>,
    PathParams(key): PathParams<String>,
    content: RequestBody,
) -> Result<Response, Problem> {
    check_not_reserved(&key)?;
    let PutEntryRequest { value, if_version, ttl_s, fence } = content.json()?;
    let command = Command::Put {
        key: key.as_str().into(),
        value: Encoded::of(&value)?,
        expect: version_condition(if_version),
        ttl: ttl_s.map(|seconds| ttl_millis(seconds, "ttl_s")).transpose()?,
        fence: fence.map(|fence| Fence { lease: fence.lease.into(), token: FencingToken(fence.token) }),
    };
    let applied = local_coordinator(&app).await?.propose(command).await.map_err(put_problem)?;
    match applied.answer {
        CommandResponse::Written { version, .. } => {
            json_response(StatusCode::OK, &PutEntryResponse { key, version, index: applied.index })
        }
        _ => Err(Error::internal("unexpected response to a map command").into()),
    }
}

fn put_problem(error: Error) -> Problem {
    let is_too_large = error.code() == "coordinate.too_large";
    let problem = Problem::from(error);
    if is_too_large { problem.with_status(StatusCode::PAYLOAD_TOO_LARGE) } else { problem }
}

async fn delete(
    State(app): State<App>,
    PathParams(key): PathParams<String>,
    params: Result<Query<DeleteEntryQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    check_not_reserved(&key)?;
    let expect = match parse_query(params)?.if_version {
        Some(0) => {
            return Err(Error::invalid("cluster.version", "versions start at 1").at("if_version").into());
        }
        version => version_condition(version),
    };
    let command = Command::Delete { key: key.as_str().into(), expect, fence: None };
    let applied = local_coordinator(&app).await?.propose(command).await?;
    match applied.answer {
        CommandResponse::Deleted { existed } => {
            json_response(StatusCode::OK, &DeleteEntryResponse { key, existed, index: applied.index })
        }
        _ => Err(Error::internal("unexpected response to a map command").into()),
    }
}
