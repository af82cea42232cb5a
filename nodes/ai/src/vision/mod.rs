//! Vision nodes: frames from video files and cameras, and face detection.

mod avi;
mod camera;
mod detector;
mod face;
mod multipart;
mod picture;
mod reader;
#[cfg(test)]
mod testing;
mod ultraface;

pub use camera::MjpegCamera;
pub use detector::FaceDetector;
use kailash_core::{Registry, Result};
pub use reader::VideoReader;

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<VideoReader>()?;
    registry.register::<MjpegCamera>()?;
    registry.register::<FaceDetector>()
}
