//! A segmented write-ahead log, used for run journals, durable links, the Raft log and outboxes.
//!
//! ```text
//! append ──queue──> writer thread: encode queued records, write, one fdatasync, acknowledge     (group commit)
//!                                       │
//!            00000000000000000000.log   00000000000000000417.log   ...        (segments, named by first index)
//! ```
//! Records are opaque and numbered consecutively from 0. Acknowledged records survive a power loss. Opening a log
//! truncates a torn tail. Any other damage is an error, because the records after it were acknowledged. [`Salvage`]
//! reads the remaining records of a damaged log.

mod blobs;
mod disk;
mod preallocation;
mod queue;
mod read_only;
mod record;
mod recovery;
mod run_log;
mod runner;
mod salvage;
mod segment;
mod segment_log;
mod write_meter;
mod writer;

#[cfg(test)]
mod tests;

pub use blobs::FolderBlobStore;
pub use disk::{Disk, DiskFile, Folder, RESTORED_MARK, create_private_folder, disk_error};
#[doc(hidden)]
pub use preallocation::Preallocation;
pub use read_only::ReadOnlyFolder;
pub use run_log::SegmentRunLog;
pub use runner::{Runner, Work};
pub use salvage::{Damage, FoundRun, Salvage, Uncertainty, salvage_records};
pub use segment_log::{Appended, LogSettings, SegmentLog};
#[doc(hidden)]
pub use write_meter::WriteMeter;
