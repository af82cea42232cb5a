//! What the values, keys and headers of records become, and back.

use bytes::Bytes;
use kailash_core::{Result, Value};

use crate::messaging;
pub(super) use crate::messaging::text_or_bytes;

/// The code of errors of contents.
pub(super) const CODE: &str = "kafka.value";

/// The bytes of `value`: text and bytes as they are, everything else as JSON.
///
/// # Errors
/// Kind `Invalid`, code `kafka.value`, for what JSON has no form for.
pub(super) fn write(value: &Value) -> Result<Bytes> {
    messaging::write(value, CODE)
}
