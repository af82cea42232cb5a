//! Handlers that write the entries of a collection, and settle their conflicts.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::{HeaderMap, HeaderValue, StatusCode},
    response::Response,
};
use kailash_core::{Error, Map, Result, Retry, Text, Value, exec::BlobRef};
use kailash_edge::{
    data::{Replication, WriteOutcome},
    sync::{Change, IdempotencyKey, Resolution, Write},
};
use kailash_host_base::keys::Scope::Execute;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{
    key_in_path,
    query::{WriteEntryQuery, entry_key},
    write_schemas::{takes_batch, takes_change, takes_resolution, writes_collection},
};
use crate::{
    access::Visibility::WholeHost,
    audit::Audit,
    body::RequestBody,
    openapi::{Operation, nested_problem},
    path::{PathParams, parse_query},
    problem::Problem,
    route::Route,
    run_response::json_response,
    state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::post("/data/{collection}/entries", write_batch)
            .access(Execute, WholeHost)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("writeDataEntries", "Write several entries with one sync of the disk")
                    .with(takes_batch)
                    .returns::<WriteBatchResponse>(
                        200,
                        "The results. A refused write does not stop the others.",
                    )
            }),
        Route::put("/data/{collection}/entries/{*key}", put)
            .access(Execute, WholeHost)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("putDataEntry", "Set the value of an entry")
                    .with(writes_entry)
                    .body::<Value>()
                    .example(&json!(40))
                    .error(413, "The request body or the value is too large.")
            }),
        Route::patch("/data/{collection}/entries/{*key}", patch)
            .access(Execute, WholeHost)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("changeDataEntry", "Change a part of an entry, which is created if necessary")
                    .with(writes_entry)
                    .with(takes_change)
            }),
        Route::delete("/data/{collection}/entries/{*key}", delete)
            .access(Execute, WholeHost)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("deleteDataEntry", "Delete an entry of a collection").with(writes_entry)
            }),
        Route::post("/data/{collection}/conflicts/{*key}", resolve)
            .access(Execute, WholeHost)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("resolveDataConflict", "Settle the conflict of an entry")
                    .with(writes_entry)
                    .with(takes_resolution)
                    .error(404, "There is no such collection, or the entry has no conflict.")
                    .error(409, "The conflict has another `id`, or the collection cannot join the cluster's.")
            }),
    ]
}

fn writes_entry(api: Operation) -> Operation {
    api.with(writes_collection).with(key_in_path).returns::<WriteEntryResponse>(200, "The write is durable.")
}

/// The result of a write.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "WrittenDataEntry")]
pub struct WriteEntryResponse {
    key: Text,
    /// The new version of the entry.
    pub version: u64,
    /// The token with which a causal access on any host sees the result.
    token: Text,
    replication: Replication,
}

/// The results of writes.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "DataWriteResults")]
struct WriteBatchResponse {
    /// In the order of the writes.
    results: Vec<WriteResult>,
    /// The token with which a causal access on any host sees the result.
    token: Text,
    replication: Replication,
}

/// The new version of an entry, or the refusal.
#[derive(Serialize, JsonSchema)]
#[serde(untagged, deny_unknown_fields)]
enum WriteResult {
    Written {
        key: Text,
        version: u64,
    },
    Refused {
        key: Text,
        #[schemars(schema_with = "nested_problem")]
        error: Json,
    },
}

/// The collection and the key in a path.
type EntryPath = PathParams<(String, Text)>;
type WriteParams = Result<Query<WriteEntryQuery>, QueryRejection>;

const IDEMPOTENCY_KEY: &str = "idempotency-key";

const PARTIAL_CHANGES: [&str; 4] = ["update", "add", "insert", "remove"];
const CHANGES: [&str; 6] = ["put", "update", "add", "insert", "remove", "delete"];
const RESOLUTIONS: [&str; 4] = ["keep", "value", "current", "delete"];

/// The body of `POST /data/{collection}/entries`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WriteBatchRequest {
    writes: Vec<Map>,
}

async fn put(
    State(app): State<App>,
    path: EntryPath,
    params: WriteParams,
    content: RequestBody,
) -> Result<Response, Problem> {
    let change = Change::Put(content.any_json()?);
    write_one(&app, path, params, change, None).await
}

async fn patch(
    State(app): State<App>,
    path: EntryPath,
    params: WriteParams,
    headers: HeaderMap,
    content: RequestBody,
) -> Result<Response, Problem> {
    let change = parse_change(&content.json()?, &PARTIAL_CHANGES)?;
    write_one(&app, path, params, change, headers.get(IDEMPOTENCY_KEY)).await
}

async fn delete(State(app): State<App>, path: EntryPath, params: WriteParams) -> Result<Response, Problem> {
    write_one(&app, path, params, Change::Delete, None).await
}

async fn resolve(
    State(app): State<App>,
    path: EntryPath,
    params: WriteParams,
    content: RequestBody,
) -> Result<Response, Problem> {
    let change = parse_resolution(content.json()?)?;
    write_one(&app, path, params, change, None).await
}

