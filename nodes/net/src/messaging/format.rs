//! Encodes and decodes message content.

use std::borrow::Cow;

use bytes::Bytes;
use encoding_rs::{Encoding, WINDOWS_1252};
use kailash_core::{Error, Result, Value, json::without_closing_zeros};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::charset;

/// How the content of a message is decoded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PayloadFormat {
    /// A value parsed from JSON. Empty content, `nan` and `Infinity` become null.
    Json,
    /// Text, without closing zero bytes.
    #[default]
    Text,
    /// Raw bytes.
    Bytes,
    /// A value if the content is JSON, else text, else bytes. Content that starts with `{` must be JSON.
    Auto,
}

/// The character set of content that is not UTF-8.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
pub struct PayloadEncoding(&'static Encoding);

impl TryFrom<String> for PayloadEncoding {
    type Error = String;

    fn try_from(label: String) -> Result<Self, String> {
        let encoding = charset::by_label(&label).filter(|encoding| encoding.is_ascii_compatible());
        encoding
            .map(Self)
            .ok_or_else(|| format!("`{label}` is not a character set that extends ASCII, such as latin-1"))
    }
}

impl PayloadEncoding {
    /// Encodes `text`.
    ///
    /// # Errors
    /// Returns the first character that the character set lacks.
    #[doc(hidden)]
    pub fn encode(self, text: &str) -> Result<Vec<u8>, char> {
        let mut content = Vec::with_capacity(text.len());
        for symbol in text.chars() {
            // The label `latin-1` selects windows-1252, which lacks most of U+0080 to U+009F. Binary commands need them.
            if let Ok(byte) = u8::try_from(symbol)
                && (byte.is_ascii() || self.0 == WINDOWS_1252)
            {
                content.push(byte);
                continue;
            }

            let mut utf8 = [0; 4];
            let (bytes, _, is_missing) = self.0.encode(symbol.encode_utf8(&mut utf8));
            if is_missing {
                return Err(symbol);
            }
            content.extend_from_slice(&bytes);
        }
        Ok(content)
    }
}

impl PayloadFormat {
    /// Decodes `content`.
    ///
    /// # Errors
    /// Kind `Invalid`, with the code `code`.
    pub fn decode(
        self,
        content: Bytes,
        encoding: Option<PayloadEncoding>,
        code: &'static str,
    ) -> Result<Value> {
        match self {
            Self::Bytes => Ok(Value::bytes(content)),
            Self::Text => Ok(charset::trim_zeros(&decode_text(&content, encoding, code)?).into()),
            Self::Json => decode_json(&content, encoding, code),
            Self::Auto if content.trim_ascii_start().first().is_none_or(|first| *first == b'{') => {
                decode_json(&content, encoding, code)
            }
            Self::Auto => {
                Ok(match decode_text(&content, encoding, code).ok().as_deref().and_then(charset::printable) {
                    Some(text) => Value::detect_json(text.as_bytes()).unwrap_or_else(|| text.into()),
                    None => Value::bytes(content.clone()),
                })
            }
        }
    }
}

fn decode_text<'c>(
    content: &'c [u8],
    encoding: Option<PayloadEncoding>,
    code: &'static str,
) -> Result<Cow<'c, str>> {
    let offset = match std::str::from_utf8(content) {
        Ok(text) => return Ok(text.into()),
        Err(error) => error.valid_up_to(),
    };
    encoding
        .and_then(|encoding| encoding.0.decode_without_bom_handling_and_without_replacement(content))
        .ok_or_else(|| {
            let message =
                format!("the content is not UTF-8 text: byte {} is {:#04x}", offset + 1, content[offset]);
            Error::invalid(code, message)
                .with_hint("set `encoding` to its character set, such as latin-1, or `format` to bytes")
        })
}

fn decode_json(content: &[u8], encoding: Option<PayloadEncoding>, code: &'static str) -> Result<Value> {
    // An empty message clears a retained one.
    if without_closing_zeros(content).trim_ascii().is_empty() {
        return Ok(Value::Null);
    }
    Value::from_external_json(content).or_else(|_| {
        let text = decode_text(content, encoding, code)?;
        Value::from_external_json(text.as_bytes()).map_err(|error| {
            let error = Error::invalid(code, format!("the content is not JSON: {}", error.message()));
            if text.trim_start().starts_with('{') {
                return error;
            }
            error.with_hint("set `format` to auto to receive words too, or `skip_invalid` to skip them")
        })
    })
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
            (value!("23.5 °C"), PayloadFormat::Text),
            (Value::bytes(vec![0_u8, 255]), PayloadFormat::Bytes),
            (value!({"t": 23.5, "ok": true, "none": null}), PayloadFormat::Json),
            (value!([1, "a"]), PayloadFormat::Json),
            (value!(7), PayloadFormat::Json),
            (value!(null), PayloadFormat::Json),
        ] {
            assert_eq!(format.decode(encode(&value, CODE).unwrap(), None, CODE).unwrap(), value);
        }
    }

    #[test]
    fn external_json_may_have_a_bom_and_duplicate_keys() {
        let content = Bytes::from_static(b"\xef\xbb\xbf{\"t\": 1, \"t\": 2}");
        assert_eq!(PayloadFormat::Json.decode(content, None, CODE).unwrap(), value!({"t": 2}));
    }

    #[test]
    fn payloads_of_devices_are_read() {
        use PayloadFormat::{Auto, Json, Text};
        let latin = PayloadEncoding::try_from("latin-1".to_owned()).ok();
        for (format, content, expected) in [
            (Text, b"93.5\0".as_slice(), value!("93.5")),
            (Text, b"\x01\0", value!("\x01\0")),
            (Text, "°C".as_bytes(), value!("°C")),
            (Json, b"[\"\xb0C\", nan]\0", value!(["°C", null])),
            (Json, b"", value!(null)),
            (Auto, b"{\"a\": 1}", value!({"a": 1})),
            (Auto, b"21.5\0", value!(21.5)),
            (Auto, b"online\0", value!("online")),
            (Auto, b"007", value!("007")),
            (Auto, b"\x005", Value::bytes(vec![0, b'5'])),
        ] {
            assert_eq!(format.decode(Bytes::from_static(content), latin, CODE).unwrap(), expected);
        }
        assert!(Auto.decode(Bytes::from_static(b"{\"a\":"), None, CODE).is_err());
    }

    #[test]
    fn malformed_content_is_rejected() {
        let binary = Bytes::from_static(b"\xff\xfe");
        for format in [PayloadFormat::Text, PayloadFormat::Json] {
            assert_eq!(format.decode(binary.clone(), None, CODE).unwrap_err().code(), CODE);
        }
        assert_eq!(encode(&value!(f64::NAN), CODE).unwrap_err().code(), CODE);
    }
}
