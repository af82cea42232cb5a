//! Records: the changes of a replica as its storage holds them. Variant and field names are on disk.

use std::collections::BTreeMap;

use bytes::Bytes;
use kailash_core::{Result, Text};
use serde::{Deserialize, Serialize};

use crate::{
    Cursor, Dot, Hlc, MergeType, SessionId, VersionVector,
    cell::Delta,
    codec::{decode_deltas, put_delta, seal, unseal},
    garbage::{CopyPart, Floor},
    idempotency::LastWrites,
    lineage::Writer,
    table::Horizon,
};

/// One atomic change of a replica. Store its [bytes](Record::encode), and then [apply](crate::Replica::apply) it.
#[derive(Debug)]
pub struct Record {
    pub(crate) header: RecordHeader,
    pub(crate) deltas: Vec<Delta>,
    /// The encoded deltas, if they arrived that way.
    pub(crate) body: Option<Bytes>,
    pub(crate) arrival: Option<Arrival>,
}

/// What a batch tells about its sender. It is not stored, because it must not outlast a restore.
#[derive(Debug)]
pub(crate) struct Arrival {
    pub(crate) millis: u64,
    pub(crate) merged: Option<VersionVector>,
    pub(crate) copy: Option<CopyPart>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RecordHeader {
    /// The session that made the record, if it is that session's first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) begins: Option<(SessionId, MergeType)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) writers: Vec<Writer>,
    #[serde(default, skip_serializing_if = "LastWrites::is_empty")]
    pub(crate) keyed: LastWrites,
    pub(crate) clock: Hlc,
    pub(crate) origin: Origin,
    /// Whether garbage was collected among peers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) collected: bool,
    /// A floor that applies after the deltas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) floor: Option<Floor>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Origin {
    /// Writes of this replica, up to `last`.
    Local { last: Dot },
    /// A batch of `peer`, with the position after it and, if it completed a round that brought new
    /// writes, all that the peer had.
    Peer {
        peer: Text,
        cursor: Option<Cursor>,
        merged: Option<VersionVector>,
        /// Whether the peer's release collects garbage, if that or `collected` is news.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        collects: Option<bool>,
    },
    /// The first record of a snapshot.
    Snapshot(Box<SnapshotHead>),
    /// Cells of a snapshot. Each number is the distance from the sequence number of the cell before, or from `after`.
    Cells { after: u64, steps: Vec<u64> },
}

/// The state of a replica without its cells and writers.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotHead {
    pub(crate) merge: MergeType,
    pub(crate) sequence: u64,
    pub(crate) sessions: Vec<(SessionId, u64)>,
    pub(crate) last_write: Option<Dot>,
    pub(crate) merged: VersionVector,
    pub(crate) cursors: BTreeMap<Text, Cursor>,
    #[serde(default)]
    pub(crate) support: BTreeMap<Text, bool>,
    #[serde(default)]
    pub(crate) horizon: Horizon,
}

impl Record {
    pub(crate) fn new(header: RecordHeader, deltas: Vec<Delta>) -> Self {
        Self { header, deltas, body: None, arrival: None }
    }

    /// Returns whether the record must be stored. One that only advances a position can be fetched again, so an idle
    /// replica writes nothing.
    #[must_use]
    pub fn needs_storage(&self) -> bool {
        !matches!(self.header.origin, Origin::Peer { merged: None, collects: None, .. })
            || !self.deltas.is_empty()
            || !self.header.writers.is_empty()
            || !self.header.keyed.is_empty()
    }

    /// Returns the bytes to store.
    ///
    /// # Errors
    /// Kind `Internal`.
    pub fn encode(&self) -> Result<Bytes> {
        let mut encoded = Vec::new();
        let body = self.body.as_deref().unwrap_or_else(|| {
            self.deltas
                .iter()
                .for_each(|delta| put_delta(&mut encoded, &delta.key, &delta.field, &delta.cell));
            &encoded
        });
        seal(&self.header, body, self.header.collected).map(Bytes::from)
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self> {
        let (header, body) = unseal(bytes)?;
        Ok(Self::new(header, decode_deltas(&body)?))
    }
}
