//! Purges the entries that a durable snapshot covers.
//!
//! openraft sends no heartbeats while it waits for a purge. A purge syncs several times, which can outlast the election
//! timeout on a slow disk. The store therefore hides the entries at once, and a task deletes them from the disk. If the
//! power fails before that, the log still has the entries at the next start, and a later purge deletes them.
//!
//! A purge may also overtake earlier appends, because those may be waiting for the disk space that it frees.

use std::{io, sync::Arc};

use kailash_core::{Error, locks::MutexExt};
use tokio::task::JoinHandle;

use super::Inner;
use crate::coordination::{raft::LogId, store::io as io_error};

impl Inner {
    /// Removes the entries up to and including `upto`.
    pub(super) async fn purge(self: &Arc<Self>, upto: LogId) -> io::Result<()> {
        self.wait_for_queue().await?;

        let covers_all = {
            let mut state = self.state.locked();
            let covers_all = state.last.is_none_or(|last| last.index <= upto.index);
            state.purged = Some(upto);
            state.first_index = upto.index + 1;
            state.last = state.last.max(Some(upto));
            state.evict(|index| index <= upto.index);
            covers_all
        };

        if covers_all {
            // The log starts again at another index, so the next append must not begin before that has happened.
            let _pause = self.election_pause.for_entries();
            self.wait_for_purges().await;
            self.store_purged(upto).await?;
            let restarted = self.log.restart(upto.index + 1).map_err(io_error)?;
            return self.wait_for_writer(restarted).await.map(drop);
        }

        let mut purge_task = self.purge_task.locked();
        let previous = purge_task.take();
        *purge_task = Some(tokio::spawn(Arc::clone(self).purge_in_background(upto, previous)));
        Ok(())
    }

    /// Waits until no purge writes to the disk any more.
    pub(super) async fn wait_for_purges(&self) {
        let latest = self.purge_task.locked().take();
        self.join_purge(latest).await;
    }

    /// Deletes the entries up to `upto` from the disk, after the `previous` purge. A failure stops the member at its next
    /// write.
    async fn purge_in_background(self: Arc<Self>, upto: LogId, previous: Option<JoinHandle<()>>) {
        self.join_purge(previous).await;

        if let Err(error) = self.delete_segments(upto).await {
            self.backlog.fail(Error::internal(format!("cannot purge the log: {error}")));
        }
    }

    /// Waits for the `task` of a purge, if there is one.
    async fn join_purge(&self, task: Option<JoinHandle<()>>) {
        if let Some(task) = task
            && let Err(error) = task.await
        {
            self.backlog.fail(Error::internal(format!("a purge of the log was interrupted: {error}")));
        }
    }

    /// Deletes the files of the log that contain only entries up to `upto`.
    async fn delete_segments(self: &Arc<Self>, upto: LogId) -> io::Result<()> {
        // The purge is recorded first. Otherwise the next start would report the missing entries as damage.
        self.store_purged(upto).await?;

        self.wait_for_queue().await?;
        let deleted = self.log.purge(upto.index + 1).map_err(io_error)?;
        self.wait_for_writer(deleted).await.map(drop)
    }

    /// Records on the disk that the log starts after `upto`.
    async fn store_purged(self: &Arc<Self>, upto: LogId) -> io::Result<()> {
        let inner = Arc::clone(self);
        self.disk_full.run(move || inner.purged_file.locked().store(&upto)).await.map_err(io_error)
    }
}
