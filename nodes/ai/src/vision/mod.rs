//! Vision nodes: frames from video files and cameras, ONNX models, and operations on images.
//!
//! ```text
//! VideoReader ──frame──> MotionFilter ──frame──> ONNXModel ──{image, boxes}──> DrawBoxes, CropImage ──frame──>
//! ```
//! [`kailash_nodes_kit::frames`] defines the two forms of a frame.

mod avi;
mod camera;
mod codec;
mod detection;
mod detector;
mod draw;
mod ffmpeg;
mod font;
mod model;
mod motion;
mod multipart;
mod picture;
mod playback;
mod reader;
#[cfg(test)]
mod testing;
mod transform;

pub use camera::MjpegCamera;
pub(crate) use codec::CachingCodec;
pub use detector::FaceDetector;
pub use draw::DrawBoxes;
use kailash_core::{Registry, Result, node::Setup, validate::Issue};
pub use model::OnnxModel;
pub use motion::MotionFilter;
pub use reader::VideoInput;
pub use transform::{CropImage, ResizeImage};

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<VideoInput>()?;
    registry.register::<MjpegCamera>()?;
    registry.register::<FaceDetector>()?;
    registry.register_replaceable::<OnnxModel>()?;
    registry.register_replaceable::<DrawBoxes>()?;
    registry.register_replaceable::<CropImage>()?;
    registry.register_replaceable::<ResizeImage>()?;
    registry.register_replaceable::<MotionFilter>()
}

/// Records an issue unless `value` is a number from 0 to 1.
fn check_share(setup: &mut Setup<'_>, name: &str, value: f32) {
    if !(0.0..=1.0).contains(&value) {
        let message = format!("`{name}` must be a number from 0 to 1, not {value}");
        setup.issues.push(Issue::error("config.share", message).at(format!("config.{name}")));
    }
}

/// Records that the parameter `name` is invalid.
fn reject(setup: &mut Setup<'_>, name: &str, message: impl Into<String>) {
    setup.issues.push(Issue::error("config.invalid", message.into()).at(format!("config.{name}")));
}
