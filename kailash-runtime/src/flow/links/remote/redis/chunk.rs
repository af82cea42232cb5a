//! The format and limits of a chunk, the unit of transfer of a connection over Redis.
//!
//! ```text
//! │ bytes that the sender has received │ payload │      an empty chunk without a header closes the connection
//!   8 bytes, little-endian
//! ```

use tokio::sync::watch;

/// The size of the header.
pub(super) const HEADER_BYTES: usize = 8;

/// The maximum payload size, so that a chunk has at most 256 KiB.
pub(super) const MAX_PAYLOAD_BYTES: usize = (256 << 10) - HEADER_BYTES;

/// The number of unacknowledged bytes at which a sender waits.
pub(super) const WINDOW_BYTES: u64 = 16 << 20;

/// The field of a stream entry that holds the chunk.
pub(super) const FIELD: &str = "c";

/// How long the keys of a dead process remain.
pub(super) const KEY_TTL_SECS: u64 = 60;

/// Returns the stream entry id of chunk `number`. Ids are consecutive, so that the reader detects a lost chunk.
pub(super) fn entry_id(number: u64) -> String {
    format!("{number}-0")
}

/// The number of bytes that each endpoint has acknowledged to the other.
#[derive(Default)]
pub(super) struct ReceivedBytes {
    pub(super) local: watch::Sender<u64>,
    pub(super) remote: watch::Sender<u64>,
}
