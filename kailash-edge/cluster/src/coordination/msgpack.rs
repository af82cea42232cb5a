//! MessagePack decoding of data from peers, with a nesting limit.
//!
//! The decoder recurses, even into unknown fields. Its default limit of 1,024 levels can overflow a thread's stack.

use rmp_serde::{Deserializer, decode::Error};
use serde::de::DeserializeOwned;

/// The nesting limit of messages and records. The values in them are opaque bytes and do not count.
const MAX_DEPTH: usize = 32;

/// Decodes a message or a record.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    decode_nested(bytes, MAX_DEPTH)
}

/// Decodes the record at the front of `bytes`, and advances past it.
pub(super) fn decode_next<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T, Error> {
    let mut reader = Deserializer::new(bytes);
    reader.set_max_depth(MAX_DEPTH);
    T::deserialize(&mut reader)
}

/// Decodes data that has fewer than `depth` levels.
pub(super) fn decode_nested<T: DeserializeOwned>(bytes: &[u8], depth: usize) -> Result<T, Error> {
    let mut reader = Deserializer::from_read_ref(bytes);
    reader.set_max_depth(depth);
    T::deserialize(&mut reader)
}
