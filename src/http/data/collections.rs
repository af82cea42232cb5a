//! Handlers for the definitions and the replicas of collections.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
};
use kailash_core::{Error, ErrorKind, Map, Result, Retry, Text, artifact::ArtifactHash, to_value};
use kailash_edge::data::{CollectionSpec, CollectionStatus, DataService};
use kailash_runtime::task;
use serde::{Deserialize, Serialize};
use serde_json::{Map as JsonMap, Value as Json, json};

use super::query::TransferQuery;
use crate::{
    host::keys::Scope::{Execute, Manage, Read},
    http::{
        access::Visibility::WholeHost,
        artifacts::headers::{check_preconditions, entity_tag},
        audit::Audit,
        body::RequestBody,
        caller::Caller,
        path::{PathParams, parse_query},
        problem::Problem,
        route::Route,
        run_response::json_response,
        state::App,
    },
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/data", list).access(Read, WholeHost),
        Route::get("/data/{collection}", get).access(Read, WholeHost),
        Route::put("/data/{collection}", define).access(Manage, WholeHost),
        Route::delete("/data/{collection}", remove).access(Manage, WholeHost),
        Route::post("/data/{collection}/sync", sync).access(Execute, WholeHost).audit(Audit::Activity),
        Route::post("/data/{collection}/replicas", replicate).access(Manage, WholeHost),
    ]
}

/// The most hosts of one request for replicas.
const MAX_HOSTS: usize = 64;

/// The query parameter of `GET /data/{collection}`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct DigestQuery {
    #[serde(default)]
    digest: bool,
}

/// The body of `POST /data/{collection}/replicas`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ReplicateRequest {
    hosts: Vec<Text>,
}

#[derive(Serialize)]
struct CollectionListResponse {
    host: Text,
    collections: Vec<CollectionStatus>,
}

#[derive(Serialize)]
struct DigestResponse {
    #[serde(flatten)]
    status: CollectionStatus,
    digest: Option<String>,
}

async fn list(State(app): State<App>) -> Result<Response, Problem> {
    let data = &app.0.host.data;
    // A collection that is dropped in between has no status.
    let statuses = |data: &DataService| {
        Ok(data.collections().iter().filter_map(|known| data.status(&known.name).ok()).collect())
    };
    let collections = scan(data, statuses).await?;
    json_response(StatusCode::OK, &CollectionListResponse { host: data.host(), collections })
}

async fn get(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<DigestQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let data = &app.0.host.data;
    let params = parse_query(params)?;
    // A client that edits the definition must not write back outdated rules.
    data.latest(&name).await?;
    let status = status(data, &name).await?;
    if !params.digest {
        let etag = [(header::ETAG, entity_tag(&hash_of(&status.collection.spec)?))];
        return Ok((etag, json_response(StatusCode::OK, &status)?).into_response());
    }
    // Hashing holds up the replica.
    caller.require(Manage)?;
    // Asking for the store would create a replica.
    let digest = match status.size {
        Some(_) => Some(digest(data, &name).await?),
        None => None,
    };
    json_response(StatusCode::OK, &DigestResponse { status, digest })
}

fn hash_of(spec: &CollectionSpec) -> Result<ArtifactHash> {
    Ok(ArtifactHash::of(to_value(spec)?.to_json()?.as_bytes()))
}

async fn digest(data: &DataService, name: &str) -> Result<String> {
    let store = data.store(name).await?;
    scan(data, move |_| Ok(store.replica().digest().to_string())).await
}

async fn status(data: &DataService, name: &str) -> Result<CollectionStatus> {
    let name = name.to_owned();
    scan(data, move |data| data.status(&name)).await
}

/// Runs `work` off the executor, because its time grows with the entries or the pending changes.
async fn scan<T: Send + 'static>(
    data: &DataService,
    work: impl FnOnce(&DataService) -> Result<T> + Send + 'static,
) -> Result<T> {
    let data = data.clone();
    task::blocking(move || work(&data)).await
}

async fn define(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    headers: HeaderMap,
    content: RequestBody,
) -> Result<Response, Problem> {
    let spec: CollectionSpec = content.json()?;
    // serde reads a list as the fields in order, so `"place": []` would lift all restrictions.
    if content.json::<Map>()?.get("place").is_some_and(|place| place.as_map().is_none()) {
        return Err(Error::invalid("http.json", "the rules must be a JSON object").at("place").into());
    }
    let data = &app.0.host.data;
    let check = |current: Option<&CollectionSpec>| {
        check_preconditions(&headers, current.map(hash_of).transpose()?.as_ref()).map_err(|_| {
            let message = format!("the definition of `{name}` has changed since it was read");
            Error::new(ErrorKind::Conflict, "data.precondition", message)
                .with_retry(Retry::Never)
                .with_hint("read it again, and repeat the change")
        })
    };
    data.define_if(&name, spec, check).await.map_err(|error| match error.code() {
        "data.precondition" => Problem::from(&error).with_status(StatusCode::PRECONDITION_FAILED),
        _ => Problem::from(&error),
    })?;
    json_response(StatusCode::OK, &status(data, &name).await?)
}

async fn remove(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<StatusCode, Problem> {
    app.0.host.data.remove(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn sync(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<TransferQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let timeout = parse_query(params)?.timeout()?;
    let outcome = app.0.host.data.sync(&name, timeout).await?;
    let peers = by_host(
        outcome.peers,
        |round| json!({ "received": round.received, "changed": round.changed, "conflicts": round.conflicts }),
    );
    json_response(StatusCode::OK, &json!({ "peers": peers }))
}

async fn replicate(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<TransferQuery>, QueryRejection>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let timeout = parse_query(params)?.timeout()?;
    let ReplicateRequest { hosts } = content.json()?;
    if !(1..=MAX_HOSTS).contains(&hosts.len()) {
        let message = format!("the request must name 1 to {MAX_HOSTS} hosts, not {}", hosts.len());
        return Err(Error::invalid("http.json", message).at("hosts").into());
    }
    let results = app.0.host.data.replicate(&name, &hosts, timeout).await?;
    json_response(StatusCode::OK, &json!({ "hosts": by_host(results, |()| json!({})) }))
}

/// Returns an object with the result of each host: what `describe` makes of it, or its `error`.
fn by_host<T>(
    results: impl IntoIterator<Item = (Text, Result<T>)>,
    describe: impl Fn(T) -> Json,
) -> JsonMap<String, Json> {
    let failure = |error: Error| json!({ "error": Problem::from(error).into_json() });
    results
        .into_iter()
        .map(|(host, result)| (host.to_string(), result.map_or_else(failure, &describe)))
        .collect()
}
