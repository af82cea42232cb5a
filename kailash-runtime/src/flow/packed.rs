//! Items as bytes, in MessagePack: the same in ledgers and between processes.

use std::sync::Arc;

use kailash_core::{
    Error, Map, Result, Value,
    exec::Timestamp,
    node::{Item, Origin},
};
use serde::{Serialize, de::DeserializeOwned};

/// How deep what is read may be: more than any value is.
const MAX_DEPTH: usize = 256;

/// What is known of an item beside its value: its number, its time in microseconds, and the rest.
pub(super) type Known<M> = (Option<(u64, i64)>, Option<M>);

/// What is known of `item`.
pub(super) fn known(item: &Item) -> Known<&Map> {
    (item.origin.map(|origin| (origin.id, origin.at.unix_micros())), item.meta.as_deref())
}

/// The item of which this is known.
pub(super) fn item((origin, meta): Known<Map>, value: Value) -> Item {
    let origin = origin.map(|(id, at)| Origin { id, at: Timestamp::from_unix_micros(at) });
    Item { value, origin, meta: meta.map(Arc::new) }
}

/// Writes `content` behind `bytes`.
///
/// # Errors
/// Kind `Internal`: what has no form.
pub(super) fn put<T: Serialize>(bytes: &mut Vec<u8>, content: &T) -> Result<()> {
    rmp_serde::encode::write_named(bytes, content)
        .map_err(|error| Error::internal(format!("something of a flow cannot be written: {error}")))
}

/// Reads what `bytes` begin with, and goes behind it.
///
/// # Errors
/// Kind `Internal`: something else is there.
pub(super) fn next<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T> {
    let mut reader = rmp_serde::Deserializer::new(*bytes);
    reader.set_max_depth(MAX_DEPTH);
    let read = T::deserialize(&mut reader).map_err(|error| unreadable(&error))?;
    *bytes = reader.into_inner();
    Ok(read)
}

/// A function that reads the next value of `bytes`, as [`next`] does. It copies less, but does not report where a value ends.
pub(super) fn reader<T: DeserializeOwned>(bytes: &[u8]) -> impl FnMut() -> Result<T> {
    let mut reader = rmp_serde::Deserializer::from_read_ref(bytes);
    reader.set_max_depth(MAX_DEPTH);
    move || T::deserialize(&mut reader).map_err(|error| unreadable(&error))
}

fn unreadable(error: &rmp_serde::decode::Error) -> Error {
    Error::internal(format!("something of a flow cannot be read: {error}"))
}
