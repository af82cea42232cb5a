//! Estimates the memory of MessagePack without decoding it: one byte can become a list or a map.

use std::fmt;

use kailash_core::{Result, Value};
use serde::{
    Deserialize, Deserializer,
    de::{Error, MapAccess, SeqAccess, Visitor},
};

use super::{PREFIX_BYTES, codec::from_msgpack};

const VALUE_BYTES: usize = size_of::<Value>();
/// The allocations of a list or a map, without its items.
const CONTAINER_BYTES: usize = 64;

/// Returns the memory that the values in `encoded` need besides their texts and bytes.
///
/// # Errors
/// Kind `Invalid`, code `uplink.message`.
pub(crate) fn footprint(encoded: &[u8]) -> Result<usize> {
    from_msgpack(encoded).map(|Footprint(bytes)| bytes)
}

/// Returns the [`footprint`] of an encoded record.
pub(crate) fn record_footprint(record: &[u8]) -> Result<usize> {
    footprint(record.get(PREFIX_BYTES..).unwrap_or_default())
}

struct Footprint(usize);

impl<'de> Deserialize<'de> for Footprint {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self(VALUE_BYTES))
    }
}

macro_rules! visit_scalars {
    ($($method:ident($($scalar:ty)?)),*) => {
        $(fn $method<E: Error>(self $(, _: $scalar)?) -> Result<Self, E> {
            Ok(self)
        })*
    };
}

impl<'de> Visitor<'de> for Footprint {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    visit_scalars! {
        visit_unit(), visit_bool(bool), visit_i64(i64), visit_u64(u64), visit_f64(f64), visit_str(&str), visit_bytes(&[u8])
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, content: D) -> Result<Self, D::Error> {
        content.deserialize_any(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        let mut bytes = self.0 + CONTAINER_BYTES;
        while let Some(Self(item)) = items.next_element()? {
            bytes += item;
        }
        Ok(Self(bytes))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self, A::Error> {
        let mut bytes = self.0 + CONTAINER_BYTES;
        while let Some((Self(name), Self(value))) = members.next_entry()? {
            bytes += name + value;
        }
        Ok(Self(bytes))
    }
}
