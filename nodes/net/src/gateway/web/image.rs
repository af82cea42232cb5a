//! Finds the frame in an item, and turns it into a file for viewers.

use axum::body::Bytes;
use kailash_core::{
    Error, Map, Result, Value,
    frames::{is_frame, is_jpeg_file, media_type},
};
use kailash_nodes_kit::{blocking::blocking, frames::Frames};

/// The key under which a map holds its image.
const IMAGE_KEY: &str = "image";

/// Splits `value` into a frame and the part to send as JSON. The frame is `value` itself or its `image` entry.
pub(super) fn split_frame(value: &Value) -> (Option<Value>, Value) {
    match value {
        Value::Map(map) if map.get(IMAGE_KEY).is_some_and(is_frame) => {
            let mut rest = Map::clone(map);
            (rest.remove(IMAGE_KEY), rest.into())
        }
        _ => (is_frame(value).then(|| value.clone()), value.clone()),
    }
}

/// A JPEG or PNG file.
#[derive(Clone)]
pub(super) struct EncodedImage {
    pub(super) media_type: &'static str,
    pub(super) bytes: Bytes,
}

impl EncodedImage {
    /// Returns a file as it is, and an array as JPEG.
    ///
    /// # Errors
    /// As [`Frames::jpeg`].
    pub(super) async fn of(frame: Value, frames: &Frames) -> Result<Self> {
        match Self::of_file(&frame) {
            Some(image) => Ok(image),
            None => Self::jpeg_of(frame, frames).await,
        }
    }

    /// Returns any frame as JPEG.
    ///
    /// # Errors
    /// As [`Frames::jpeg`].
    pub(super) async fn jpeg_of(frame: Value, frames: &Frames) -> Result<Self> {
        let frames = frames.clone();
        let jpeg = if is_jpeg_file(&frame) { frame } else { blocking(move || frames.jpeg(&frame)).await? };
        Self::of_file(&jpeg).ok_or_else(|| Error::internal("the codec returned no image file"))
    }

    pub(super) fn of_file(file: &Value) -> Option<Self> {
        Some(Self { media_type: media_type(file)?, bytes: file.as_bytes()?.clone() })
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn frame_is_detected_by_signature_alone_or_in_a_map() {
        let jpeg = Value::bytes(&b"\xff\xd8\xff\xe0"[..]);
        let split = split_frame(&value!({"faces": 2, "image": (jpeg.clone())}));
        assert_eq!(split, (Some(jpeg.clone()), value!({"faces": 2})));
        assert!(split_frame(&jpeg).0.is_some());
        for other in [Value::bytes(&b"RIFF"[..]), value!({"image": "cat.jpeg"}), value!(7)] {
            assert_eq!(split_frame(&other), (None, other));
        }
    }
}
