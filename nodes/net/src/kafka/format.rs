//! Encodes and decodes the values, keys and headers of Kafka records.

use bytes::Bytes;
use kailash_core::{Result, Value};

use crate::messaging;
pub(super) use crate::messaging::text_or_bytes;

/// The error code for content that cannot be encoded or decoded.
pub(super) const ERROR_CODE: &str = "kafka.value";

/// Encodes `value`: text and bytes unchanged, everything else as JSON.
///
/// # Errors
/// Kind `Invalid`, code `kafka.value`, for a value that JSON cannot represent.
pub(super) fn encode(value: &Value) -> Result<Bytes> {
    messaging::encode(value, ERROR_CODE)
}
