//! The form of values in serde's formats: ordered maps, and tagged bytes and arrays.
//!
//! Textual formats get base64. Binary ones get raw bytes and may contain NaN. A map that has the key of a tag but not
//! its exact form is an ordinary map.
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

use super::{Array, Map, Numbers, Text, Value};

/// The key that marks a map of one entry as bytes in base64.
pub const BYTES_TAG: &str = "$bytes";
/// The key that marks a map of one entry as a numeric array.
pub const ARRAY_TAG: &str = "$array";
/// Starts the name of a last member that binary formats add to [`array_parts`] which are no array.
const MAP_MARK: &str = "$map";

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
pub(super) enum DuplicateKeys {
    Reject,
    KeepLast,
}

/// The options for deserializing a value and its contents.
#[derive(Clone, Copy)]
pub(super) struct ValueSeed {
    /// Whether the format is textual, such as JSON, which cannot represent NaN.
    pub(super) human_readable: bool,
    pub(super) duplicates: DuplicateKeys,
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
