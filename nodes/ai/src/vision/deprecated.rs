//! The config of `VideoReader` before it read cameras, which programs may copy and register.

use kailash_core::{
    Result,
    node::{Body, BuildContext, NodeType, Setup, Spec},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::VideoInput;

/// The node type `VideoReader` for files alone. [`VideoInput`] also reads cameras.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct VideoReader {
    /// Frames per second, at most 1000; 0 for as fast as the consumer accepts them. Defaults to the rate of the file.
    fps: Option<f64>,
    /// The number of times to play the file; 0 loops forever.
    repeat: u64,
}

impl Default for VideoReader {
    fn default() -> Self {
        Self { fps: None, repeat: 1 }
    }
}

impl NodeType for VideoReader {
    fn spec() -> Spec {
        VideoInput::spec()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        VideoInput::of_file(self.fps, self.repeat).configure(setup)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        VideoInput::of_file(self.fps, self.repeat).build(cx)
    }
}
