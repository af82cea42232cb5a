//! The MessagePack encoding of items, shared by ledgers and by links between processes.

use std::sync::Arc;

use kailash_core::{
    Error, ErrorKind, Map, Result, Retry, Value,
    exec::Timestamp,
    node::{Item, Origin},
};
use serde::{Serialize, de::DeserializeOwned};

/// The maximum nesting depth when decoding.
const MAX_DEPTH: usize = 256;
/// The maximum depth of a value. A record and an array add levels of their own.
const MAX_VALUE_DEPTH: usize = 248;

/// The parts of an item other than its value: its id, its time in microseconds, and its metadata map.
pub(in crate::flow) type ItemMetadata<M> = (Option<(u64, i64)>, Option<M>);

/// Returns the origin and metadata of `item`.
pub(in crate::flow) fn metadata(item: &Item) -> ItemMetadata<&Map> {
    (item.origin.map(|origin| (origin.id, origin.at.unix_micros())), item.meta.as_deref())
}

/// Builds an item from its metadata and its value.
pub(in crate::flow) fn item_from_parts((origin, meta): ItemMetadata<Map>, value: Value) -> Item {
    let origin = origin.map(|(id, at)| Origin { id, at: Timestamp::from_unix_micros(at) });
    Item { value, origin, meta: meta.map(Arc::new) }
}

/// Refuses a value that could be encoded but not decoded, and would block all items after it.
///
/// # Errors
/// Kind `Limit`, code `value.depth`.
pub(in crate::flow) fn check_depth(value: &Value) -> Result<()> {
    if !value.is_deeper(MAX_VALUE_DEPTH) {
        return Ok(());
    }
    let message = format!("a link cannot store or send a value of more than {MAX_VALUE_DEPTH} levels");
    Err(Error::new(ErrorKind::Limit, "value.depth", message)
        .with_retry(Retry::Never)
        .with_fixed_limit("flatten the value"))
}

/// Appends the encoding of `content` to `bytes`.
///
/// # Errors
/// Kind `Internal` if `content` cannot be serialized.
pub(in crate::flow) fn encode<T: Serialize>(bytes: &mut Vec<u8>, content: &T) -> Result<()> {
    rmp_serde::encode::write_named(bytes, content)
        .map_err(|error| Error::internal(format!("cannot encode flow data: {error}")))
}

/// Decodes the value at the start of `bytes` and advances the slice past it.
///
/// # Errors
/// Kind `Internal` if the bytes are not a valid `T`.
pub(in crate::flow) fn decode<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T> {
    let mut decoder = rmp_serde::Deserializer::new(*bytes);
    decoder.set_max_depth(MAX_DEPTH);
    let value = T::deserialize(&mut decoder).map_err(|error| decode_error(&error))?;
    *bytes = decoder.into_inner();
    Ok(value)
}

/// Returns a function that decodes the next value of `bytes`. It copies less than [`decode`], but does not report where
/// a value ends.
pub(in crate::flow) fn decoder<T: DeserializeOwned>(bytes: &[u8]) -> impl FnMut() -> Result<T> {
    let mut decoder = rmp_serde::Deserializer::from_read_ref(bytes);
    decoder.set_max_depth(MAX_DEPTH);
    move || T::deserialize(&mut decoder).map_err(|error| decode_error(&error))
}

fn decode_error(error: &rmp_serde::decode::Error) -> Error {
    Error::internal(format!("cannot decode flow data: {error}"))
}

/// Estimates the size of a value in bytes, including the data of images and arrays.
pub(in crate::flow) fn estimate_bytes(value: &Value) -> usize {
    match value {
        Value::Str(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Array(array) => 8 * array.len(),
        Value::List(list) => 16 * list.len() + list.first().map_or(0, estimate_bytes) * list.len(),
        Value::Map(map) => map.iter().map(|(_, value)| 32 + estimate_bytes(value)).sum(),
        _ => 16,
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Array, Numbers, Text};

    use super::*;

    #[test]
    fn deepest_accepted_value_is_decoded() {
        let array = Value::from(Array::new(Numbers::U8(vec![1].into())));
        let deepest = (0..MAX_VALUE_DEPTH).fold(array, |inner, _| Value::list(vec![inner]));
        check_depth(&deepest).unwrap();
        let mut bytes = Vec::new();
        encode(&mut bytes, &("key", [&deepest])).unwrap();
        let (_, slot) = decode::<(Text, Value)>(&mut &bytes[..]).unwrap();
        assert_eq!(slot, Value::list(vec![deepest]));
        assert_eq!(check_depth(&slot).unwrap_err().code(), "value.depth");
    }
}
