//! The writes that may be repeated, by their idempotency keys. Field names are on disk and on the wire.
//!
//! The keys travel in the headers of records and batches, so each is stored with its write, and follows it to the peers.
//! A replica that the write has not reached accepts its repetition, and subtracts that again when the write arrives:
//!
//! ```text
//! a   1 ── 2 ── 3              the last write of a source
//! b             3 ── 4 ── 5    is the first of its successor, so a replica keeps those two of each source
//! ```

use std::collections::HashMap;

use kailash_core::Text;
use serde::{Deserialize, Serialize};

use crate::{Change, Dot, Hlc, Replica, Write};

/// How many keys with a source a replica keeps, and how many without one.
const MAX_KEYS: usize = 1024;

/// Names a write, so that it takes effect once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyKey {
    id: u64,
    source: Option<u64>,
}

fn hash(text: &str) -> u64 {
    let hash = blake3::hash(text.as_bytes());
    u64::from_le_bytes(std::array::from_fn(|index| hash.as_bytes()[index]))
}

impl IdempotencyKey {
    /// Creates the key of the write `id`.
    #[must_use]
    pub fn new(id: &str) -> Self {
        Self { id: hash(id), source: None }
    }

    /// Names a source that makes one write at a time, on one replica. Only its last write may be repeated: by itself,
    /// or as the first write of another source. A busy source then displaces no other keys.
    #[must_use]
    pub fn with_source(self, source: &str) -> Self {
        Self { source: Some(hash(source)), ..self }
    }

    /// Returns whether both keys name the same write.
    #[must_use]
    pub fn repeats(self, other: Self) -> bool {
        self.id == other.id
    }

    /// Returns whether both keys are of one source.
    #[must_use]
    pub fn has_source_of(self, other: Self) -> bool {
        self.source.is_some() && self.source == other.source
    }

    /// Returns the position of the key among `known`, oldest first, that must make room for this one. Keys with and
    /// without a source each have the `limit`, so that requests cannot displace the keys of flows.
    pub fn displaces(self, known: impl Iterator<Item = Self>, limit: usize) -> Option<usize> {
        let mut alike = known.enumerate().filter(|(_, key)| key.source.is_some() == self.source.is_some());
        let (oldest, _) = alike.next()?;
        (1 + alike.count() >= limit).then_some(oldest)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct KeyedWrite {
    pub(crate) key: IdempotencyKey,
    pub(crate) dot: Dot,
    pub(crate) stamp: Hlc,
    /// Set for an addition that may repeat one on another replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) undo: Option<Undo>,
}

/// The addition that takes another one back.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Undo {
    entry: Text,
    amount: i64,
}

impl Undo {
    pub(crate) fn of(write: &Write) -> Option<Self> {
        let Change::Add(amount) = write.change else { return None };
        Some(Self { entry: write.key.clone(), amount: amount.checked_neg()? })
    }
}

/// The writes whose keys a replica knows, in the order of their arrival.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct LastWrites(pub(crate) Vec<KeyedWrite>);

impl LastWrites {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = IdempotencyKey> {
        self.0.iter().map(|write| write.key)
    }

    /// Returns whether neither `write` nor a later one of its source is known.
    pub(crate) fn is_news(&self, write: &KeyedWrite) -> bool {
        let is_later = |known: &KeyedWrite| known.key.has_source_of(write.key) && known.stamp > write.stamp;
        !self.0.iter().any(|known| known.dot == write.dot || is_later(known))
    }

    pub(crate) fn insert(&mut self, write: KeyedWrite) {
        self.0.retain(|known| known.undo.is_some() || !known.key.has_source_of(write.key));
        let displaced = write.key.displaces(self.keys(), MAX_KEYS);
        if let Some(position) = displaced {
            self.0.remove(position);
        }
        self.0.push(write);
    }
}

impl Replica {
    /// Returns the writes that take back the additions of this host which another replica has counted too.
    pub(crate) fn corrections(&self) -> Vec<Write> {
        // Of the writes with one key, all replicas let that of the lowest rank stand.
        let rank = |write: &KeyedWrite| (write.undo.is_some(), write.stamp, write.dot);
        // A key can arrive some batches ahead of its write.
        let merged = || self.keyed.0.iter().filter(|write| self.lineage.includes(&self.merged, write.dot));
        let mut lowest = HashMap::new();
        for write in merged() {
            let known = lowest.entry(write.key.id).or_insert_with(|| rank(write));
            *known = rank(write).min(*known);
        }
        let correction = |write: &KeyedWrite| {
            let Undo { entry, amount } = write.undo.as_ref()?;
            // Its own key outlasts that of `write`, so the correction is made once.
            let id = hash(&write.dot.to_string());
            let key = IdempotencyKey { id, source: write.key.source.and(Some(id)) };
            let is_due = !self.keyed.keys().any(|known| key.repeats(known));
            is_due.then(|| Write {
                idempotency_key: Some(key),
                ..Write::new(entry.clone(), Change::Add(*amount))
            })
        };
        merged()
            .filter(|write| lowest.get(&write.key.id) != Some(&rank(write)))
            .filter(|write| self.lineage.host(write.dot) == self.settings.host)
            .filter_map(correction)
            .collect()
    }
}
