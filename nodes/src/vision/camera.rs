//! `MJPEGCamera`: the pictures of a camera, or of another gateway, as they come over HTTP.
//!
//! ```text
//! camera ──pieces──> Parts ──JPEG files──> emit
//!    └ hangs up, or sends no picture in time: an error that passes, so that a flow connects again
//! ```

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Kind, Result, Value,
    node::{
        Backpressure, Body, BuildContext, Context, Effect, Emit, Input, Inputs, Item, NodeType, Output,
        Progress, Setup, Source, Spec,
    },
};
use reqwest::{Response, Url, header::CONTENT_TYPE};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::{Instant, timeout};

use super::{multipart::Parts, picture::is_jpeg};
use crate::{
    http::{HttpClient, error, parts::parse_url},
    seconds::{check_seconds, seconds},
};

/// Gives the pictures of a camera.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MjpegCamera {
    /// The seconds without a picture after which the camera counts as gone.
    #[serde(alias = "timeout")]
    timeout_s: f64,
}

impl Default for MjpegCamera {
    fn default() -> Self {
        Self { timeout_s: 10.0 }
    }
}

impl NodeType for MjpegCamera {
    fn spec() -> Spec {
        Spec::new("MJPEGCamera", "vision", "Gives the pictures of a camera that sends Motion JPEG over HTTP.")
            .inputs([Input::required(
                "url",
                Kind::Text,
                "The address that answers with `multipart/x-mixed-replace`, http or https.",
            )])
            .outputs([Output::new(
                "frames",
                Kind::List,
                "JPEG files as bytes; of each the number `frame` is known, from 0 on each connection.",
            )
            .streaming()])
            .effect(Effect::Idempotent)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_seconds(setup, "timeout_s", self.timeout_s);
        match setup.config.get("url").and_then(Value::as_str) {
            Some(text) => parse_url(text).map(drop).map_err(|error| error.at("url")),
            None => Ok(()),
        }
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let client = HttpClient::from_services(cx.services);
        let patience = seconds(self.timeout_s)?;
        Ok(Body::source(move |mut inputs: Inputs, _: &Context| {
            let camera = Camera { client: client.clone(), url: parse_url(&inputs.text(0)?)?, patience };
            Ok(Box::new(Watching { camera, connection: None }) as Box<dyn Source>)
        }))
    }
}

/// How long a pull waits for a piece at most.
const PAUSE: Duration = Duration::from_millis(500);

struct Camera {
    client: HttpClient,
    url: Url,
    /// How long it may send no picture.
    patience: Duration,
}

struct Connection {
    response: Response,
    parts: Parts,
    /// How many pictures came.
    frames: u64,
    /// When the last one came.
    seen: Instant,
}

struct Watching {
    camera: Camera,
    connection: Option<Connection>,
}

impl Camera {
    async fn connect(&self, cx: &Context) -> Result<Connection> {
        let request = self.client.get(cx).await?.request(reqwest::Method::GET, &self.url)?;
        let answered = timeout(self.patience, request.send()).await;
        let answered = answered.map_err(|_| error::timeout(&self.url, Some(self.patience), true))?;
        let response = answered.map_err(|error| error::from_reqwest(error, &self.url, true))?;
        if !response.status().is_success() {
            return Err(error::status(response.status(), response.headers(), &self.url, None, true, false));
        }
        let media = response.headers().get(CONTENT_TYPE).and_then(|media| media.to_str().ok());
        let parts = media.and_then(Parts::of).ok_or_else(|| {
            let message = format!("no series of pictures, but {}", media.unwrap_or("something unnamed"));
            self.failure(ErrorKind::Invalid, "camera.media", &message)
                .with_hint("is that the address of the camera's video, not of its page?")
        })?;
        Ok(Connection { response, parts, frames: 0, seen: Instant::now() })
    }

    fn failure(&self, kind: ErrorKind, code: &'static str, message: &str) -> Error {
        Error::new(kind, code, message).at(error::redacted_url(&self.url))
    }
}

impl Connection {
    /// The pictures of which the last byte is in `piece`.
    fn pictures(&mut self, piece: &[u8]) -> Result<Vec<Item>> {
        self.parts.push(piece);
        let mut pictures = Vec::new();
        while let Some(part) = self.parts.next_part()? {
            // Some cameras send empty parts, or texts, between the pictures.
            if is_jpeg(&part) {
                pictures.push(Item::from(part).with_meta("frame", self.frames));
                self.frames += 1;
            }
        }
        Ok(pictures)
    }
}

#[async_trait]
impl Source for Watching {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let camera = &self.camera;
        let Some(connection) = &mut self.connection else {
            self.connection = Some(camera.connect(cx).await?);
            return Ok(Progress::More);
        };
        let left = camera.patience.saturating_sub(connection.seen.elapsed());
        let piece = match timeout(left.min(PAUSE), connection.response.chunk()).await {
            Ok(piece) => piece.map_err(|error| error::from_reqwest(error, &camera.url, true))?,
            Err(_) if left > PAUSE => return Ok(Progress::More),
            Err(_) => {
                let message = format!("no picture came for {:?}", camera.patience);
                return Err(camera.failure(ErrorKind::Timeout, "camera.silent", &message));
            }
        };
        let Some(piece) = piece else {
            return Err(camera.failure(ErrorKind::Unavailable, "camera.closed", "the camera hung up"));
        };
        let pictures =
            connection.pictures(&piece).map_err(|error| error.at(error::redacted_url(&camera.url)))?;
        if !pictures.is_empty() {
            out.emit(0, pictures).await?;
            connection.seen = Instant::now();
        }
        Ok(Progress::More)
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::Retry;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::{super::testing::pull, *};

    const ANSWER: &[u8] =
        b"HTTP/1.1 200 OK\r\nContent-Type: multipart/x-mixed-replace; boundary=frame\r\n\r\n\
        --frame\r\nContent-Length: 4\r\n\r\n\xff\xd8\xff\xd9\r\n--frame\r\nContent-Length: 0\r\n\r\n\r\n\
        --frame\r\nContent-Length: 4\r\n\r\n\xff\xd8\xff\xda\r\n";

    /// Watches a camera that sends two pictures, and then hangs up or only stays.
    async fn watching(stays: bool) -> Watching {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = parse_url(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 4096];
            assert!(stream.read(&mut request).await.unwrap() > 0);
            stream.write_all(ANSWER).await.unwrap();
            while stays && stream.read(&mut request).await.is_ok_and(|count| count > 0) {}
        });
        let camera = Camera { client: HttpClient::default(), url, patience: Duration::from_millis(600) };
        Watching { camera, connection: None }
    }

    #[tokio::test]
    async fn pictures_come_until_the_camera_is_gone_and_then_an_error_that_passes() {
        for (stays, code) in [(true, "camera.silent"), (false, "camera.closed")] {
            let mut source = watching(stays).await;
            let pictures = pull(&mut source, 2).await.unwrap();
            let expected = [&b"\xff\xd8\xff\xd9"[..], b"\xff\xd8\xff\xda"];
            assert!(pictures.iter().filter_map(|item| item.value.as_bytes()).eq(expected));
            let error = pull(&mut source, 1).await.unwrap_err();
            assert_eq!((error.code(), error.retry()), (code, Retry::After(Duration::ZERO)));
        }
    }
}
