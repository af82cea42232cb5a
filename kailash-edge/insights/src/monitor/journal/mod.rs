//! The monitor's journal: a log of samples with rolling snapshots of each series, for crash recovery.
//!
//! ```text
//! flush:  samples since the last flush │ snapshots of the next few series │ alerts and settings if they changed
//!          └──────── ... one round: one snapshot of every series ... ────────┘ ──> earlier records can be purged
//! ```
//! Snapshots are written at the byte rate of samples. The log therefore stays within a few times the size of the store,
//! and an idle host writes nothing. Any suffix of the log that contains a complete round restores the full state: a
//! snapshot replaces its series, and samples are appended.

mod entry;
mod replay;
mod storage;
mod writer;

#[cfg(test)]
mod tests;

pub use replay::{Replay, ReplayError};
#[doc(hidden)]
pub use storage::rename_damaged;
pub use storage::{JournalStorage, RestoredMonitor};
pub use writer::Flush;

pub(crate) use replay::MIN_VALID_CLOCK;
pub(super) use writer::JournalBuffer;
