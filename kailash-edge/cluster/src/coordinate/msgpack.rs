//! Reading MessagePack that peers wrote, with a limit on nesting.
//!
//! The reader recurses, also into fields that it does not know. Its own limit of 1,024 levels can exhaust the stack of a thread.

use rmp_serde::{Deserializer, decode::Error};
use serde::de::DeserializeOwned;

/// The nesting limit of messages and records. The values in them are opaque bytes and do not count.
const MAX_DEPTH: usize = 32;

/// Reads a message or a record.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    decode_nested(bytes, MAX_DEPTH)
}

/// Reads the record at the front of `bytes`, and moves behind it.
pub(super) fn decode_next<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T, Error> {
    let mut reader = Deserializer::new(bytes);
    reader.set_max_depth(MAX_DEPTH);
    T::deserialize(&mut reader)
}

/// Reads data that has fewer than `depth` levels.
pub(super) fn decode_nested<T: DeserializeOwned>(bytes: &[u8], depth: usize) -> Result<T, Error> {
    let mut reader = Deserializer::from_read_ref(bytes);
    reader.set_max_depth(depth);
    T::deserialize(&mut reader)
}
