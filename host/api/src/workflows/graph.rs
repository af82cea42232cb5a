//! Handler that renders a registered workflow as an SVG diagram.

use std::{sync::Arc, time::Duration};

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::{HeaderValue, header},
    response::{IntoResponse, Response},
};
use kailash_core::{Error, ErrorKind, Retry, workflow::Document};
use kailash_graph::Picture;
use kailash_host_base::keys::Scope::Read;
use kailash_runtime::task;
use serde_json::json;

use super::{VersionQuery, find_version, selects_version};
use crate::{
    access::Visibility::ByWorkflow,
    path::{PathParams, parse_query},
    problem::Problem,
    route::Route,
    state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("/workflows/{name}/graph", render_svg).access(Read, ByWorkflow).describe(|api| {
        api.named("getGraph", "Render a workflow as an SVG diagram")
            .description("Up to 500 nodes and 2000 connections.")
            .with(selects_version)
            .returns_as(200, "The diagram.", "image/svg+xml", json!({ "type": "string" }))
    })]
}

/// Limits on the size of a diagram. Rendering time grows faster than linearly in both.
const MAX_NODES: usize = 500;
const MAX_CONNECTIONS: usize = 2000;

/// How long a request waits for a render permit.
const RENDER_WAIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns an SVG diagram. Names are escaped, and the security policy forbids scripts
/// and external resources wherever it is opened.
async fn render_svg(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<VersionQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let workflow = find_version(&app, &name, parse_query(params)?)?.workflow;
    let svg = render(&app, workflow.document(), Picture::svg).await?;
    let policy = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'; sandbox";
    let headers = [
        (header::CONTENT_TYPE, HeaderValue::from_static("image/svg+xml")),
        (header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(policy)),
        (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    ];
    Ok((headers, svg).into_response())
}

/// Applies `draw` to the picture of `document`, one request at a time.
pub(super) async fn render<T: Send + 'static>(
    app: &App,
    document: &Document,
    draw: impl FnOnce(&Picture) -> T + Send + 'static,
) -> Result<T, Problem> {
    if document.nodes.len() > MAX_NODES || document.connections.len() > MAX_CONNECTIONS {
        let message = format!("diagrams are limited to {MAX_NODES} nodes and {MAX_CONNECTIONS} connections");
        let error = Error::new(ErrorKind::Limit, "graph.limit", message).with_retry(Retry::Never);
        return Err(error.with_fixed_limit("use `kailash graph` for larger workflows").into());
    }
    let permit =
        tokio::time::timeout(RENDER_WAIT_TIMEOUT, Arc::clone(&app.0.render_limiter.0).acquire_owned()).await;
    let permit = permit.map_err(|_| busy())?;
    let (picture, _) = Picture::of(document, app.0.host.workflows.registry());
    let drawn = task::spawn_blocking(move || {
        let drawn = draw(&picture);
        // The permit is held until rendering ends, even if the client disconnects.
        drop(permit);
        drawn
    });
    Ok(drawn.await.map_err(|error| Error::internal(format!("cannot render the diagram: {error}")))?)
}

fn busy() -> Error {
    Error::new(ErrorKind::Limit, "graph.busy", "the host is busy rendering other diagrams")
        .with_retry(Retry::After(Duration::from_secs(2)))
        .with_fixed_limit("try again in a moment")
}
