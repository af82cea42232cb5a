//! Receives a snapshot from the leader. Its file becomes valid only when Raft installs it.
//!
//! Raft may reject the snapshot. If it accepts it, it first saves the leader's vote and truncates conflicting entries.
//! A restart that loaded the file before that would revert to an older state, or find a state that contradicts its log.
//! So the file stays unsealed until it is installed, and a restart removes it like any unfinished table.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use kailash_core::{Result, log::Disk};

use super::{SnapshotFile, snapshot::unusable};
use crate::table::TableCopy;

/// A snapshot that is being received.
pub(in crate::coordination) struct IncomingSnapshot {
    copy: TableCopy,
    guard: RemovalGuard,
}

impl IncomingSnapshot {
    /// Creates the file `name`.
    ///
    /// # Errors
    /// Storage failures.
    pub(super) fn create(disk: Arc<dyn Disk>, name: String) -> Result<Self> {
        let copy = TableCopy::create(&*disk, &name)?;
        Ok(Self { copy, guard: RemovalGuard { disk, name, is_armed: AtomicBool::new(true) } })
    }

    /// Appends the next bytes of the file.
    ///
    /// # Errors
    /// Storage failures.
    pub(in crate::coordination) fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.copy.write(bytes)
    }

    /// Syncs and verifies the file. It is removed when the snapshot is dropped without being installed.
    ///
    /// # Errors
    /// Code `table.damaged` or `format.newer` for an unusable file; storage failures.
    pub(in crate::coordination) fn finish(self) -> Result<SnapshotFile> {
        let table = self.copy.finish()?.ok_or_else(|| unusable(&self.guard.name, "it is incomplete"))?;
        table.verify()?;
        Ok(SnapshotFile { table: Arc::new(table), received: Some(Arc::new(self.guard)) })
    }
}

/// Removes the file of a snapshot that is not installed: the transfer was interrupted, or Raft ignored it.
pub(super) struct RemovalGuard {
    disk: Arc<dyn Disk>,
    name: String,
    is_armed: AtomicBool,
}

impl RemovalGuard {
    /// Keeps the file.
    pub(super) fn disarm(&self) {
        self.is_armed.store(false, Ordering::Relaxed);
    }
}

impl Drop for RemovalGuard {
    fn drop(&mut self) {
        if *self.is_armed.get_mut()
            && let Err(error) = self.disk.remove(&self.name)
        {
            tracing::warn!(target: "kailash_edge::coordinate::store::incoming", %error, file = self.name, "cannot remove an unused snapshot; the next start does");
        }
    }
}
