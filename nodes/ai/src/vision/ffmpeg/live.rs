//! The source for RTSP and USB cameras. It reports a failure as a retryable error, so that the flow reconnects.

use std::{
    future::pending,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result,
    node::{Backpressure, BoxFuture, Context, Emit, Item, Outputs, Progress, Source},
};
use kailash_nodes_kit::{policy::NodePolicy, pull::within_pull, secret::SecretRef};
use kailash_nodes_net::http::error::redacted_url;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Url;
use tokio::time::{Instant, timeout};

use super::{
    process::{FfmpegEvent, FfmpegInput, FfmpegProcess, locate},
    relay::{RelayEnd, RtspRelay},
};
use crate::vision::reader::Out;

const RTSP_PORT: u16 = 554;
/// ffmpeg cuts a longer `user:password` off.
const MAX_LOGIN_BYTES: usize = 127;
const ESCAPED_IN_LOGIN: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
/// Probing the stream would hold back its first seven frames, and each further decoder thread delays every frame.
const LOW_DELAY_OPTIONS: &str = "-probesize 32 -fpsprobesize 0 -thread_type slice";
const RTSP_OPTIONS: &str = "option rtsp_transport tcp\noption allowed_media_types video\noption probesize 32\noption fpsprobesize 0\n";

/// Parses the address of a camera. The error does not quote `text`, which may hold a password.
pub(in crate::vision) fn parse_rtsp_url(text: &str) -> Result<Url> {
    // An unescaped `/` or `#` in a password moves the rest of it behind the host, where errors would show it.
    let is_valid = |url: &Url| {
        url.scheme() == "rtsp" && url.has_host() && url.fragment().is_none() && !url.path().contains('@')
    };
    Url::parse(text.trim()).ok().filter(is_valid).ok_or_else(|| {
        Error::invalid("config.invalid", "`url` must have the form rtsp://USER@HOST:PORT/PATH")
            .with_hint("put the password into `password`; MJPEGCamera reads cameras over HTTP")
    })
}

pub(in crate::vision) enum CameraAddress {
    Rtsp { url: Url, password: Option<SecretRef> },
    Device { path: PathBuf, resolution: Option<[u16; 2]> },
}

pub(in crate::vision) struct LiveCamera {
    pub(in crate::vision) address: CameraAddress,
    pub(in crate::vision) max_fps: Option<f64>,
    /// The maximum time without a frame.
    pub(in crate::vision) idle_timeout: Duration,
    pub(in crate::vision) policy: NodePolicy,
}

struct LiveConnection {
    process: FfmpegProcess,
    /// Runs the relay, if there is one, while the connection is read. It ends only at a redirect.
    relay: BoxFuture<'static, ()>,
}

impl LiveCamera {
    async fn connect(self: &Arc<Self>, cx: &Context) -> Result<LiveConnection> {
        let camera = Arc::clone(self);
        let (program, secret) = cx.blocking(move || camera.authorize()).await?;
        match &self.address {
            CameraAddress::Rtsp { url, .. } => self.connect_rtsp(&program, url, secret.as_deref()).await,
            CameraAddress::Device { path, resolution } => {
                let size = resolution.map(|[width, height]| format!("-video_size {width}x{height}"));
                let input = FfmpegInput {
                    protocols: "file",
                    formats: "v4l2",
                    options: format!("{LOW_DELAY_OPTIONS} -f v4l2 {}", size.unwrap_or_default()),
                    address: path.into(),
                    filters: self.filters(),
                };
                Ok(LiveConnection {
                    process: FfmpegProcess::start(&program, input)?,
                    relay: Box::pin(pending()),
                })
            }
        }
    }

    /// Applies the policy, and returns the path of ffmpeg and the password. Blocks.
    fn authorize(&self) -> Result<(PathBuf, Option<String>)> {
        let program = locate(&self.policy)?;
        let password = match &self.address {
            CameraAddress::Device { path, .. } => self.policy.check_device(path).map(|()| None)?,
            CameraAddress::Rtsp { password: Some(secret), .. } => {
                self.policy.check_secret(secret)?;
                Some(secret.read_blocking("camera.secret")?)
            }
            CameraAddress::Rtsp { password: None, .. } => None,
        };
        Ok((program, password))
    }

    async fn connect_rtsp(
        &self,
        program: &Path,
        url: &Url,
        password: Option<&str>,
    ) -> Result<LiveConnection> {
        let login = login(url, password).map_err(|error| error.at(self.name()))?;
        let unreachable = |error: io::Error| {
            self.failure(ErrorKind::Unavailable, "camera.unreachable", format!("cannot connect: {error}"))
        };
        let endpoint = format!("{}:{}", url.host_str().unwrap_or_default(), url.port().unwrap_or(RTSP_PORT));
        let stream = self.policy.connect(&endpoint, RTSP_PORT).await?.map_err(unreachable)?;
        let (relay, relay_address) = RtspRelay::bind(stream).await.map_err(unreachable)?;
        // The address goes through stdin, as a list of one entry: arguments and variables are visible in /proc.
        let input = FfmpegInput {
            protocols: "pipe,tcp",
            formats: "concat,rtsp",
            options: format!("{LOW_DELAY_OPTIONS} -f concat -safe 0"),
            address: "pipe:0".into(),
            filters: self.filters(),
        };
        let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
        let address = format!("rtsp://{login}{relay_address}{}{query}", url.path()).replace('\'', r"'\''");
        let mut process = FfmpegProcess::start(program, input)?;
        process.send(&format!("ffconcat version 1.0\nfile '{address}'\n{RTSP_OPTIONS}")).await;
        let relay = Box::pin(async move {
            // ffmpeg reports any other end, after the frames that it still has.
            if !matches!(relay.run().await, Ok(RelayEnd::Redirected)) {
                pending::<()>().await;
            }
        });
        Ok(LiveConnection { process, relay })
    }

