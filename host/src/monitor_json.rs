//! Converts responses of the monitor to JSON, with timestamps as text like in the rest of the API.

use kailash_core::{Error, Result};
use serde::Serialize;
use serde_json::Value as Json;

/// Converts a response of the monitor to JSON.
///
/// # Errors
/// Never in practice.
pub fn to_monitor_json(response: &impl Serialize) -> Result<Json> {
    let value = kailash_nodes::edge::readable(response)?;
    serde_json::to_value(&value)
        .map_err(|error| Error::internal(format!("cannot serialize a response of the monitor: {error}")))
}
