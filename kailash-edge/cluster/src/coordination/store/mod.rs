//! The persistent storage of a member: identity, vote, Raft log and snapshots.
//!
//! ```text
//! member.N   the member's identity                ChecksummedFile
//! vote.N     its last vote, with the term         ChecksummedFile
//! purged.N   the id of the last purged entry      ChecksummedFile
//! committed  the id of the last committed entry   CommitMark: not synced
//! restored   present until it has caught up       empty, or `backup`
//! I.log      the log                              SegmentLog: one writer, group commit, torn tail truncated
//! I-N.snap   the state as of log index I          Table
//! ```
//! Acknowledged data is never only in memory. Damaged data is rejected when it is detected, with a hint for recovery.

mod backlog;
mod changed_runs;
mod checksummed_file;
mod commit_mark;
mod disk_full;
mod entry;
mod history;
mod incoming_snapshot;
mod key_store;
mod log;
mod machine;
mod snapshot;
#[cfg(test)]
mod tests;
mod timed_disk;

use kailash_core::{
    Error, Result,
    log::{Disk, disk_error},
};

pub use changed_runs::ChangedRuns;
pub(in crate::coordination) use checksummed_file::ChecksummedFile;
pub use history::{History, HistoryGap};
pub use log::LogStore;
pub use machine::MachineStore;
pub use snapshot::SnapshotFile;
pub(in crate::coordination) use timed_disk::TimedDisk;

/// Converts an error for openraft.
fn io(error: Error) -> std::io::Error {
    std::io::Error::other(error)
}

/// Syncs every file. A killed process leaves writes in the page cache, and the next one treats what it reads as durable.
///
/// # Errors
/// Storage failures.
pub(in crate::coordination) fn sync_files(disk: &dyn Disk) -> Result<()> {
    for name in disk.list().map_err(|error| disk_error(&error, "the folder of the cluster"))? {
        // A file that cannot be opened is reported when it is read.
        if let Ok(file) = disk.open(&name) {
            file.sync().map_err(|error| disk_error(&error, &format!("the file {name}")))?;
        }
    }
    Ok(())
}

/// Runs blocking work on the blocking pool. On a single-threaded executor it runs inline, which simulations require.
///
/// `block_in_place` would move the worker to another thread each time, and malloc keeps an arena for each of those threads.
pub(in crate::coordination) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    use tokio::runtime::{Handle, RuntimeFlavor};
    if !Handle::try_current().is_ok_and(|handle| handle.runtime_flavor() == RuntimeFlavor::MultiThread) {
        return work();
    }
    crate::task::blocking(work).await
}
