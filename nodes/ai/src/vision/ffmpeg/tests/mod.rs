//! Tests of `VideoReader` with ffmpeg, and of the policy for it.

mod needs_ffmpeg;
mod needs_mediamtx;

use std::path::{Path, PathBuf};

use kailash_core::{
    Registry, Result, Services, Value,
    node::{BuildContext, Inputs, Source, Streaming},
    validate::Nesting,
    value,
};
use kailash_nodes_kit::testing::context;

use crate::vision::{
    VideoInput,
    testing::{example, pull, with_policy},
};

/// Opens the source of a `VideoReader`.
fn open(config: Value, policy: Option<&Value>) -> Box<dyn Source> {
    let services = policy.map(with_policy).unwrap_or_default();
    let mut registry = Registry::new();
    registry.register::<VideoInput>().unwrap();
    let config = config.into_map().unwrap();
    let node =
        registry.get("VideoReader").unwrap().configure(&config, &registry, &Nesting::default()).unwrap();
    let body =
        node.build(&BuildContext { services: &services, node: &"camera".into(), inputs: &[] }).unwrap();
    let Some(Streaming::Source(factory)) = body.streaming else { panic!("not a source") };
    factory.open(Inputs::from_iter(node.inputs), &context(1)).unwrap()
}

/// Returns the code of the error that the first pulls end with.
async fn failure(config: Value, policy: Option<&Value>) -> String {
    let result: Result<_> = pull(&mut *open(config, policy), 1).await;
    result.unwrap_err().code().to_owned()
}

/// Encodes the example's 63 frames into `folder`, with the codec that the extension of `name` implies.
fn encode(folder: &Path, name: &str) -> PathBuf {
    let path = folder.join(name);
    let status = std::process::Command::new("ffmpeg")
        .args(["-nostdin", "-loglevel", "error", "-i", &example("bunny_320x180_mjpeg.avi")])
        .args(["-s", "160x90", "-g", "3", "-pix_fmt", "yuv420p"])
        .arg(&path)
        .status();
    assert!(status.expect("ffmpeg is installed: run `tests/slow tools`").success());
    path
}

#[tokio::test]
async fn policy_without_programs_allows_only_motion_jpeg() {
    let policy = value!({"read": [(example(""))], "hosts": ["*"]});
    let mut avi = open(value!({"file_path": (example("bunny_320x180_mjpeg.avi"))}), Some(&policy));
    assert_eq!(pull(&mut *avi, 1).await.unwrap().len(), 1);
    for config in [
        value!({"file_path": (example("coffee.png"))}),
        value!({"url": "rtsp://camera.invalid/"}),
        value!({"device": (example("video0"))}),
    ] {
        assert_eq!(failure(config, Some(&policy)).await, "policy.program");
    }
}
