//! What a flow keeps on disk: ledgers, the commit log, its layout, dead letters and the record of its end.

pub(super) mod carried_key;
pub(super) mod codec;
pub(super) mod commit_gate;
pub(super) mod completion;
pub(super) mod dead_letters;
pub(super) mod dedup;
pub(super) mod disk_writes;
pub(super) mod durable;
pub(super) mod layout;
pub(super) mod layout_index;
pub(super) mod partition_key;
pub(super) mod router;
pub(super) mod set_aside;
pub(super) mod shape;

use kailash_core::{Error, ErrorKind};

/// Returns the error of all work that a cancellation abandons, from a write that waits up to the flow itself.
pub(super) fn cancelled() -> Error {
    Error::new(ErrorKind::Cancelled, "flow.cancelled", "the flow was cancelled")
}
