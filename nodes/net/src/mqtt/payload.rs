//! Encodes values as MQTT payloads.

use bytes::Bytes;
use kailash_core::{Result, Value};

use crate::messaging;

/// The error code for a payload that cannot be encoded or decoded.
pub(super) const ERROR_CODE: &str = "mqtt.payload";

/// Encodes `value`: text and bytes unchanged, everything else as JSON.
///
/// # Errors
/// Kind `Invalid`, code `mqtt.payload`, for a value that JSON cannot represent.
pub(super) fn encode(value: &Value) -> Result<Bytes> {
    messaging::encode(value, ERROR_CODE)
}
