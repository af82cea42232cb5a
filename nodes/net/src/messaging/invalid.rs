//! Helpers for messages whose content cannot be decoded.

use kailash_core::{Error, Value};

/// Returns `bytes` as text if they are valid UTF-8, otherwise as bytes.
pub fn text_or_bytes(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => Value::from(text),
        Err(_) => Value::bytes(bytes.to_vec()),
    }
}

/// Logs the first, second, fourth, ... message that `skip_invalid` drops: an endless stream never returns its count.
pub(crate) fn log_skipped(skipped: u64, error: &Error) {
    if skipped.is_power_of_two() {
        tracing::warn!(target: "kailash::data", skipped, %error, "skipped an invalid message");
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn invalid_utf8_stays_bytes() {
        assert_eq!(text_or_bytes(b"key"), value!("key"));
        assert_eq!(text_or_bytes(b"\xff"), Value::bytes(vec![255_u8]));
    }
}
