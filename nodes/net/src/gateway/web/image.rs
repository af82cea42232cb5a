//! Detects JPEG and PNG images in items.

use axum::body::Bytes;
use kailash_core::{Map, Value};

/// The signature and media type of each format.
const FORMATS: [(&[u8], &str); 2] = [(b"\xff\xd8\xff", "image/jpeg"), (b"\x89PNG\r\n\x1a\n", "image/png")];

/// The key under which a map holds its image.
const IMAGE_KEY: &str = "image";

/// An image, in the encoding in which it arrived.
#[derive(Clone)]
pub(super) struct EncodedImage {
    pub(super) media_type: &'static str,
    pub(super) bytes: Bytes,
}

impl EncodedImage {
    /// Splits `value` into an image and the part to send as JSON. The image is `value` itself or its `image` entry.
    pub(super) fn split(value: &Value) -> (Option<Self>, Value) {
        match (value, value.get(IMAGE_KEY).and_then(Self::detect)) {
            (Value::Map(map), Some(image)) => {
                let mut rest = Map::clone(map);
                rest.remove(IMAGE_KEY);
                (Some(image), rest.into())
            }
            _ => (Self::detect(value), value.clone()),
        }
    }

    fn detect(value: &Value) -> Option<Self> {
        let bytes = value.as_bytes()?;
        let (_, media_type) = FORMATS.into_iter().find(|(signature, _)| bytes.starts_with(signature))?;
        Some(Self { media_type, bytes: bytes.clone() })
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn image_is_detected_by_signature_alone_or_in_a_map() {
        let jpeg = Value::bytes(&b"\xff\xd8\xff\xe0"[..]);
        let (image, rest) = EncodedImage::split(&value!({"faces": 2, "image": (jpeg.clone())}));
        assert_eq!((image.unwrap().media_type, rest), ("image/jpeg", value!({"faces": 2})));
        assert!(EncodedImage::split(&jpeg).0.is_some());
        for other in [Value::bytes(&b"RIFF"[..]), value!({"image": "cat.jpeg"}), value!(7)] {
            let (image, rest) = EncodedImage::split(&other);
            assert!(image.is_none());
            assert_eq!(rest, other);
        }
    }
}
