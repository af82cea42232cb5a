//! Keeping the journal within its bounds: runs are forgotten on request, and when they are old or too many.

use std::time::Duration;

use kailash_core::{Error, ErrorKind, Result, RunId, exec::Timestamp};
use kailash_edge::coordinate::Journals;
use tokio_util::sync::CancellationToken;

use super::{Kept, Runs};
use crate::host::clock::Retention;

/// How often is looked for runs to forget.
const EVERY: Duration = Duration::from_secs(60);

/// The same in the cluster, where there is less room.
const EVERY_IN_CLUSTER: Duration = Duration::from_secs(5);

/// The share of the room in the cluster from which on runs that ended are forgotten: three quarters.
const FULL: (u64, u64) = (3, 4);

/// How many runs of the cluster are forgotten at once.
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
                () = stop.cancelled() => return Ok(()),
            }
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
            if journals.leads()
                && let Err(error) = self.keep_cluster_within(kept, journals).await
            {
                tracing::warn!(%error, "runs of the cluster cannot be forgotten");
            }
            return;
        }
        let (ended, mut count, retention) = self.ended_runs(kept);
        for (run, at) in ended {
            let too_many = count > kept.section.keep_runs || kept.is_too_large();
            if too_many || retention.is_expired(at) {
                match self.forget(run).await {
                    Ok(()) => count -= 1,
                    Err(error) => tracing::warn!(%run, %error, "a run cannot be forgotten"),
                }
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
        journals.tidy().await?;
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
            journals.forget(some).await?;
        }
        Ok(())
    }
}
