//! The last write of each source that may repeat it. Field names are on disk and on the wire.
//!
//! The keys travel in the headers of records and batches, so each is stored with its write, and follows it to the peers.

use serde::{Deserialize, Serialize};

use crate::{Dot, Hlc};

/// For how many sources a replica knows the last write.
const MAX_SOURCES: usize = 1024;

/// Names a write of a source that makes one write at a time, and repeats only its last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyKey {
    source: u64,
    number: u64,
}

impl IdempotencyKey {
    /// Creates the key of the write `number` of `source`.
    #[must_use]
    pub fn new(source: &str, number: u64) -> Self {
        let hash = blake3::hash(source.as_bytes());
        Self { source: u64::from_le_bytes(std::array::from_fn(|index| hash.as_bytes()[index])), number }
    }

    /// Returns whether both keys are of one source.
    #[must_use]
    pub fn has_source_of(self, other: Self) -> bool {
        self.source == other.source
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct KeyedWrite {
    pub(crate) key: IdempotencyKey,
    pub(crate) dot: Dot,
    pub(crate) stamp: Hlc,
}

/// One write for each source, in the order of their arrival.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct LastWrites(pub(crate) Vec<KeyedWrite>);

impl LastWrites {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, key: IdempotencyKey) -> bool {
        self.0.iter().any(|write| write.key == key)
    }

    /// Returns whether `write` is later than the known one of its source, which may have moved to another host since.
    pub(crate) fn is_news(&self, write: &KeyedWrite) -> bool {
        !self.0.iter().any(|known| known.key.has_source_of(write.key) && known.stamp >= write.stamp)
    }

    pub(crate) fn insert(&mut self, write: KeyedWrite) {
        self.0.retain(|known| !known.key.has_source_of(write.key));
        if self.0.len() >= MAX_SOURCES {
            self.0.remove(0);
        }
        self.0.push(write);
    }
}
