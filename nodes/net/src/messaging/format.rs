//! Encodes and decodes message content.

use bytes::Bytes;
use kailash_core::{Error, Result, Value};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How the content of a message is decoded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MessageFormat {
    /// A value parsed from JSON.
    Json,
    /// UTF-8 text.
    #[default]
    Text,
    /// Raw bytes.
    Bytes,
}

impl MessageFormat {
    /// Decodes `content`.
    ///
    /// # Errors
    /// Kind `Invalid`, with the code `code`.
    pub(crate) fn decode(self, content: Bytes, code: &'static str) -> Result<Value> {
        let invalid = |message: &str| Error::invalid(code, format!("the content is not {message}"));
        match self {
            Self::Bytes => Ok(Value::bytes(content)),
            Self::Text => match std::str::from_utf8(&content) {
                Ok(text) => Ok(Value::from(text)),
                Err(_) => Err(invalid("UTF-8 text").with_hint("set `format` to bytes")),
            },
            Self::Json => Value::from_external_json(&content)
                .map_err(|error| invalid(&format!("JSON: {}", error.message()))),
        }
    }
}

/// Encodes `value`: text and bytes unchanged, everything else as JSON.
///
/// # Errors
/// Kind `Invalid`, with the code `code`, for a value that JSON cannot represent.
pub(crate) fn encode(value: &Value, code: &'static str) -> Result<Bytes> {
    match value {
        Value::Str(text) => Ok(Bytes::copy_from_slice(text.as_bytes())),
        Value::Bytes(bytes) => Ok((**bytes).clone()),
        other => {
            other.to_json().map(Bytes::from).map_err(|error| Error::invalid(code, error.message().to_owned()))
        }
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    const CODE: &str = "test.content";

    #[test]
    fn content_round_trips_in_every_format() {
        for (value, format) in [
            (value!("23.5 °C"), MessageFormat::Text),
            (Value::bytes(vec![0_u8, 255]), MessageFormat::Bytes),
            (value!({"t": 23.5, "ok": true, "none": null}), MessageFormat::Json),
            (value!([1, "a"]), MessageFormat::Json),
            (value!(7), MessageFormat::Json),
            (value!(null), MessageFormat::Json),
        ] {
            assert_eq!(format.decode(encode(&value, CODE).unwrap(), CODE).unwrap(), value);
        }
    }

    #[test]
    fn external_json_may_have_a_bom_and_duplicate_keys() {
        let content = Bytes::from_static(b"\xef\xbb\xbf{\"t\": 1, \"t\": 2}");
        assert_eq!(MessageFormat::Json.decode(content, CODE).unwrap(), value!({"t": 2}));
    }

    #[test]
    fn malformed_content_is_rejected() {
        let binary = Bytes::from_static(b"\xff\xfe");
        for format in [MessageFormat::Text, MessageFormat::Json] {
            assert_eq!(format.decode(binary.clone(), CODE).unwrap_err().code(), CODE);
        }
        assert_eq!(encode(&value!(f64::NAN), CODE).unwrap_err().code(), CODE);
    }
}
