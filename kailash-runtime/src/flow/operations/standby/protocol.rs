//! The messages between the owner of a part and a standby.
//!
//! ```text
//! standby   Positions ─────────> Positions ──────────────────> Stored ──> Stored ──> Prepared
//! owner               Rewind ──>           Begin ──> Records ──> Records ──> Prepare
//! ```

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, FormatVersion, Text};
use serde::{Deserialize, Serialize};

/// The version of the protocol.
pub(super) const FORMAT: FormatVersion = FormatVersion::new(1, 0);

/// A message from the owner to a standby.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum OwnerMessage {
    /// How each ledger must change before records follow. The standby reports its positions again.
    Rewind(Vec<Adjustment>),
    /// Records follow. The copy is complete once its ledgers have reached these ends.
    Begin(Vec<u64>),
    /// The body holds records.
    Records(RecordsHeader),
    /// Load the state into memory, and hash these ranges of records, one for each ledger or none at all.
    Prepare(Vec<(u64, u64)>),
}

/// Describes the records in a chunk: the ledger, the index of the first record, the index before which records may be
/// purged, the index before which they are released, and their lengths. It is sent for each checkpoint, so it has no names.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RecordsHeader(pub usize, pub u64, pub u64, pub u64, pub Vec<u32>);

/// A message from a standby to the owner.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum StandbyMessage {
    /// The protocol version, the position of each ledger, and whether the copy is complete.
    Positions(FormatVersion, Vec<LedgerPosition>, bool),
    /// The end of each ledger on disk, and whether the copy is complete.
    Stored(Vec<u64>, bool),
    /// The hash of the requested ranges.
    Prepared(Bytes),
    /// The code and message of the error that ends the session.
    Refused(Text, Text),
}

/// What a standby has of one ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LedgerPosition {
    pub(super) first: u64,
    pub(super) next: u64,
    /// The epoch of the last record, unless the ledger is empty.
    pub(super) last_epoch: Option<u64>,
    /// An index before which an owner has released all records. It is forgotten at a restart.
    pub(super) released: u64,
}

/// The change that makes a standby's ledger a prefix of the owner's, or brings it closer to that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Adjustment {
    Keep,
    /// Delete the records from `next` on, and those of epochs after `epoch`.
    Truncate {
        next: u64,
        epoch: u64,
    },
    /// Delete all records, and continue at this index.
    Restart(u64),
}

/// Converts a refusal of a standby into an error.
pub(super) fn refusal(code: &str, message: &str) -> Error {
    Error::new(ErrorKind::Unavailable, code.to_owned(), message)
}

pub(super) fn unexpected(what: &str) -> Error {
    Error::new(ErrorKind::Unavailable, "standby.protocol", format!("a standby stream has {what}"))
}
