//! Handlers for the definitions and the replicas of collections.

use std::collections::BTreeMap;

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
};
use kailash_core::{Error, ErrorKind, Map, Result, Retry, Text, artifact::ArtifactHash, to_value};
use kailash_edge::data::{CollectionSpec, CollectionStatus, DataService};
use kailash_host_base::keys::Scope::{Execute, Manage, Read};
use kailash_runtime::task;
use schemars::{JsonSchema, Schema};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{collection_in_path, query::TransferQuery};
use crate::{
    access::Visibility::WholeHost,
    artifacts::headers::{check_preconditions, entity_tag},
    audit::Audit,
    body::RequestBody,
    caller::Caller,
    openapi::{nested_problem, reference},
    path::{PathParams, parse_query},
    problem::Problem,
    route::Route,
    run_response::json_response,
    state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/data", list).access(Read, WholeHost).describe(|api| {
            api.named("listCollections", "List the collections that this host knows")
                .returns::<CollectionListResponse>(200, "The collections, ordered by name.")
        }),
        Route::get("/data/{collection}", get).access(Read, WholeHost).describe(|api| {
            api.named("getCollection", "Get the definition of a collection and the state of its replicas")
                .with(collection_in_path)
                .query::<DigestQuery>()
                .returns::<CollectionResponse>(200, "The collection as this host sees it.")
        }),
        Route::put("/data/{collection}", define).access(Manage, WholeHost).describe(|api| {
            api.named("defineCollection", "Create a collection, or replace its definition")
                .description(DEFINE_DESCRIPTION)
                .with(collection_in_path)
                .body::<CollectionSpec>()
                .example(&json!({ "merge": "counter", "replication_factor": 2 }))
                .returns::<CollectionResponse>(200, "The collection has this definition.")
                .error(404, "The collection was dropped at the same time.")
                .error(409, "The collection exists with another type.")
                .error(412, "`If-Match` or `If-None-Match` does not hold.")
        }),
        Route::delete("/data/{collection}", remove).access(Manage, WholeHost).describe(|api| {
            api.named("dropCollection", "Delete a collection with its entries on all hosts")
                .with(collection_in_path)
                .returns_empty(204, "It is deleted. A host that is offline follows when it is back.")
        }),
        Route::post("/data/{collection}/sync", sync)
            .access(Execute, WholeHost)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("syncCollection", "Exchange all changes with every other replica now")
                    .description("The host becomes a replica. Replicas also exchange changes on their own.")
                    .with(collection_in_path)
                    .query::<TransferQuery>()
                    .returns::<SyncResponse>(200, "The result for each other replica, which may be an error.")
                    .error(409, "The collection of this host cannot join the cluster's.")
            }),
        Route::post("/data/{collection}/replicas", replicate).access(Manage, WholeHost).describe(|api| {
            api.named("replicateCollection", "Add replicas, and wait until they have the entries")
                .with(collection_in_path)
                .query::<TransferQuery>()
                .body::<ReplicateRequest>()
                .example(&json!({ "hosts": ["edge-2"] }))
                .returns::<ReplicateResponse>(200, "The result for each host, which may be an error.")
        }),
    ]
}

const DEFINE_DESCRIPTION: &str = "\
A field that is left out gets its default. Replacing a definition needs a majority of the cluster. To lose no \
concurrent change, send the `ETag` of `GET` in `If-Match`, or `If-None-Match: *` for a new collection.";

/// The most hosts of one request for replicas.
const MAX_HOSTS: usize = 64;

/// The query parameter of `GET /data/{collection}`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DigestQuery {
    /// Whether to add `digest`. It needs the scope `manage`, because the replica waits while it is computed.
    #[serde(default)]
    digest: bool,
}

/// The body of `POST /data/{collection}/replicas`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "WantedReplicas")]
struct ReplicateRequest {
    #[schemars(length(min = 1, max = MAX_HOSTS))]
    hosts: Vec<Text>,
}

/// The collections that a host knows.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "Collections")]
struct CollectionListResponse {
    /// The id of the host.
    host: Text,
    #[schemars(with = "Vec<CollectionResponse>")]
    collections: Vec<CollectionStatus>,
}

/// A collection as one host sees it.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "Collection", transform = refer_to_name)]
struct CollectionResponse {
    #[serde(flatten)]
    status: CollectionStatus,
    /// On request: a hash of this host's replica, or null if it has none. Replicas with equal digests have converged.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("type" = ["null", "string"]))]
    digest: Option<Option<String>>,
}

fn refer_to_name(schema: &mut Schema) {
    schema.ensure_object()["properties"]["name"] = reference("CollectionName");
}

/// The result of a sync.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "DataSync")]
struct SyncResponse {
    /// The other replicas.
    peers: BTreeMap<Text, PeerSyncResult>,
}

#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
enum PeerSyncResult {
    /// Each of the two hosts has the changes of the other.
    Completed {
        /// The number of changes that this host fetched.
        received: usize,
        /// How many of them were new.
        changed: usize,
        /// The number of conflicts that they brought.
        conflicts: usize,
    },
    /// The exchange failed.
    Failed {
        #[schemars(schema_with = "nested_problem")]
        error: Json,
    },
}

/// The result of a request for replicas.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "AddedReplicas")]
struct ReplicateResponse {
    /// The hosts of the request.
    hosts: BTreeMap<Text, ReplicaResult>,
}

/// A host without an `error` has all entries of this host.
#[derive(Serialize, JsonSchema)]
struct ReplicaResult {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "nested_problem")]
    error: Option<Json>,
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
    json_response(StatusCode::OK, &CollectionResponse { status, digest: Some(digest) })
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
    let peers = outcome.peers.into_iter().map(|(host, round)| {
        let result = match round {
            Ok(round) => PeerSyncResult::Completed {
                received: round.received,
                changed: round.changed,
                conflicts: round.conflicts,
            },
            Err(error) => PeerSyncResult::Failed { error: Problem::from(error).into_json() },
        };
        (host, result)
    });
    json_response(StatusCode::OK, &SyncResponse { peers: peers.collect() })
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
    let hosts = results.into_iter().map(|(host, result)| {
        (host, ReplicaResult { error: result.err().map(|error| Problem::from(error).into_json()) })
    });
    json_response(StatusCode::OK, &ReplicateResponse { hosts: hosts.collect() })
}
