//! What a member keeps on its disk: its identity, its vote, the log, and snapshots of the state.
//!
//! ```text
//! member.N   who this is                          Sealed
//! vote.N     whom it voted for, and when          Sealed
//! purged.N   up to where the log was forgotten    Sealed
//! I.log      the log                              SegmentLog: one writer, group commit, torn tail cut
//! I-N.snap   the state as of log index I          Table
//! ```
//! Nothing that was answered is ever only in memory. Damage is refused when it is found, with a way out.

mod backlog;
mod entry;
mod history;
mod incoming;
mod kept;
mod log;
mod machine;
mod room;
mod sealed;
mod snapshot;
#[cfg(test)]
mod tests;
mod timed;
mod touched;

use kailash_core::{
    Error, Result,
    log::{Disk, disk_error},
};

pub use history::{History, Lost};
pub use log::LogStore;
pub use machine::MachineStore;
pub(in crate::coordinate) use sealed::Sealed;
pub use snapshot::SnapshotFile;
pub(in crate::coordinate) use timed::TimedDisk;
pub use touched::Touched;

/// Converts an error for openraft.
fn io(error: Error) -> std::io::Error {
    std::io::Error::other(error)
}

/// Syncs every file. A killed process leaves writes in the page cache, and the next one treats what it reads as durable.
///
/// # Errors
/// Failing storage.
pub(in crate::coordinate) fn sync_files(disk: &dyn Disk) -> Result<()> {
    for name in disk.list().map_err(|error| disk_error(&error, "the folder of the cluster"))? {
        // A file that cannot be opened is reported when it is read.
        if let Ok(file) = disk.open(&name) {
            file.sync().map_err(|error| disk_error(&error, &format!("the file {name}")))?;
        }
    }
    Ok(())
}

/// Runs blocking work on the blocking pool; inline on an executor with one thread, as simulations need it.
///
/// `block_in_place` would move the worker to another thread each time, and malloc keeps an arena for each of those threads.
pub(in crate::coordinate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    use tokio::runtime::{Handle, RuntimeFlavor};
    if !Handle::try_current().is_ok_and(|handle| handle.runtime_flavor() == RuntimeFlavor::MultiThread) {
        return work();
    }
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(Error::internal(format!("a storage task has failed: {error}"))))
}
