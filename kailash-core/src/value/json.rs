//! Reads and writes values as JSON text. A duplicate key is rejected, except in external data.

use std::borrow::Cow;

use serde::{Serialize, de::DeserializeSeed};

use super::{
    MAX_DEPTH, Map, Value,
    encoding::{ARRAY_TAG, BYTES_TAG, DuplicateKeys, ValueSeed, untag},
    json_numbers, to_value,
};
use crate::{Error, Result, json::without_closing_zeros};

impl Value {
    /// Parses one JSON text. Rejects a duplicate key, trailing text and nesting beyond [`MAX_DEPTH`].
    ///
    /// # Errors
    /// Kind `Invalid`, with the line and column as its location.
    pub fn from_json(text: &str) -> Result<Self> {
        serde_json::from_str(text).map_err(|error| json_error(&error))
    }

    /// Like [`Value::from_json`], from UTF-8 bytes.
    ///
    /// # Errors
    /// Kind `Invalid`, with the line and column as its location; also if the bytes are not UTF-8.
    pub fn from_json_slice(bytes: &[u8]) -> Result<Self> {
        serde_json::from_slice(bytes).map_err(|error| json_error(&error))
    }

    /// Parses external JSON: service responses, files, messages and database columns. For a duplicate key the last
    /// value wins, as in most parsers (RFC 8259, 4). UTF-16 and a byte order mark are accepted. An integer that does
    /// not fit 64 bits becomes text, which preserves its digits.
    ///
    /// It also reads what firmware writes: closing zero bytes, numbers such as `007.5` and `+21.5`, and `nan` or
    /// `Infinity`, which become null.
    ///
    /// # Errors
    /// Kind `Invalid`, with the line and column as its location.
    pub fn from_external_json(bytes: &[u8]) -> Result<Self> {
        let text = decode_to_utf8(bytes)?;
        let text = without_closing_zeros(&text);
        read_external(text).or_else(|error| read_external(&json_numbers::normalize(text).ok_or(error)?))
    }

    /// Like [`Value::from_external_json`], for content that may as well be plain text. A lone `007`, `12E5` or `Nan`
    /// is no JSON.
    #[doc(hidden)]
    #[must_use]
    pub fn detect_json(bytes: &[u8]) -> Option<Self> {
        let value = Self::from_external_json(bytes).ok()?;
        if matches!(value, Self::Map(_) | Self::List(_)) {
            return Some(value);
        }
        if matches!(value, Self::Float(_))
            && !bytes.contains(&b'.')
            && bytes.iter().any(u8::is_ascii_alphabetic)
        {
            return None;
        }
        read_external(without_closing_zeros(&decode_to_utf8(bytes).ok()?)).ok()
    }

    /// Writes compact JSON.
    ///
    /// # Errors
    /// Kind `Invalid` if a number is NaN or infinite.
    pub fn to_json(&self) -> Result<String> {
        serde_json::to_string(self).map_err(|error| json_error(&error))
    }

    /// Checks that a store of JSON would return each map in the value as a map.
    ///
    /// # Errors
    /// Code `json.value` for a map with the exact form of bytes or of an array.
    #[doc(hidden)]
    pub fn check_no_json_tags(&self) -> Result<()> {
        match self {
            Self::Map(map) if map.len() == 1 && untag(Map::clone(map), true).as_map().is_none() => {
                let message = format!(
                    "a map with the exact form of `{BYTES_TAG}` or `{ARRAY_TAG}` would not be read back as a map; \
                     give it a second key, or pass it as text"
                );
                Err(Error::invalid("json.value", message))
            }
            Self::Map(map) => map.iter().try_for_each(|(_, item)| item.check_no_json_tags()),
            Self::List(items) => items.iter().try_for_each(Self::check_no_json_tags),
            _ => Ok(()),
        }
    }
}

/// Like [`to_value`], but keeps the order of the members of maps, up to the depth of JSON.
///
/// # Errors
/// As [`to_value`].
pub fn to_ordered_value<T: Serialize + ?Sized>(data: &T) -> Result<Value> {
    fn read_tagged(json: &[u8]) -> serde_json::Result<Value> {
        let seed = ValueSeed { human_readable: false, duplicates: DuplicateKeys::KeepLast };
        seed.deserialize(&mut serde_json::Deserializer::from_slice(json))
    }
    serde_json::to_vec(data).and_then(|json| read_tagged(&json)).or_else(|_| to_value(data))
}

fn read_external(text: &[u8]) -> Result<Value> {
    let read = |text: &[u8]| {
        let mut deserializer = serde_json::Deserializer::from_slice(text);
        let seed = ValueSeed { human_readable: true, duplicates: DuplicateKeys::KeepLast };
        let value = seed.deserialize(&mut deserializer).and_then(|value| deserializer.end().map(|()| value));
        value.map_err(|error| json_error(&error))
    };
    // Parse the original first, so that error locations refer to it.
    let value = read(text)?;
    json_numbers::quote_long_integers(text).map_or(Ok(value), |quoted| read(&quoted))
}

/// Converts a JSON document to UTF-8. JSON starts with an ASCII character, so the first two bytes identify UTF-16 even
/// without a byte order mark.
fn decode_to_utf8(bytes: &[u8]) -> Result<Cow<'_, [u8]>> {
    type ToUnit = fn([u8; 2]) -> u16;
    let (units, unit): (&[u8], ToUnit) = match bytes {
        [0xef, 0xbb, 0xbf, rest @ ..] => return Ok(rest.into()),
        [0xff, 0xfe, rest @ ..] => (rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => (rest, u16::from_be_bytes),
        [(1..), 0, ..] if without_closing_zeros(bytes).len() > 1 => (bytes, u16::from_le_bytes),
        [0, (1..), ..] => (bytes, u16::from_be_bytes),
        _ => return Ok(bytes.into()),
    };
    let (pairs, odd) = units.as_chunks::<2>();
    let text: Result<String, _> = char::decode_utf16(pairs.iter().map(|pair| unit(*pair))).collect();
    match text {
        Ok(text) if odd.is_empty() => Ok(text.into_bytes().into()),
        _ => Err(Error::invalid("json.syntax", "the text is neither UTF-8 nor valid UTF-16")),
    }
}

fn json_error(error: &serde_json::Error) -> Error {
    let text = error.to_string();
    let message = text.split(" at line ").next().unwrap_or(&text).to_owned();
    let is_too_deep = message.contains("recursion limit");
    let converted = Error::invalid(if is_too_deep { "json.depth" } else { "json.syntax" }, message);
    let converted = if is_too_deep {
        converted.with_hint(format!("nest at most {MAX_DEPTH} levels (a fixed limit)"))
    } else {
        converted
    };
    if error.line() > 0 {
        converted.at(format!("line {} column {}", error.line(), error.column()))
    } else {
        converted
    }
}
