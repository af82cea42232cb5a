//! Handlers that list, download, upload and delete artifacts.
//!
//! A transfer has no limit on its duration, and counts as a stream of its client. It ends if it stalls for
//! `http.body_timeout_s`, if its key is revoked, or if the host stops. The client can then resume it.

mod download;
pub(super) mod headers;
mod upload;

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::{HeaderMap, StatusCode},
    response::Response,
};
use kailash_core::{
    Error, Result,
    artifact::{ArtifactHash, ArtifactInfo},
};
use kailash_runtime::task;
use serde::Deserialize;
use serde_json::json;

#[cfg(feature = "cli")]
pub(crate) use self::headers::{ContentRange, read_signature, signature_headers};
use super::{
    access::Visibility::WholeHost,
    path::{PathParams, parse_query},
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
};
use crate::host::keys::Scope::{Manage, Read};

pub(super) const TOPIC: Topic = Topic {
    name: "artifacts",
    description: "Files by the hash of their content, with resumable transfers.",
    routes: &[routes, download::routes, upload::routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/artifacts", list).access(Read, WholeHost),
        Route::delete("/artifacts/{hash}", delete).access(Manage, WholeHost),
    ]
}

/// The default and the maximum number of artifacts in a page.
pub(super) const PAGE_LIMITS: (usize, usize) = (100, 10_000);

/// The query parameters of `GET /artifacts`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ListArtifactsQuery {
    after: Option<ArtifactHash>,
    limit: Option<usize>,
}

async fn list(
    State(app): State<App>,
    params: Result<Query<ListArtifactsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let ListArtifactsQuery { after, limit } = parse_query(params)?;
    let limit = limit.unwrap_or(PAGE_LIMITS.0);
    if limit == 0 || limit > PAGE_LIMITS.1 {
        let message = format!("the page size must be from 1 to {}", PAGE_LIMITS.1);
        return Err(Error::invalid("http.query", message).at("limit").into());
    }
    let store = app.0.host.artifacts.store()?;
    let (artifacts, uploads) =
        task::blocking(move || Ok((store.list_page(after, limit)?, store.parts()?))).await?;
    let next = artifacts.last().filter(|_| artifacts.len() == limit).map(|last| last.hash);
    json_response(StatusCode::OK, &json!({ "artifacts": artifacts, "next": next, "uploads": uploads }))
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
