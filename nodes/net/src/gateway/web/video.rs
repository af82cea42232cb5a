//! `GET /streams/{name}/video`: a sequence of images in one multipart response (MJPEG).
//!
//! ```text
//! --picture  Content-Type, Content-Length  ....  --picture  Content-Type, Content-Length  ....  --picture
//! ```
//! Each viewer receives the newest image whenever it is ready for one. A part ends with the boundary of the next part,
//! because browsers wait for that boundary before they show the image.

use std::{convert::Infallible, time::Duration};

use axum::{
    body::{Body, Bytes},
    extract::{Path, State},
    http::header::CONTENT_TYPE,
    response::{IntoResponse, Response},
};
use futures_util::{Stream, StreamExt, stream};
use kailash_core::Result;
use kailash_nodes_kit::frames::Frames;
use tokio::{sync::watch::Receiver, time::sleep};

use super::{
    channel::StreamSnapshot,
    image::EncodedImage,
    problem::HttpProblem,
    routes::{ViewerPermit, WebState},
};

/// The interval at which an unchanged image is sent again, to detect viewers that have disconnected.
const RESEND_INTERVAL: Duration = Duration::from_secs(15);

/// The subscription of a client to the frames of one stream.
struct FrameWatcher {
    latest: Receiver<StreamSnapshot>,
    frames: Frames,
    viewer: ViewerPermit,
}

/// `GET /streams/{name}/video`
pub(super) async fn video(
    State(state): State<WebState>,
    Path(name): Path<String>,
) -> Result<Response, HttpProblem> {
    let latest = state.channels.get(&name)?.watch_frames();
    let watcher = FrameWatcher { latest, viewer: state.acquire_viewer()?, frames: state.frames };
    let parts = stream::unfold(watcher, FrameWatcher::next).map(|EncodedImage { media_type, bytes }| {
        (format!("Content-Type: {media_type}\r\nContent-Length: {}\r\n", bytes.len()), bytes)
    });
    Ok(multipart_response("picture", parts))
}

impl FrameWatcher {
    async fn next(mut self) -> Option<(EncodedImage, Self)> {
        loop {
            tokio::select! {
                // Deliver the last image before the shutdown.
                biased;
                changed = self.latest.changed() => changed.ok()?,
                () = self.viewer.shutdown.cancelled() => return None,
                () = sleep(RESEND_INTERVAL) => {}
            }
            let frame = self.latest.borrow_and_update().frame.clone();
            let Some((frame, _)) = frame else { continue };
            match EncodedImage::of(frame, &self.frames).await {
                Ok(image) => return Some((image, self)),
                Err(error) => {
                    tracing::warn!(target: "kailash_nodes::gateway::web", %error, "cannot encode a frame");
                    return None;
                }
            }
        }
    }
}

/// Returns a response of `parts`, each given as its header lines and its content.
pub(super) fn multipart_response(
    boundary: &str,
    parts: impl Stream<Item = (String, Bytes)> + Send + 'static,
) -> Response {
    let media_type = format!("multipart/x-mixed-replace; boundary={boundary}");
    let delimiter = Bytes::from(format!("\r\n--{boundary}\r\n"));
    let first = stream::iter([delimiter.slice("\r\n".len()..)]);
    let parts = parts.flat_map(move |(head, content)| {
        stream::iter([Bytes::from(head + "\r\n"), content, delimiter.clone()])
    });
    ([(CONTENT_TYPE, media_type)], Body::from_stream(first.chain(parts).map(Ok::<_, Infallible>)))
        .into_response()
}