/// A malformed write rejects the request, and a refused one only itself.
async fn write_batch(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: WriteParams,
    headers: HeaderMap,
    content: RequestBody,
) -> Result<Response, Problem> {
    let params = parse_query(params)?;
    if params.key.is_some() {
        return Err(Error::invalid("http.query", "the keys of a batch are in its body").at("key").into());
    }
    let WriteBatchRequest { writes } = content.json()?;
    let located = |(index, write)| parse_write(write).map_err(|error| error.at(format!("writes[{index}]")));
    let writes = writes.into_iter().enumerate().map(located).collect::<Result<Vec<_>>>()?;
    let writes = count_once(writes, headers.get(IDEMPOTENCY_KEY))?;
    let keys: Vec<Text> = writes.iter().map(|write| write.key.clone()).collect();
    let WriteOutcome { versions, token, replication, .. } =
        app.0.host.data.write(&name, writes, &params.options()?).await.map_err(write_problem)?;
    let result = |(key, version): (Text, Result<u64>)| match version {
        Ok(version) => WriteResult::Written { key, version },
        Err(error) => WriteResult::Refused { key, error: write_problem(error).into_json() },
    };
    let results = keys.into_iter().zip(versions).map(result).collect();
    json_response(StatusCode::OK, &WriteBatchResponse { results, token, replication })
}

async fn write_one(
    app: &App,
    PathParams((name, key)): EntryPath,
    params: WriteParams,
    change: Change,
    idempotency_key: Option<&HeaderValue>,
) -> Result<Response, Problem> {
    let params = parse_query(params)?;
    let key = entry_key(key, params.key);
    let options = params.options()?;
    let writes = count_once(vec![Write::new(&key, change)], idempotency_key)?;
    let WriteOutcome { mut versions, token, replication, .. } =
        app.0.host.data.write(&name, writes, &options).await?;
    let version =
        versions.pop().ok_or_else(|| Error::internal("a write has no result"))?.map_err(write_problem)?;
    json_response(StatusCode::OK, &WriteEntryResponse { key, version, token, replication })
}

/// Derives a key for each write of a request that adds. The other changes can be repeated without one.
fn count_once(mut writes: Vec<Write>, header: Option<&HeaderValue>) -> Result<Vec<Write>> {
    let adds = writes.iter().any(|write| matches!(write.change, Change::Add(_)));
    let Some(header) = header.filter(|header| adds && !header.is_empty()) else { return Ok(writes) };
    let request = serde_json::to_vec(&(header.as_bytes(), &writes))
        .map_err(|error| Error::internal(error.to_string()))?;
    let request = BlobRef::of(&request, "").hash;
    for (index, write) in writes.iter_mut().enumerate() {
        write.idempotency_key = Some(IdempotencyKey::new(&format!("{request} {index}")));
    }
    Ok(writes)
}

/// Reports a limit of size as 413. Its kind alone would give 429, which clients retry.
fn write_problem(error: Error) -> Problem {
    if matches!(error.code(), "sync.value" | "data.value" | "data.writes") {
        return Problem::from(error.with_retry(Retry::Never)).with_status(StatusCode::PAYLOAD_TOO_LARGE);
    }
    error.into()
}

fn parse_write(mut members: Map) -> Result<Write> {
    match members.remove("key") {
        Some(Value::Str(key)) => Ok(Write::new(key, parse_change(&members, &CHANGES)?)),
        key => Err(wrong_type("key", "text", &key.unwrap_or_default())),
    }
}

/// Parses an object whose only member is one of the changes `names`.
fn parse_change(members: &Map, names: &[&str]) -> Result<Change> {
    let (name, value) = only_member(members, names)?;
    let elements = || value.as_list().map(<[Value]>::to_vec);
    let (change, expected) = match name {
        "put" => return Ok(Change::Put(value.clone())),
        "update" => (value.as_map().cloned().map(Change::Update), "an object"),
        "add" => (value.as_i64().map(Change::Add), "an integer of 64 bits"),
        "insert" => (elements().map(Change::Insert), "a list"),
        "remove" => (elements().map(Change::Remove), "a list"),
        _ => (is_true(value).then_some(Change::Delete), "true"),
    };
    change.ok_or_else(|| wrong_type(name, expected, value))
}

pub(crate) fn parse_resolution(mut members: Map) -> Result<Change> {
    let conflict = match members.remove("id").unwrap_or_default() {
        Value::Null => None,
        Value::Str(id) => Some(id),
        id => return Err(wrong_type("id", "text", &id)),
    };
    let (name, value) = only_member(&members, &RESOLUTIONS)?;
    let (with, expected) = match name {
        "value" => return Ok(Change::Resolve { with: Resolution::Value(value.clone()), conflict }),
        "keep" => (value.as_str().map(|version| Resolution::Keep(version.into())), "text"),
        "current" => (is_true(value).then_some(Resolution::Current), "true"),
        _ => (is_true(value).then_some(Resolution::Delete), "true"),
    };
    Ok(Change::Resolve { with: with.ok_or_else(|| wrong_type(name, expected, value))?, conflict })
}

fn only_member<'m>(members: &'m Map, names: &[&str]) -> Result<(&'m str, &'m Value)> {
    match members.entry_at(0) {
        Some((name, value)) if members.len() == 1 && names.contains(&name.as_str()) => Ok((name, value)),
        _ => {
            let message = format!("expected exactly one of `{}`, and no other member", names.join("`, `"));
            Err(Error::invalid("http.json", message))
        }
    }
}

fn is_true(value: &Value) -> bool {
    matches!(value, Value::Bool(true))
}

fn wrong_type(name: &str, expected: &str, value: &Value) -> Error {
    let found = match value {
        Value::Bool(flag) => flag.to_string(),
        Value::UInt(number) => number.to_string(),
        Value::Float(number) => format!("{number:?}"),
        other => other.kind().to_string(),
    };
    Error::invalid("http.json", format!("`{name}` must be {expected}, not {found}"))
}
