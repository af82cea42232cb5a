//! The encoding of the values in cells.

use kailash_core::{Error, ErrorKind, MAX_DEPTH, Map, Result, Value, exec::BlobRef, from_value, value};
use serde::Deserialize;

use crate::{cell::Cell, codec::damaged};

/// The maximum size of an encoded value. A larger one is stored as an artifact, with a [`reference()`] in its place.
pub const MAX_VALUE_BYTES: usize = 1 << 20;

pub(crate) const REFERENCE_KEY: &str = "$artifact";

/// The MessagePack of a map with one member, up to the value of [`REFERENCE_KEY`].
const REFERENCE_PREFIX: &[u8] = b"\x81\xa9$artifact";

/// Returns a value that stands for the content of `artifact`. The engine replicates only this reference, and
/// [lists](crate::Batch::references) the references so that a transport can fetch their content first.
#[must_use]
pub fn reference(artifact: &BlobRef) -> Value {
    let BlobRef { hash, len, media } = artifact.clone();
    let mut map = Map::new();
    map.insert(REFERENCE_KEY, value!({"hash": hash, "len": len, "media": media}));
    map.into()
}

/// Returns the artifact that `value` stands for, if it is a [`reference()`].
#[must_use]
pub fn as_reference(value: &Value) -> Option<BlobRef> {
    from_value(value.as_map().filter(|map| map.len() == 1)?.get(REFERENCE_KEY)?).ok()
}

/// Returns the references among the values of `cell`.
pub(crate) fn references(cell: &Cell) -> impl Iterator<Item = BlobRef> {
    let values = cell.retained().filter_map(|version| version.value.as_deref());
    values
        .filter(|bytes| bytes.starts_with(REFERENCE_PREFIX))
        .filter_map(|bytes| as_reference(&decode(bytes).ok()?))
}

pub(crate) fn encode(value: &Value) -> Result<Box<[u8]>> {
    if value.is_deeper(MAX_DEPTH) {
        return Err(Error::invalid("value.depth", format!("the value has more than {MAX_DEPTH} levels"))
            .with_fixed_limit("flatten the value"));
    }
    let bytes = rmp_serde::to_vec_named(value)
        .map_err(|error| Error::invalid("value.serialize", error.to_string()))?;
    check_size(bytes.len())?;
    Ok(bytes.into())
}

pub(crate) fn check_size(bytes: usize) -> Result<()> {
    if bytes <= MAX_VALUE_BYTES {
        return Ok(());
    }
    let message = format!("the value has {bytes} bytes, and the limit is {MAX_VALUE_BYTES}");
    Err(Error::new(ErrorKind::Limit, "sync.value", message)
        .with_fixed_limit("split it, or store it as an artifact"))
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Value> {
    let mut reader = rmp_serde::Deserializer::from_read_ref(bytes);
    // Arrays and bytes add levels of their own.
    reader.set_max_depth(2 * MAX_DEPTH);
    Value::deserialize(&mut reader).map_err(|error| damaged(format!("a value cannot be decoded: {error}")))
}

/// Encodes the element of a set, so that the order of members and the spelling of a whole number do not matter.
pub(crate) fn encode_element(value: &Value) -> Result<Box<[u8]>> {
    encode(value)?;
    encode(&canonical(value))
}

fn canonical(value: &Value) -> Value {
    /// Doubles hold every integer up to this one.
    const MAX_EXACT: f64 = (1_u64 << 53) as f64;
    match value {
        Value::Float(number) if number.fract() == 0.0 && number.abs() <= MAX_EXACT => {
            Value::Int(*number as i64)
        }
        Value::List(items) => items.iter().map(canonical).collect(),
        Value::Map(map) => {
            let mut members: Vec<_> =
                map.iter().map(|(name, value)| (name.clone(), canonical(value))).collect();
            members.sort_by(|(a, _), (b, _)| a.cmp(b));
            members.into_iter().collect::<Map>().into()
        }
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_is_recognised_by_its_first_bytes() {
        let artifact = BlobRef::of(b"large", "text/plain");
        assert!(encode(&reference(&artifact)).unwrap().starts_with(REFERENCE_PREFIX));
        assert_eq!(as_reference(&reference(&artifact)), Some(artifact));
        assert_eq!(as_reference(&value!({"$artifact": 1})), None);
    }

    #[test]
    fn equal_elements_have_one_encoding() {
        let encoded = |value| encode_element(&value).unwrap();
        assert_eq!(encoded(value!({"a": 1, "b": [2.0]})), encoded(value!({"b": [2], "a": 1.0})));
        assert_ne!(encoded(value!(1)), encoded(value!("1")));
    }
}
