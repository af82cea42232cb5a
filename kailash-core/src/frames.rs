//! Recognises frames: JPEG or PNG files as bytes, and arrays of `u8` with the shape `[height, width, 3]` or
//! `[height, width]`.

use crate::{Array, Numbers, Value};

const JPEG_SIGNATURE: &[u8] = b"\xff\xd8\xff";
const PNG_SIGNATURE: &[u8] = b"\x89PNG\r\n\x1a\n";

/// Returns whether `value` is a frame, in either form.
#[must_use]
pub fn is_frame(value: &Value) -> bool {
    is_image_file(value) || matches!(value, Value::Array(array) if is_pixels(array))
}

/// Returns `value` if it is a frame, or else the first frame among the entries of a map.
#[must_use]
pub fn find_frame(value: &Value) -> Option<&Value> {
    match value {
        Value::Map(map) => map.values().find(|entry| is_frame(entry)),
        _ => is_frame(value).then_some(value),
    }
}

/// Returns whether `value` starts like a JPEG or PNG file.
#[must_use]
pub fn is_image_file(value: &Value) -> bool {
    media_type(value).is_some()
}

/// Returns whether `value` starts like a JPEG file.
#[must_use]
pub fn is_jpeg_file(value: &Value) -> bool {
    starts_with(value, JPEG_SIGNATURE)
}

/// Returns the media type of a JPEG or PNG file.
#[must_use]
pub fn media_type(value: &Value) -> Option<&'static str> {
    if is_jpeg_file(value) {
        Some("image/jpeg")
    } else {
        starts_with(value, PNG_SIGNATURE).then_some("image/png")
    }
}

/// Returns whether `array` has the type and the shape of a frame.
#[must_use]
pub fn is_pixels(array: &Array) -> bool {
    matches!(array.numbers(), Numbers::U8(_)) && matches!(array.shape(), [(1..), (1..)] | [(1..), (1..), 3])
}

fn starts_with(value: &Value, signature: &[u8]) -> bool {
    matches!(value, Value::Bytes(bytes) if bytes.starts_with(signature))
}
