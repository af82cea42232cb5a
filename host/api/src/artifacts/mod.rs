//! Handlers that list, download, upload and delete artifacts.
//!
//! A transfer has no limit on its duration, and counts as a stream of its client. It ends if it stalls for
//! `http.body_timeout_s`, if its key is revoked, or if the host stops. The client can then resume it.

mod download;
pub(crate) mod headers;
mod upload;

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::{HeaderMap, StatusCode},
    response::Response,
};
use kailash_core::{
    Result,
    artifact::{ArtifactHash, ArtifactInfo, ArtifactSignature, PartInfo},
};
use kailash_host_base::keys::Scope::{Manage, Read};
use kailash_runtime::task;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

pub use self::headers::{ContentRange, read_signature, signature_headers};
use crate::{
    access::Visibility::WholeHost,
    openapi::Operation,
    path::{PathParams, page_limit, parse_query},
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
};

pub(crate) const TOPIC: Topic = Topic {
    name: "artifacts",
    description: "Files by the hash of their content, with resumable transfers.",
    routes: &[routes, download::routes, upload::routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/artifacts", list).access(Read, WholeHost).describe(|api| {
            api.named("listArtifacts", "List the artifacts by hash, and the unfinished uploads")
                .query::<ListArtifactsQuery>()
                .returns::<ArtifactPage>(200, "A page of artifacts.")
        }),
        Route::delete("/artifacts/{hash}", delete).access(Manage, WholeHost).describe(|api| {
            api.named("deleteArtifact", "Delete an artifact, or its unfinished upload")
                .with(hash_in_path)
                .returns_empty(204, "It is deleted.")
                .error(404, "There is no such artifact or upload.")
                .error(409, "The upload is running, or a function has the artifact as its code.")
        }),
    ]
}

const OCTET_STREAM: &str = "application/octet-stream";

const SIGNATURE_DESCRIPTION: &str = "\
The signature of `kailash artifact 1`, a zero byte, the 32 bytes of the hash, and the length as 8 bytes in network \
order.";

fn hash_in_path(api: Operation) -> Operation {
    api.path::<ArtifactHash>("hash", "The hash of the artifact.")
        .error(412, "`If-Match` or `If-None-Match` does not hold.")
}

/// Returns the schemas of the headers `Kailash-Signer` and `Kailash-Signature`.
fn signature_schemas(api: &mut Operation) -> [Json; 2] {
    let mut schema = api.request_schema::<ArtifactSignature>();
    ["key", "signature"].map(|name| schema["properties"][name].take())
}

/// A page of artifacts.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Artifacts")]
pub struct ArtifactPage {
    /// Ordered by hash.
    pub artifacts: Vec<ArtifactInfo>,
    /// The value of `after` for the next page, if there may be one.
    pub next: Option<ArtifactHash>,
    /// All unfinished uploads, on every page.
    pub uploads: Vec<PartInfo>,
}

const DEFAULT_PAGE_SIZE: usize = 100;
const MAX_PAGE_SIZE: usize = 10_000;

/// The query parameters of `GET /artifacts`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListArtifactsQuery {
    /// `next` of the previous page.
    after: Option<ArtifactHash>,
    /// The maximum number of artifacts.
    #[schemars(range(min = 1, max = MAX_PAGE_SIZE), extend("default" = DEFAULT_PAGE_SIZE))]
    limit: Option<usize>,
}

async fn list(
    State(app): State<App>,
    params: Result<Query<ListArtifactsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let ListArtifactsQuery { after, limit } = parse_query(params)?;
    let limit = page_limit(limit, DEFAULT_PAGE_SIZE, MAX_PAGE_SIZE)?;
    let store = app.0.host.artifacts.store()?;
    let (artifacts, uploads) =
        task::blocking(move || Ok((store.list_page(after, limit)?, store.parts()?))).await?;
    let next = artifacts.last().filter(|_| artifacts.len() == limit).map(|last| last.hash);
    json_response(StatusCode::OK, &ArtifactPage { artifacts, next, uploads })
}

async fn delete(
    State(app): State<App>,
    PathParams(hash): PathParams<String>,
    request: HeaderMap,
) -> Result<StatusCode, Problem> {
    let hash: ArtifactHash = hash.parse()?;
    let artifacts = app.0.host.artifacts.clone();
    if find(&app, hash).await?.is_some() {
        headers::check_preconditions(&request, Some(&hash))?;
    }
    app.0.host.functions.check_unused(&hash).await?;
    task::blocking(move || artifacts.remove(&hash)).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn find(app: &App, hash: ArtifactHash) -> Result<Option<ArtifactInfo>> {
    let store = app.0.host.artifacts.store()?;
    task::blocking(move || store.info(&hash)).await
}
