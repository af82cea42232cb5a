//! JSON encoding of values, with ordered maps, and bytes and arrays as tagged base64.
//!
//! Binary serde formats get raw bytes and may contain NaN. A duplicate key is rejected, except in external data. A map
//! that has the key of a tag but not its exact form is an ordinary map.
//!
//! ```text
//! {"$bytes": "aGVsbG8="}
//! {"$array": {"dtype": "f32", "shape": [2, 2], "data": "AACAPwAAAEAAAEBAAACAQA=="}}
//! ```

use std::{borrow::Cow, fmt};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor},
    ser::{Error as _, SerializeMap, SerializeStruct},
};

use super::{Array, MAX_DEPTH, Map, Numbers, Text, Value, json_numbers, to_value};
use crate::{Error, Result, json::without_closing_zeros};

/// The key that marks a map of one entry as bytes in base64.
pub const BYTES_TAG: &str = "$bytes";
/// The key that marks a map of one entry as a numeric array.
pub const ARRAY_TAG: &str = "$array";
/// Starts the name of a last member that binary formats add to [`array_parts`] which are no array.
const MAP_MARK: &str = "$map";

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

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => serializer.serialize_unit(),
            Self::Bool(b) => serializer.serialize_bool(*b),
            Self::Int(n) => serializer.serialize_i64(*n),
            Self::UInt(n) => serializer.serialize_u64(*n),
            Self::Float(x) if x.is_finite() || !serializer.is_human_readable() => {
                serializer.serialize_f64(*x)
            }
            Self::Float(x) => Err(S::Error::custom(format!("{x} cannot be represented in JSON"))),
            Self::Str(text) => serializer.serialize_str(text),
            Self::Bytes(bytes) if !serializer.is_human_readable() => serializer.serialize_bytes(bytes),
            Self::Bytes(bytes) => {
                let mut map = serializer.serialize_map(Some(1))?;
                map.serialize_entry(BYTES_TAG, &BASE64.encode(bytes.as_ref()))?;
                map.end()
            }
            Self::Array(array) => {
                let mut map = serializer.serialize_map(Some(1))?;
                map.serialize_entry(ARRAY_TAG, &**array)?;
                map.end()
            }
            Self::List(items) => serializer.collect_seq(items.iter()),
            Self::Map(map) => match array_parts(map).filter(|_| !serializer.is_human_readable()) {
                Some(parts) => marked(parts).serialize(serializer),
                None => map.serialize(serializer),
            },
        }
    }
}

impl Serialize for Map {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.as_row() {
            Some((columns, row)) => {
                serializer.collect_map(columns.iter().map(|(name, column)| (name, column.cell(row))))
            }
            None => serializer.collect_map(self.iter()),
        }
    }
}

impl schemars::JsonSchema for Value {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Value".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        true.into()
    }
}

impl schemars::JsonSchema for Map {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Map".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({"type": "object", "additionalProperties": true})
    }
}

impl Serialize for Array {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let human_readable = serializer.is_human_readable();
        let mut parts = serializer.serialize_struct("Array", 3)?;
        parts.serialize_field("dtype", self.numbers().dtype())?;
        parts.serialize_field("shape", self.shape())?;
        if human_readable {
            parts.serialize_field("data", &BASE64.encode(self.numbers().to_le_bytes()))?;
        } else {
            parts.serialize_field("data", &Value::bytes(self.numbers().to_le_bytes()))?;
        }
        parts.end()
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let human_readable = deserializer.is_human_readable();
        ValueSeed { human_readable, duplicates: DuplicateKeys::Reject }.deserialize(deserializer)
    }
}

impl<'de> Deserialize<'de> for Map {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct MapVisitor(ValueSeed);
        impl<'de> Visitor<'de> for MapVisitor {
            type Value = Map;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map")
            }

            fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<Map, A::Error> {
                read_map(entries, self.0)
            }
        }
        let human_readable = deserializer.is_human_readable();
        deserializer
            .deserialize_map(MapVisitor(ValueSeed { human_readable, duplicates: DuplicateKeys::Reject }))
    }
}

/// The policy for a duplicate key in a map.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DuplicateKeys {
    Reject,
    KeepLast,
}

/// The options for deserializing a value and its contents.
#[derive(Clone, Copy)]
struct ValueSeed {
    /// Whether the format is textual, such as JSON, which cannot represent NaN.
    human_readable: bool,
    duplicates: DuplicateKeys,
}

impl<'de> DeserializeSeed<'de> for ValueSeed {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(ValueVisitor(self))
    }
}

