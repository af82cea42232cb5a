//! `VideoReader`: emits the frames of a video file, a network camera or a USB camera.

use std::{path::PathBuf, sync::Arc, time::Duration};

use kailash_core::{
    Kind, Result, Value,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Role, Setup, Source, Spec},
    ports,
    validate::Issue,
};
use kailash_nodes_kit::{
    policy::FileAccess,
    seconds::{check_seconds, seconds},
    secret::SecretRef,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    ffmpeg::{CameraAddress, LiveCamera, LiveSource, parse_rtsp_url},
    playback::VideoSource,
    reject,
};

/// Reads the frames of a video file or a camera. Everything but Motion JPEG in AVI needs `ffmpeg` 5.1 or later in
/// `PATH`, and under a node policy in `nodes.programs`.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct VideoInput {
    /// Frames per second, at most 1000; 0 for as fast as the consumer accepts them. Defaults to the rate of the file.
    /// For a camera, the frames beyond this rate are skipped.
    fps: Option<f64>,
    /// The number of times to play the file; 0 loops forever.
    repeat: u64,
    /// A network camera to read instead of a file: `rtsp://USER@HOST:PORT/PATH`. The video travels over TCP, and
    /// redirects are not followed. A flow reconnects after a failure, unless the camera refuses the password.
    #[schemars(transform = Role::Url)]
    url: Option<String>,
    /// The password for the user in `url`: `env:NAME` or `file:PATH`.
    password: Option<SecretRef>,
    /// A USB camera to read instead of a file, such as `/dev/video0` (Video4Linux). A flow waits while it is unplugged.
    #[schemars(transform = Role::Device)]
    device: Option<PathBuf>,
    /// The width and height to ask `device` for. Defaults to its present setting.
    resolution: Option<[u16; 2]>,
    /// Time without a frame after which a camera counts as unreachable, in seconds.
    timeout_s: f64,
}

impl Default for VideoInput {
    fn default() -> Self {
        Self {
            fps: None,
            repeat: 1,
            url: None,
            password: None,
            device: None,
            resolution: None,
            timeout_s: 10.0,
        }
    }
}

impl VideoInput {
    fn camera_address(&self) -> Result<Option<CameraAddress>> {
        if let Some(url) = &self.url {
            let url = parse_rtsp_url(url).map_err(|error| error.at("url"))?;
            return Ok(Some(CameraAddress::Rtsp { url, password: self.password.clone() }));
        }
        Ok(self.device.clone().map(|path| CameraAddress::Device { path, resolution: self.resolution }))
    }
}

ports! {
    inputs In {
        FILE_PATH as ReadFile: required(
            Kind::Text,
            "The file to read, unless `url` or `device` is set: AVI, MP4, MOV, Matroska, WebM, MPEG, FLV, Ogg, \
             ASF, or a raw H.264 or H.265 stream. Playlists are refused.",
        ),
    }
    pub(super) outputs Out {
        FRAMES: new(
            Kind::List,
            "JPEG files as bytes. The metadata `frame` numbers them from 0, for a camera on each connection.",
        ).streaming(),
        FRAMES_READ: new(Kind::Int, "The number of frames read; of a camera, since it last connected."),
    }
}

impl NodeType for VideoInput {
    fn spec() -> Spec {
        Spec::new(
            "VideoReader",
            "vision",
            "Reads the frames of a video file, an RTSP camera or a USB camera.",
        )
        .ports(In)
        .checks_access()
        .ports(Out)
        .effect(Effect::Idempotent)
        .with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if let Some(fps) = self.fps.filter(|fps| !(0.0..=1000.0).contains(fps)) {
            let issue =
                Issue::error("config.fps", format!("`fps` must be a number from 0 to 1000, not {fps}"));
            setup.issues.push(issue.at("config.fps"));
        }
        check_seconds(setup, "timeout_s", self.timeout_s);
        for (key, is_set) in [("url", self.url.is_some()), ("device", self.device.is_some())] {
            if is_set {
                setup.check_access(key, Role::Command, "ffmpeg");
            }
        }

        let file = setup.config.get("file_path").and_then(Value::as_str);
        if [file.is_some(), self.url.is_some(), self.device.is_some()]
            .iter()
            .filter(|is_set| **is_set)
            .count()
            > 1
        {
            let name = if self.url.is_some() { "url" } else { "device" };
            reject(setup, name, "set only one of `file_path`, `url` and `device`");
        }
        if file.is_some_and(|file| file.starts_with("rtsp://")) {
            reject(setup, "file_path", "the address of a camera belongs in `url`");
        }
        if self.device.as_ref().is_some_and(|device| !device.is_absolute()) {
            reject(setup, "device", "`device` must be an absolute path, such as `/dev/video0`");
        }
        if self.resolution.is_some() && self.device.is_none() {
            reject(setup, "resolution", "`resolution` needs `device`; ResizeImage scales other frames");
        }
        let address = self.camera_address()?;
        let has_user =
            matches!(&address, Some(CameraAddress::Rtsp { url, .. }) if !url.username().is_empty());
        if self.password.is_some() && !has_user {
            reject(
                setup,
                "password",
                "`password` needs a `url` with a user, such as `rtsp://admin@camera/stream`",
            );
        }
        if address.is_some() {
            setup.ports.inputs = Arc::new([]);
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let files = FileAccess::of(cx);
        if let Some(address) = self.camera_address()? {
            let max_fps = self.fps.filter(|fps| *fps > 0.0);
            let idle_timeout = seconds(self.timeout_s)?;
            let camera = Arc::new(LiveCamera { address, max_fps, idle_timeout, policy: files.policy });
            return Ok(Body::source(move |_: Inputs, _: &Context| {
                Ok(Box::new(LiveSource::new(Arc::clone(&camera))) as Box<dyn Source>)
            }));
        }
        let repeat = self.repeat;
        let frame_time = match self.fps {
            Some(0.0) => Some(Duration::ZERO),
            Some(fps) => Some(seconds(1.0 / fps)?),
            None => None,
        };
        Ok(Body::source(move |mut inputs: Inputs, _: &Context| {
            let file = inputs.text(In::FILE_PATH)?;
            let source =
                VideoSource::new(files.readable(&file)?, file, frame_time, repeat, files.policy.clone());
            Ok(Box::new(source) as Box<dyn Source>)
        }))
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    #[test]
    fn contradictory_sources_are_rejected_without_showing_the_password() {
        for (config, expected) in [
            (value!({"file_path": "a.mp4", "device": "/dev/video0"}), "only one"),
            (value!({"file_path": "rtsp://admin:s3cret@camera.invalid/"}), "belongs in `url`"),
            (value!({"url": "http://admin:s3cret@camera.invalid/"}), "rtsp://"),
            (value!({"url": "rtsp://admin:s3cret/@camera.invalid/"}), "rtsp://"),
            (value!({"url": "rtsp://camera.invalid/", "password": "env:A"}), "with a user"),
            (value!({"url": "rtsp://admin@camera.invalid/", "password": "s3cret"}), "reference"),
            (value!({"device": "video0"}), "absolute"),
            (value!({"file_path": "a.mp4", "resolution": [640, 480]}), "needs `device`"),
        ] {
            let error = NodeTest::new::<VideoInput>(config, &Services::default()).err().unwrap();
            let text = format!("{error:?}");
            assert!(text.contains(expected) && !text.contains("s3cret"), "{text}");
        }
    }
}
