//! `GET /video/{topic}`: Motion JPEG for people, with a picture that says "no signal" while the topic is silent.
//!
//! `/streams/{name}/video` has no such picture, because another flow would take it for a frame.

use std::time::Duration;

use axum::{
    body::Bytes,
    extract::{Path, State},
    response::Response,
};
use futures_util::{StreamExt, stream};
use kailash_core::Value;
use kailash_nodes_kit::rate_meter::SILENT_AFTER;
use tokio::time::{Instant, timeout_at};

use super::super::{
    image::EncodedImage,
    problem::HttpProblem,
    routes::{ViewerPermit, WebState},
    video::multipart_response,
};
use crate::gateway::tcp::frame::DEFAULT_TOPIC;

const NO_SIGNAL: EncodedImage =
    EncodedImage { media_type: "image/jpeg", bytes: Bytes::from_static(include_bytes!("no_signal.jpg")) };

const NO_SIGNAL_INTERVAL: Duration = Duration::from_millis(500);

/// The subscription of a client to a topic, which need not exist yet.
struct TopicViewer {
    state: WebState,
    /// `None` for the topic `default`, or else the first stream.
    topic: Option<String>,
    /// The arrival of the last frame that it was sent.
    sent: Option<Instant>,
    /// When it gets [`NO_SIGNAL`] unless a frame arrives.
    silent_at: Instant,
    permit: ViewerPermit,
}

/// `GET /video`
pub(super) async fn of_default_topic(State(state): State<WebState>) -> Result<Response, HttpProblem> {
    video(state, None)
}

/// `GET /video/{topic}`
pub(super) async fn of_topic(
    State(state): State<WebState>,
    Path(topic): Path<String>,
) -> Result<Response, HttpProblem> {
    video(state, Some(topic))
}

fn video(state: WebState, topic: Option<String>) -> Result<Response, HttpProblem> {
    let permit = state.acquire_viewer()?;
    let viewer = TopicViewer { state, topic, sent: None, silent_at: Instant::now(), permit };
    // Clients of EdgeFlow may look for this exact head, which has no length.
    let parts = stream::unfold(viewer, TopicViewer::next)
        .map(|EncodedImage { media_type, bytes }| (format!("Content-Type: {media_type}\r\n"), bytes));
    Ok(multipart_response("frameboundary", parts))
}

impl TopicViewer {
    async fn next(mut self) -> Option<(EncodedImage, Self)> {
        let shutdown = self.permit.shutdown.clone();
        let arrival = shutdown.run_until_cancelled(timeout_at(self.silent_at, self.next_frame())).await?;
        let Ok(Some((frame, arrived_at))) = arrival else {
            self.silent_at = Instant::now() + NO_SIGNAL_INTERVAL;
            return Some((NO_SIGNAL, self));
        };
        self.sent = Some(arrived_at);
        self.silent_at = arrived_at + SILENT_AFTER;
        // A program without a codec can still pass a PNG file on.
        let image = EncodedImage::jpeg_of(frame.clone(), &self.state.frames).await;
        let image = image.ok().or_else(|| EncodedImage::of_file(&frame));
        Some((image.unwrap_or(NO_SIGNAL), self))
    }

    /// Waits for a frame that is recent, and that the client has not seen.
    async fn next_frame(&self) -> Option<(Value, Instant)> {
        let channels = &self.state.channels;
        let name = self.topic.as_deref().unwrap_or(DEFAULT_TOPIC);
        let mut candidates = std::pin::pin!(channels.added_after(0));
        let channel = match channels.find(name) {
            Some(channel) => channel,
            None => loop {
                let channel = candidates.next().await?;
                if self.topic.is_none() || channel.name == name {
                    break channel;
                }
            },
        };
        let mut latest = channel.watch_frames();
        let is_new = |(_, at): &(Value, Instant)| Some(*at) > self.sent && at.elapsed() < SILENT_AFTER;
        let latest = latest.wait_for(|latest| latest.frame.as_ref().is_some_and(is_new)).await.ok()?;
        latest.frame.clone()
    }
}
