//! Keeping the journal within its bounds: runs are forgotten on request, and when they are old or too many.

use std::{pin::pin, time::Duration};

use futures_util::future::join_all;
use kailash_core::{Error, ErrorKind, Result, RunId, exec::Timestamp};
use kailash_edge::coordination::Journals;
use tokio_util::sync::CancellationToken;

use super::{Kept, Runs, local_journal::LocalJournal};
use crate::host::clock::Retention;

/// How often is looked for runs to forget.
const EVERY: Duration = Duration::from_secs(60);

/// The same in the cluster, where there is less room.
const EVERY_IN_CLUSTER: Duration = Duration::from_secs(5);

/// The share of the room in the cluster from which on runs that ended are forgotten: three quarters.
const FULL: (u64, u64) = (3, 4);

/// The least time between two checks of the journal's size.
const SIZE_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// How many runs are forgotten at once.
const AT_ONCE: usize = 256;

/// How often is looked whether the journal still works.
const LOOK: Duration = Duration::from_secs(1);

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

impl Runs {
    /// Forgets a run that has ended.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; kind `Conflict`, code `run.open`, for one that has not ended.
    pub async fn forget(&self, run: RunId) -> Result<()> {
        if let Some((_, journals)) = self.in_cluster()
            && self.head(run)?.ended.is_none()
        {
            // Another host may have reported its end just now.
            journals.catch_up().await?;
            self.look_at(run, false).await?;
        }
        if self.head(run)?.ended.is_none() {
            let message = format!("run {run} has not ended");
            return Err(Error::new(ErrorKind::Conflict, "run.open", message).with_hint("cancel it first"));
        }
        if let Some(kept) = &self.0.kept {
            kept.journal.prune(run).await?;
        }
        let mut state = self.lock();
        state.table.remove(run);
        state.remembered.retain(|ended| ended.run != run);
        Ok(())
    }

    /// Keeps the journal within its bounds, until `stop`.
    pub(in crate::host) async fn forget_in_time(self, stop: CancellationToken) -> Result<()> {
        let Some(kept) = &self.0.kept else { return Ok(()) };
        let every = if kept.in_cluster().is_some() { EVERY_IN_CLUSTER } else { EVERY };
        loop {
            self.clear_stale_crashes();
            self.keep_within(kept).await;
            tokio::select! {
                () = tokio::time::sleep(every) => {}
                () = self.until_nearly_full(kept.local()) => {}
                () = stop.cancelled() => return Ok(()),
            }
        }
    }

    /// Waits until the journal needs trimming. Never returns if the cluster stores the journal.
    async fn until_nearly_full(&self, journal: Option<&LocalJournal>) {
        let Some(journal) = journal else { return std::future::pending().await };
        if journal.is_nearly_full() {
            // The last attempt did not free enough space, most often because open runs use it.
            tokio::time::sleep(LOOK).await;
        }
        loop {
            let mut changed = pin!(self.0.changed.notified());
            changed.as_mut().enable();
            if journal.is_nearly_full() {
                return;
            }
            tokio::time::sleep(SIZE_CHECK_INTERVAL).await;
            // A long run grows without beginning or ending.
            tokio::time::timeout(LOOK, changed).await.unwrap_or_default();
        }
    }

    /// Fails when the journal takes nothing more: no run could come to its end.
    pub(in crate::host) async fn watch_journal(self, stop: CancellationToken) -> Result<()> {
        let Some(kept) = &self.0.kept else { return Ok(()) };
        loop {
            if let Some(broken) = kept.broken() {
                return Err(broken);
            }
            tokio::select! {
                () = tokio::time::sleep(LOOK) => {}
                () = stop.cancelled() => return Ok(()),
            }
        }
    }

    async fn keep_within(&self, kept: &Kept) {
        if let Some(journals) = kept.in_cluster() {
            // One host does it for all.
            if journals.is_leader()
                && let Err(error) = self.keep_cluster_within(kept, journals).await
            {
                tracing::warn!(%error, "runs of the cluster cannot be forgotten");
            }
            return;
        }
        if let Some(journal) = kept.local()
            && let Err(error) = self.keep_local_within(kept, journal).await
        {
            tracing::warn!(%error, "cannot forget old runs");
        }
    }

    async fn keep_local_within(&self, kept: &Kept, journal: &LocalJournal) -> Result<()> {
        let mut is_making_room = journal.is_nearly_full();
        loop {
            let (ended, count, retention) = self.ended_runs(kept);
            let mut runs = count.saturating_sub(kept.section.keep_runs);
            let mut bytes = if is_making_room { journal.excess() } else { 0 };
            let mut gone = Vec::new();
            for (run, at) in ended {
                if runs > 0 || bytes > 0 || retention.is_expired(at) {
                    runs = runs.saturating_sub(1);
                    bytes -= if bytes > 0 { journal.bytes_of(run).min(bytes) } else { 0 };
                    gone.push(run);
                }
            }
            // Together they share one sync of the disk.
            for some in gone.chunks(AT_ONCE) {
                let errors = join_all(some.iter().map(|run| self.forget(*run)))
                    .await
                    .into_iter()
                    .filter_map(Result::err);
                // A client may be deleting one of them.
                let mut failures =
                    errors.filter(|error| !matches!(error.kind(), ErrorKind::Missing | ErrorKind::Conflict));
                failures.next().map_or(Ok(()), Err)?;
            }
            if is_making_room {
                journal.compact().await?;
            }
            // Blobs that other runs share were not freed, and new runs have come.
            is_making_room = journal.is_nearly_full();
            if gone.is_empty() || bytes > 0 || !is_making_room {
                return Ok(());
            }
        }
    }

    /// The runs that have ended, the oldest first, how many runs there are, and which are too old.
    fn ended_runs(&self, kept: &Kept) -> (Vec<(RunId, Timestamp)>, usize, Retention) {
        let retention = self.0.clock.retention(DAY * kept.section.keep_days);
        let state = self.lock();
        (state.table.ended().collect(), state.table.len(), retention)
    }

    /// Forgets runs of the cluster, many at a time: each time costs a majority's answer. The hosts learn of it as of all else.
    async fn keep_cluster_within(&self, kept: &Kept, journals: &Journals) -> Result<()> {
        journals.remove_orphans().await?;
        let (ended, count, retention) = self.ended_runs(kept);
        let mut runs = count.saturating_sub(kept.section.keep_runs);
        let (share, of) = FULL;
        let mut bytes = journals.bytes()?.saturating_sub(kept.section.cluster_bytes / of * share);
        let mut gone = Vec::new();
        for (run, at) in ended {
            if runs == 0 && bytes == 0 && !retention.is_expired(at) {
                continue;
            }
            (runs, bytes) = (runs.saturating_sub(1), bytes.saturating_sub(journals.bytes_of(run)?));
            gone.push(run);
        }
        for some in gone.chunks(AT_ONCE) {
            journals.delete_runs(some).await?;
        }
        Ok(())
    }
}
