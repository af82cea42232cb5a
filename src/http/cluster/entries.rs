//! Handlers for the entries of the replicated map.

use std::cell::Cell;

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, Value, exec::Token, json::Lenient};
use kailash_edge::coordination::state::{Command, CommandResponse, Encoded, Entry, Expect, Fence};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{
    super::{
        body::RequestBody, listing::listing_response, path::PathParams, problem::Problem,
        run_response::json_response, state::App,
    },
    ConsistencyQuery, ListQuery, check_not_reserved, consistency, is_hidden, local_coordinator,
    optional_integer, query_integer, required_integer, ttl_millis,
};
use crate::{
    host::keys::Scope::{Execute, Read},
    http::{
        access::Visibility::{Entries, WholeHost},
        audit::Audit,
        path::parse_query,
        route::Route,
    },
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/cluster/map", list_entries).access(Read, Entries),
        Route::get("/cluster/map/{key}", get).access(Read, Entries),
        Route::put("/cluster/map/{key}", put).access(Execute, WholeHost).audit(Audit::Activity),
        Route::delete("/cluster/map/{key}", delete).access(Execute, WholeHost).audit(Audit::Activity),
    ]
}

/// The body of `PUT /cluster/map/{key}`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PutEntryRequest {
    value: Value,
    /// The version that the entry must have; 0 if it must not exist.
    #[serde(default, deserialize_with = "optional_integer")]
    if_version: Option<u64>,
    /// Seconds until the entry expires, unless it is changed before.
    #[serde(default)]
    ttl_s: Option<f64>,
    /// A lease that must be held for the write to succeed.
    #[serde(default)]
    fence: Option<FenceCondition>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FenceCondition {
    lease: String,
    #[serde(deserialize_with = "required_integer")]
    token: u64,
}

/// The query parameters of `DELETE /cluster/map/{key}`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct DeleteEntryQuery {
    #[serde(default, deserialize_with = "query_integer")]
    if_version: Option<u64>,
}

fn version_condition(version: Option<u64>) -> Expect {
    match version {
        None => Expect::Any,
        Some(0) => Expect::Absent,
        Some(version) => Expect::Version(version),
    }
}

fn entry_json(key: &str, entry: &Entry) -> Result<Json, Error> {
    let value = if is_hidden(key) { Value::Null } else { entry.value.value()? };
    let value = serde_json::to_value(Lenient(&value, &Cell::new(0)));
    let value = value.map_err(|error| Error::internal(format!("cannot encode an entry: {error}")))?;
    #[expect(clippy::cast_precision_loss, reason = "a time to live is a year at most")]
    let ttl = entry.ttl.map(|millis| millis as f64 / 1e3);
    Ok(json!({
        "key": key, "value": value, "version": entry.version, "created": entry.created, "modified": entry.modified,
        "ttl_s": ttl,
    }))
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
    let next = reading.value.last().filter(|_| reading.value.len() == limit).map(|(key, _)| key);
    let mut entries = Vec::new();
    let mut unreadable = Vec::new();
    for (key, entry) in &reading.value {
        match entry_json(key, entry) {
            Ok(entry) => entries.push(entry),
            Err(error) => unreadable.push((key, error)),
        }
    }
    let body = json!({ "entries": entries, "next": next, "index": reading.index, "stale": reading.stale });
    listing_response(body, &unreadable)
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
    let mut body = entry_json(&key, &entry)?;
    body["index"] = reading.index.into();
    body["stale"] = reading.stale.into();
    json_response(StatusCode::OK, &body)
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
        fence: fence.map(|fence| Fence { lease: fence.lease.into(), token: Token(fence.token) }),
    };
    let applied = local_coordinator(&app).await?.propose(command).await.map_err(put_problem)?;
    match applied.answer {
        CommandResponse::Written { version, .. } => {
            json_response(StatusCode::OK, &json!({ "key": key, "version": version, "index": applied.index }))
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
            json_response(StatusCode::OK, &json!({ "key": key, "existed": existed, "index": applied.index }))
        }
        _ => Err(Error::internal("unexpected response to a map command").into()),
    }
}
