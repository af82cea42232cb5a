//! The routes of the `web` interface and their shared state.

use std::sync::Arc;

use axum::{
    Json, Router,
    extract::{Path, State},
    http::header::CONTENT_TYPE,
    middleware::from_fn_with_state,
    response::{IntoResponse, Response},
    routing::get,
};
use kailash_core::{Error, ErrorKind, Result};
use kailash_nodes_kit::frames::Frames;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use super::{
    channels::StreamChannels,
    edgeflow, events,
    guard::{self, RequestGuard},
    image::EncodedImage,
    json::JsonView,
    page,
    problem::HttpProblem,
    video,
};

/// The maximum number of concurrent viewers of event and video streams.
const MAX_VIEWERS: usize = 64;

/// The state that all handlers share.
#[derive(Clone)]
pub(super) struct WebState {
    pub(super) channels: StreamChannels,
    pub(super) frames: Frames,
    viewers: Arc<Semaphore>,
    shutdown: CancellationToken,
}

/// One of the viewer slots, held for as long as a client follows a stream.
#[derive(Clone)]
pub(super) struct ViewerPermit {
    #[expect(dead_code, reason = "held for its `Drop`")]
    permit: Arc<OwnedSemaphorePermit>,
    /// Cancelled when the gateway ends.
    pub(super) shutdown: CancellationToken,
}

impl WebState {
    /// Creates the state for serving `channels` until `shutdown` is cancelled.
    pub(super) fn new(channels: StreamChannels, frames: Frames, shutdown: CancellationToken) -> Self {
        Self { channels, frames, viewers: Arc::new(Semaphore::new(MAX_VIEWERS)), shutdown }
    }

    /// Acquires a viewer slot, or fails if none is free.
    pub(super) fn acquire_viewer(&self) -> Result<ViewerPermit> {
        let permit = Arc::clone(&self.viewers).try_acquire_owned().map_err(|_| {
            let message = format!("the limit of {MAX_VIEWERS} viewers is reached");
            Error::new(ErrorKind::Unavailable, "gateway.viewers", message)
                .with_fixed_limit("close the page elsewhere")
        })?;
        Ok(ViewerPermit { permit: Arc::new(permit), shutdown: self.shutdown.clone() })
    }
}

/// Builds the router. Every request must pass `request_guard`.
pub(super) fn routes(state: WebState, request_guard: RequestGuard) -> Router {
    Router::new()
        .route("/", get(page::page))
        .route("/events", get(events::all_events))
        .route("/streams", get(list_streams))
        .route("/streams/{name}", get(newest_item))
        .route("/streams/{name}/events", get(events::stream_events))
        .route("/streams/{name}/video", get(video::video))
        .merge(edgeflow::routes())
        .layer(from_fn_with_state(request_guard, guard::check))
        .with_state(state)
}

/// `GET /streams`: the status of each stream.
async fn list_streams(State(state): State<WebState>) -> Response {
    let channels = state.channels.all();
    let statuses: Vec<_> = channels.iter().map(|channel| channel.status()).collect();
    Json(statuses).into_response()
}

/// `GET /streams/{name}`: the newest item, as an image if it is one, otherwise as JSON.
async fn newest_item(
    State(state): State<WebState>,
    Path(name): Path<String>,
) -> Result<Response, HttpProblem> {
    let channel = state.channels.get(&name)?;
    let (value, frame) = {
        let latest = channel.latest();
        let newest = latest.newest.as_ref();
        let newest = newest.ok_or_else(|| Error::missing("gateway.empty", "the stream has no item yet"))?;
        (newest.value.clone(), latest.frame.clone().filter(|_| newest.is_image))
    };
    // An array that this program cannot encode is described like any other.
    if let Some((frame, _)) = frame
        && let Ok(image) = EncodedImage::of(frame, &state.frames).await
    {
        return Ok(([(CONTENT_TYPE, image.media_type)], image.bytes).into_response());
    }
    Ok(Json(JsonView(&value)).into_response())
}