    fn filters(&self) -> Vec<String> {
        // Passes the first frame of each interval. The filter `fps` would repeat the frames of a slower camera.
        let select = |fps| format!("select='not(eq(floor(t*{fps}),floor(prev_selected_t*{fps})))'");
        self.max_fps.map(select).into_iter().collect()
    }

    async fn next_frame(&self, connection: &mut LiveConnection) -> Result<Bytes> {
        let event = tokio::select! {
            event = connection.process.next() => event?,
            () = &mut connection.relay => {
                let message = "the camera redirects to another address";
                let error = self.failure(ErrorKind::Invalid, "camera.redirect", message);
                return Err(error.with_hint("put that address into `url`; `ffprobe URL` shows it"));
            }
        };
        let messages = match event {
            FfmpegEvent::Frame(frame) => return Ok(frame),
            FfmpegEvent::Exit(exit) => exit.messages,
        };
        // Many cameras lock an account after a few wrong passwords, so this is not retried.
        if messages.contains("401 Unauthorized") || messages.contains("403 Forbidden") {
            return Err(self
                .failure(ErrorKind::Denied, "camera.denied", "the camera refuses the user or the password")
                .with_hint("check the user in `url`, and `password`"));
        }
        let reason = if messages.is_empty() { "the connection was closed" } else { &messages };
        Err(self.failure(
            ErrorKind::Unavailable,
            "camera.closed",
            format!("the camera sends no video: {reason}"),
        ))
    }

    fn name(&self) -> String {
        match &self.address {
            CameraAddress::Rtsp { url, .. } => redacted_url(url),
            CameraAddress::Device { path, .. } => path.display().to_string(),
        }
    }

    fn failure(&self, kind: ErrorKind, code: &'static str, message: impl Into<String>) -> Error {
        Error::new(kind, code, message).at(self.name())
    }

    fn silence(&self) -> Error {
        self.failure(
            ErrorKind::Timeout,
            "camera.silent",
            format!("no frame received for {:?}", self.idle_timeout),
        )
        .with_hint("check the camera; for a slow one, raise `timeout_s` to the time between its key frames plus three frames")
    }
}

/// Returns `user:password@`, or nothing for a URL without a user.
fn login(url: &Url, password: Option<&str>) -> Result<String> {
    if url.username().is_empty() {
        return Ok(String::new());
    }
    let escaped = password.map(|password| utf8_percent_encode(password, ESCAPED_IN_LOGIN).to_string());
    let login = format!("{}:{}", url.username(), escaped.as_deref().or(url.password()).unwrap_or_default());
    if login.len() > MAX_LOGIN_BYTES {
        let message =
            format!("the user and the password exceed {MAX_LOGIN_BYTES} bytes, in the form of a URL");
        return Err(Error::invalid("camera.secret", message).with_hint("give the camera a shorter password"));
    }
    Ok(login + "@")
}

pub(in crate::vision) struct LiveSource {
    camera: Arc<LiveCamera>,
    connection: Option<LiveConnection>,
    frames: u64,
    last_frame_at: Instant,
}

impl LiveSource {
    pub(in crate::vision) fn new(camera: Arc<LiveCamera>) -> Self {
        Self { camera, connection: None, frames: 0, last_frame_at: Instant::now() }
    }
}

#[async_trait]
impl Source for LiveSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let camera = &self.camera;
        let frame = if let Some(connection) = &mut self.connection {
            let remaining = camera.idle_timeout.saturating_sub(self.last_frame_at.elapsed());
            match within_pull(out, timeout(remaining, camera.next_frame(connection))).await {
                Some(Ok(frame)) => frame?,
                Some(Err(_)) => return Err(camera.silence()),
                None => return Ok(Progress::More),
            }
        } else {
            // A flow takes a pull that succeeds as a recovery, so the first one ends with a frame or an error.
            let first = async { camera.next_frame(self.connection.insert(camera.connect(cx).await?)).await };
            timeout(camera.idle_timeout, first).await.map_err(|_| camera.silence())??
        };
        out.emit(Out::FRAMES, vec![Item::from(frame).with_meta("frame", self.frames)]).await?;
        self.frames += 1;
        self.last_frame_at = Instant::now();
        Ok(Progress::More)
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        self.connection = None;
        let mut outputs = Outputs::none(Out::LEN);
        outputs.set(Out::FRAMES_READ, self.frames);
        Ok(outputs)
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }
}
