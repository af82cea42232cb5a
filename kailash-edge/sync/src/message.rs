//! The two messages between replicas. Field names are on the wire.
//!
//! Either may be lost, repeated or delayed. The side that has no way to connect can ask the other for its pull.

use bytes::{BufMut, Bytes};
use kailash_core::{Result, exec::BlobRef};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    MergeType, SessionId, VersionVector,
    cell::Delta,
    codec::{damaged, decode_deltas, seal, unseal},
    garbage::Floor,
    idempotency::LastWrites,
    lineage::Writer,
    value::references,
};

/// The size of a round's first batch, which a slow link must be able to finish.
pub(crate) const FIRST_BATCH_BYTES: u32 = 64 << 10;

/// The size up to which the batches of a round grow. A batch may exceed it by one cell.
pub(crate) const MAX_BATCH_BYTES: u32 = 4_000_000;

/// A position in the changes of one replica. The default is the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The replica's last session that had changed it, and its last sequence number then. A replica that was restored
    /// from a backup does not have that history, and starts over.
    pub(crate) session: SessionId,
    pub(crate) head: u64,
    /// The sequence number of the last change that was passed.
    pub(crate) sequence: u64,
    /// The number of writers that were passed.
    pub(crate) writers: u64,
    /// The id of the copy that this position belongs to. It is never stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) copy: Option<u64>,
}

/// A request for the changes that the sender lacks. It also acknowledges all that the sender has stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pull {
    pub(crate) session: SessionId,
    pub(crate) merge: MergeType,
    pub(crate) cursor: Cursor,
    /// The writes that the sender has, from any peer. They are left out, so that nothing is echoed.
    pub(crate) merged: VersionVector,
    pub(crate) max_bytes: u32,
    /// The checksum of the sender's floor. `None` if its release does not collect garbage.
    #[serde(default)]
    pub(crate) floor: Option<u64>,
}

impl Pull {
    /// Limits the reply to about `bytes`, up to 4 MB.
    #[must_use]
    pub fn with_max_bytes(mut self, bytes: u32) -> Self {
        self.max_bytes = bytes;
        self
    }

    /// Returns the bytes to send.
    ///
    /// # Errors
    /// Kind `Internal`.
    pub fn encode(&self) -> Result<Bytes> {
        encode(self, &[], false)
    }

    /// Reads a pull.
    ///
    /// # Errors
    /// Code `sync.damaged` or `format.newer`.
    pub fn decode(bytes: Bytes) -> Result<Self> {
        Ok(decode(bytes)?.0)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct BatchHeader {
    /// The session and the cursor of the pull.
    pub(crate) requester: SessionId,
    pub(crate) from: Cursor,
    pub(crate) to: Cursor,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) writers: Vec<Writer>,
    #[serde(default, skip_serializing_if = "LastWrites::is_empty")]
    pub(crate) keyed: LastWrites,
    /// All writes that the sender has, if no change follows this batch.
    pub(crate) merged: Option<VersionVector>,
    /// The sender's wall clock.
    pub(crate) sent_millis: u64,
    /// Whether the sender's release collects garbage.
    #[serde(default)]
    pub(crate) collects: bool,
    /// Whether it or one of its peers has done so.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) collected: bool,
    /// Its floor, if the requester has another and no change follows this batch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) floor: Option<Floor>,
}

/// The reply to a [`Pull`]: the next changed cells.
#[derive(Clone, Debug)]
pub struct Batch {
    pub(crate) header: BatchHeader,
    pub(crate) deltas: Vec<Delta>,
    pub(crate) body: Bytes,
}

impl Batch {
    /// Reads a batch, and verifies its checksum.
    ///
    /// # Errors
    /// Code `sync.damaged` or `format.newer`.
    pub fn decode(bytes: Bytes) -> Result<Self> {
        let (header, body) = decode(bytes)?;
        Ok(Self { header, deltas: decode_deltas(&body)?, body })
    }

    /// Returns whether the sender had no more changes.
    #[must_use]
    pub fn is_last(&self) -> bool {
        self.header.merged.is_some()
    }

    /// Returns the number of deltas.
    #[must_use]
    pub fn len(&self) -> usize {
        self.deltas.len()
    }

    /// Returns whether there are no deltas.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.deltas.is_empty()
    }

    /// Returns the key of each delta.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.deltas.iter().map(|delta| delta.key.as_str())
    }

    /// Returns the artifacts that its values [refer](crate::reference()) to.
    pub fn references(&self) -> impl Iterator<Item = BlobRef> {
        self.deltas.iter().flat_map(|delta| references(&delta.cell))
    }
}

/// Seals a message, and appends its CRC-32.
pub(crate) fn encode(header: &impl Serialize, body: &[u8], is_collected: bool) -> Result<Bytes> {
    let mut bytes = seal(header, body, is_collected)?;
    bytes.put_u32_le(crc32fast::hash(&bytes));
    Ok(bytes.into())
}

fn decode<T: DeserializeOwned>(mut bytes: Bytes) -> Result<(T, Bytes)> {
    let checksum = bytes.split_off(bytes.len().saturating_sub(4));
    if checksum[..] != crc32fast::hash(&bytes).to_le_bytes() {
        return Err(damaged("the checksum of the message does not match"));
    }
    unseal(bytes)
}
