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
use futures_util::{StreamExt, stream};
use kailash_core::Result;
use tokio::{sync::watch::Receiver, time::sleep};

use super::{
    channel::StreamSnapshot,
    image::EncodedImage,
    problem::HttpProblem,
    routes::{ViewerPermit, WebState},
};

/// The interval at which an unchanged image is sent again, to detect viewers that have disconnected.
const RESEND_INTERVAL: Duration = Duration::from_secs(15);

const MEDIA_TYPE: &str = "multipart/x-mixed-replace; boundary=picture";

/// The subscription of a client to the images of one stream.
struct ImageWatcher {
    latest: Receiver<StreamSnapshot>,
    viewer: ViewerPermit,
}

/// `GET /streams/{name}/video`
pub(super) async fn video(
    State(state): State<WebState>,
    Path(name): Path<String>,
) -> Result<Response, HttpProblem> {
    let watcher =
        ImageWatcher { latest: state.channel(&name)?.watch_images(), viewer: state.acquire_viewer()? };
    let images = stream::unfold(watcher, ImageWatcher::next);
    let first_boundary = stream::iter([Bytes::from_static(b"--picture\r\n")]);
    let parts = first_boundary.chain(images.map(encode_part).flat_map(stream::iter)).map(Ok::<_, Infallible>);
    Ok(([(CONTENT_TYPE, MEDIA_TYPE)], Body::from_stream(parts)).into_response())
}

impl ImageWatcher {
    async fn next(mut self) -> Option<(EncodedImage, Self)> {
        loop {
            tokio::select! {
                // Deliver the last image before the shutdown.
                biased;
                changed = self.latest.changed() => changed.ok()?,
                () = self.viewer.shutdown.cancelled() => return None,
                () = sleep(RESEND_INTERVAL) => {}
            }
            let image = self.latest.borrow_and_update().image.clone();
            if let Some(image) = image {
                return Some((image, self));
            }
        }
    }
}

fn encode_part(EncodedImage { media_type, bytes }: EncodedImage) -> [Bytes; 3] {
    let head = format!("Content-Type: {media_type}\r\nContent-Length: {}\r\n\r\n", bytes.len());
    [head.into(), bytes, Bytes::from_static(b"\r\n--picture\r\n")]
}
