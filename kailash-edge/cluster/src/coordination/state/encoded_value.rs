//! The MessagePack encoding of replicated values.

use bytes::Bytes;
use kailash_core::{Error, Result, Value};
use serde::{Deserialize, Serialize};

use crate::coordination::msgpack;

/// The nesting limit of a replicated value: twice that of JSON and of expressions.
const MAX_DEPTH: usize = 256;
/// The levels that an array, and a list to which the value is appended, can add.
const SPARE_DEPTH: usize = 6;

/// A value in MessagePack. Members store and forward it without decoding it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Encoded(pub Bytes);

impl Encoded {
    /// Encodes `value`.
    ///
    /// # Errors
    /// Kind `Invalid`, code `value.depth`, if the value is nested too deeply.
    pub fn of(value: &Value) -> Result<Self> {
        let max_depth = MAX_DEPTH - SPARE_DEPTH;
        if value.is_deeper(max_depth) {
            return Err(Error::invalid("value.depth", format!("the value has more than {max_depth} levels"))
                .with_fixed_limit("flatten the value"));
        }
        Self::of_any_depth(value)
    }

    /// Encodes a value that is already stored, or that the caller reads back itself.
    pub(crate) fn of_any_depth(value: &Value) -> Result<Self> {
        let bytes = rmp_serde::to_vec_named(value);
        bytes
            .map(|bytes| Self(bytes.into()))
            .map_err(|error| Error::invalid("value.depth", error.to_string()))
    }

    /// Decodes the value.
    ///
    /// # Errors
    /// Kind `Internal` if the bytes are not a valid value.
    pub fn value(&self) -> Result<Value> {
        msgpack::decode_nested(&self.0, MAX_DEPTH)
            .map_err(|error| Error::internal(format!("cannot decode a replicated value: {error}")))
    }

    /// Returns the encoded size, in bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether there are no bytes. A valid value is never empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
