//! `MJPEGCamera`: receives frames over HTTP from a camera or another gateway.
//!
//! ```text
//! camera ──chunks──> MultipartParser ──JPEG files──> emit
//!    └ disconnects, or sends no frame in time: a retryable error, so that the flow reconnects
//! ```

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Kind, Result, Value,
    node::{
        Backpressure, Body, BuildContext, Context, Effect, Emit, Inputs, Item, NodeType, Progress, Setup,
        Source, Spec,
    },
    ports,
};
use kailash_nodes_kit::{
    pull::within_pull,
    seconds::{check_seconds, seconds},
};
use kailash_nodes_net::http::{
    HttpClient,
    digest::{self, PasswordUse},
    error,
    parts::parse_url,
};
use reqwest::{Response, Url, header::CONTENT_TYPE};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::{Instant, timeout};

use super::{multipart::MultipartParser, picture::is_jpeg};

/// Emits the frames of a camera.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MjpegCamera {
    /// Time without a frame after which the camera counts as unreachable, in seconds.
    #[serde(alias = "timeout")]
    timeout_s: f64,
}

impl Default for MjpegCamera {
    fn default() -> Self {
        Self { timeout_s: 10.0 }
    }
}

ports! {
    inputs In {
        URL as Url: required(Kind::Text, "The http or https URL of the `multipart/x-mixed-replace` stream."),
    }
    outputs Out {
        FRAMES: new(
            Kind::List,
            "JPEG files as bytes. The metadata `frame` numbers them from 0 on each connection.",
        ).streaming(),
    }
}

impl NodeType for MjpegCamera {
    fn spec() -> Spec {
        Spec::new("MJPEGCamera", "vision", "Emits the frames of a camera that streams Motion JPEG over HTTP.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Idempotent)
            .with_peer()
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
        let idle_timeout = seconds(self.timeout_s)?;
        Ok(Body::source(move |mut inputs: Inputs, _: &Context| {
            let camera = CameraClient {
                client: client.clone(),
                url: parse_url(&inputs.text(In::URL)?)?,
                idle_timeout,
            };
            Ok(Box::new(CameraSource { camera, connection: None }) as Box<dyn Source>)
        }))
    }
}

struct CameraClient {
    client: HttpClient,
    url: Url,
    /// The maximum time without a frame.
    idle_timeout: Duration,
}

struct CameraConnection {
    response: Response,
    parts: MultipartParser,
    /// The number of frames received.
    frames: u64,
    /// The time of the last frame.
    last_frame_at: Instant,
}

struct CameraSource {
    camera: CameraClient,
    connection: Option<CameraConnection>,
}

impl CameraClient {
    async fn connect(&self, cx: &Context) -> Result<CameraConnection> {
        let request = self.client.get(cx).await?.request(reqwest::Method::GET, &self.url)?;
        let result = timeout(self.idle_timeout, digest::send(request, PasswordUse::BasicFirst)).await;
        let result = result.map_err(|_| error::timeout(&self.url, Some(self.idle_timeout), true))?;
        let response = result.map_err(|error| error::from_reqwest(error, &self.url, true))?;
        if !response.status().is_success() {
            return Err(error::status(response.status(), response.headers(), &self.url, None, true, false));
        }
        let media = response.headers().get(CONTENT_TYPE).and_then(|media| media.to_str().ok());
        let parts = media.and_then(MultipartParser::from_content_type).ok_or_else(|| {
            let message =
                format!("expected a Motion JPEG stream, got {}", media.unwrap_or("no content type"));
            self.failure(ErrorKind::Invalid, "camera.media", &message)
                .with_hint("use the URL of the camera's video stream, not of its web page")
        })?;
        Ok(CameraConnection { response, parts, frames: 0, last_frame_at: Instant::now() })
    }

    fn failure(&self, kind: ErrorKind, code: &'static str, message: &str) -> Error {
        Error::new(kind, code, message).at(error::redacted_url(&self.url))
    }
}

impl CameraConnection {
    /// Returns the frames that `chunk` completes.
    fn pictures(&mut self, chunk: &[u8]) -> Result<Vec<Item>> {
        self.parts.push(chunk);
        let mut pictures = Vec::new();
        while let Some(part) = self.parts.next_part()? {
            // Some cameras send empty parts or text between frames.
            if is_jpeg(&part) {
                pictures.push(Item::from(part).with_meta("frame", self.frames));
                self.frames += 1;
            }
        }
        Ok(pictures)
    }
}

#[async_trait]
impl Source for CameraSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let camera = &self.camera;
        let Some(connection) = &mut self.connection else {
            self.connection = Some(camera.connect(cx).await?);
            return Ok(Progress::More);
        };
        let remaining = camera.idle_timeout.saturating_sub(connection.last_frame_at.elapsed());
        let chunk = match within_pull(out, timeout(remaining, connection.response.chunk())).await {
            Some(Ok(chunk)) => chunk.map_err(|error| error::from_reqwest(error, &camera.url, true))?,
            None => return Ok(Progress::More),
            Some(Err(_)) => {
                let message = format!("no frame received for {:?}", camera.idle_timeout);
                return Err(camera.failure(ErrorKind::Timeout, "camera.silent", &message));
            }
        };
        let Some(chunk) = chunk else {
            return Err(camera.failure(
                ErrorKind::Unavailable,
                "camera.closed",
                "the camera closed the connection",
            ));
        };
        let pictures =
            connection.pictures(&chunk).map_err(|error| error.at(error::redacted_url(&camera.url)))?;
        if !pictures.is_empty() {
            out.emit(Out::FRAMES, pictures).await?;
            connection.last_frame_at = Instant::now();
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

    const RESPONSE: &[u8] =
        b"HTTP/1.1 200 OK\r\nContent-Type: multipart/x-mixed-replace; boundary=frame\r\n\r\n\
        --frame\r\nContent-Length: 4\r\n\r\n\xff\xd8\xff\xd9\r\n--frame\r\nContent-Length: 0\r\n\r\n\r\n\
        --frame\r\nContent-Length: 4\r\n\r\n\xff\xd8\xff\xda\r\n";

    /// Returns a source for a mock camera that sends two frames and then disconnects or stays idle.
    async fn mock_camera(stays_open: bool) -> CameraSource {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = parse_url(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 4096];
            assert!(stream.read(&mut request).await.unwrap() > 0);
            stream.write_all(RESPONSE).await.unwrap();
            while stays_open && stream.read(&mut request).await.is_ok_and(|count| count > 0) {}
        });
        let camera =
            CameraClient { client: HttpClient::default(), url, idle_timeout: Duration::from_millis(600) };
        CameraSource { camera, connection: None }
    }

    #[tokio::test]
    async fn camera_emits_frames_then_a_retryable_error() {
        for (stays_open, code) in [(true, "camera.silent"), (false, "camera.closed")] {
            let mut source = mock_camera(stays_open).await;
            let pictures = pull(&mut source, 2).await.unwrap();
            let expected = [&b"\xff\xd8\xff\xd9"[..], b"\xff\xd8\xff\xda"];
            assert!(pictures.iter().filter_map(|item| item.value.as_bytes()).eq(expected));
            let error = pull(&mut source, 1).await.unwrap_err();
            assert_eq!((error.code(), error.retry()), (code, Retry::After(Duration::ZERO)));
        }
    }
}