fn read_map<'de, A: MapAccess<'de>>(mut entries: A, seed: ValueSeed) -> Result<Map, A::Error> {
    let mut map = Map::with_capacity(entries.size_hint().unwrap_or(0).min(1024));
    while let Some(key) = entries.next_key::<Text>()? {
        if seed.duplicates == DuplicateKeys::Reject && map.contains_key(&key) {
            return Err(de::Error::custom(format!("duplicate key `{key}`")));
        }
        let value = entries.next_value_seed(seed)?;
        map.insert(key, value);
    }
    Ok(map)
}

struct ValueVisitor(ValueSeed);

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        self.0.deserialize(deserializer)
    }

    fn visit_bool<E>(self, v: bool) -> Result<Value, E> {
        Ok(Value::Bool(v))
    }

    fn visit_i64<E>(self, v: i64) -> Result<Value, E> {
        Ok(Value::Int(v))
    }

    fn visit_u64<E>(self, v: u64) -> Result<Value, E> {
        Ok(Value::from(v))
    }

    fn visit_f64<E: de::Error>(self, v: f64) -> Result<Value, E> {
        if v.is_finite() || !self.0.human_readable {
            Ok(Value::Float(v))
        } else {
            Err(E::custom(format!("{v} is not a valid JSON number")))
        }
    }

    fn visit_str<E>(self, v: &str) -> Result<Value, E> {
        Ok(Value::from(v))
    }

    fn visit_string<E>(self, v: String) -> Result<Value, E> {
        Ok(Value::from(v))
    }

    fn visit_bytes<E>(self, v: &[u8]) -> Result<Value, E> {
        Ok(Value::bytes(v.to_vec()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut list = Vec::with_capacity(items.size_hint().unwrap_or(0).min(1024));
        while let Some(item) = items.next_element_seed(self.0)? {
            list.push(item);
        }
        Ok(Value::list(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<Value, A::Error> {
        let map = read_map(entries, self.0)?;
        Ok(untag(map, self.0.human_readable))
    }
}

/// Returns the bytes or the array that `map` spells, or else `map`. Binary formats never write base64, so text stays
/// text in them.
#[inline]
pub(super) fn untag(map: Map, reads_base64: bool) -> Value {
    let untagged = match map.entry_at(0).filter(|_| map.len() == 1) {
        Some((key, Value::Str(text))) if reads_base64 && key.as_str() == BYTES_TAG => {
            BASE64.decode(text.as_str()).ok().map(Value::bytes)
        }
        Some((key, Value::Map(parts))) if key.as_str() == ARRAY_TAG => {
            let unmarked = array_parts(&map).filter(|_| !reads_base64).and_then(unmarked);
            unmarked.or_else(|| read_array(parts, reads_base64).map(Value::from))
        }
        _ => None,
    };
    untagged.unwrap_or_else(|| map.into())
}

/// Returns the inner map if `map` has the outline of an array in a binary format.
#[inline]
fn array_parts(map: &Map) -> Option<&Map> {
    if map.len() != 1 || !map.contains_key(ARRAY_TAG) {
        return None;
    }
    map.get(ARRAY_TAG)?.as_map().filter(|parts| matches!(parts.get("data"), Some(Value::Bytes(_))))
}

fn marked(parts: &Map) -> Map {
    let mut mark = MAP_MARK.to_owned();
    while parts.contains_key(&mark) {
        mark.push('_');
    }
    let mut parts = parts.clone();
    parts.insert(mark, Value::Null);
    under_array_tag(parts)
}

fn unmarked(parts: &Map) -> Option<Value> {
    let mark = parts.keys().last().filter(|name| name.starts_with(MAP_MARK))?;
    let mut parts = parts.clone();
    parts.remove(mark);
    Some(under_array_tag(parts).into())
}

fn under_array_tag(parts: Map) -> Map {
    Map::from_iter([(Text::from(ARRAY_TAG), Value::from(parts))])
}

fn read_array(parts: &Map, reads_base64: bool) -> Option<Array> {
    let dtype = parts.get("dtype")?.as_str()?;
    let numbers = match parts.get("data")? {
        Value::Bytes(bytes) => Numbers::from_le_bytes(dtype, bytes)?,
        Value::Str(text) if reads_base64 => {
            Numbers::from_le_bytes(dtype, &BASE64.decode(text.as_str()).ok()?)?
        }
        _ => return None,
    };
    match (parts.get("shape"), parts.len()) {
        (None, 2) => Some(Array::new(numbers)),
        (Some(Value::List(shape)), 3) => {
            let dimensions = shape.iter().map(|length| usize::try_from(length.as_u64()?).ok());
            Array::with_shape(numbers, dimensions.collect::<Option<Vec<_>>>()?)
        }
        _ => None,
    }
}
