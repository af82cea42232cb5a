//! Frames: the pictures that travel over links.
//!
//! A frame is a value in one of two forms: a JPEG or PNG file as bytes, or an array of `u8` with the shape
//! `[height, width, 3]` for RGB or `[height, width]` for grey. A node takes the form that it needs from [`Frames`].

use std::sync::Arc;

pub use kailash_core::frames::{is_frame, is_image_file};
use kailash_core::{
    Array, Error, Result, Services, Value,
    frames::{is_jpeg_file, is_pixels},
};

/// Converts frames between their forms, each at most once however many nodes ask. Both methods block.
pub trait FrameCodec: Send + Sync {
    /// Decodes a JPEG or PNG file to RGB.
    ///
    /// # Errors
    /// The file is damaged or too large.
    fn decode(&self, file: &Value) -> Result<Arc<Array>>;

    /// Encodes a frame that is no JPEG file as one.
    ///
    /// # Errors
    /// The value is no frame, or too large.
    fn encode(&self, frame: &Value) -> Result<Value>;
}

/// The service that gives a frame in the form that a node needs. Without the feature `vision` it cannot convert.
#[derive(Clone, Default)]
pub struct Frames(Option<Arc<dyn FrameCodec>>);

impl Frames {
    /// Creates the service.
    pub fn new(codec: impl FrameCodec + 'static) -> Self {
        Self(Some(Arc::new(codec)))
    }

    /// Returns the service in `services`, or one that cannot convert.
    #[must_use]
    pub fn of(services: &Services) -> Self {
        services.get::<Self>().cloned().unwrap_or_default()
    }

    /// Returns the pixels of `frame`. Blocks while it decodes.
    ///
    /// # Errors
    /// The value is no frame or is damaged; code `picture.feature` in a program without the feature `vision`.
    pub fn pixels(&self, frame: &Value) -> Result<Arc<Array>> {
        match frame {
            Value::Array(array) if is_pixels(array) => Ok(Arc::clone(array)),
            _ => self.codec()?.decode(frame),
        }
    }

    /// Returns `frame` as the bytes of a JPEG file. Blocks while it encodes.
    ///
    /// # Errors
    /// As [`Frames::pixels`].
    pub fn jpeg(&self, frame: &Value) -> Result<Value> {
        if is_jpeg_file(frame) { Ok(frame.clone()) } else { self.codec()?.encode(frame) }
    }

    fn codec(&self) -> Result<&dyn FrameCodec> {
        self.0.as_deref().ok_or_else(|| {
            Error::invalid("picture.feature", "this program cannot decode or encode images")
                .with_hint("build it with `--features vision`")
        })
    }
}
