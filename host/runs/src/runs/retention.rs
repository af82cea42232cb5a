//! Enforces the retention limits of the journal, and deletes runs on request.

use std::{
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use kailash_core::{Error, ErrorKind, Result, RunId, RunStatus, exec::Timestamp, locks::MutexExt};
use kailash_host_base::{clock::RetentionCutoff, config::JournalSection};
use kailash_runtime::task::next_tick;
use tokio::sync::futures::Notified;
use tokio_util::sync::CancellationToken;

use super::{RunStorage, RunStore, local_journal::LocalJournal};

/// How often the retention limits are enforced.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// The same interval for journals in the cluster, which has less space.
const CLUSTER_SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// The minimum time between two checks of the journal's size.
const SIZE_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// How many runs are deleted in one batch.
const DELETE_BATCH_SIZE: usize = 256;

/// How often the health and the size of the journal are polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The same while no run is active.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Keeps the journal within its limits.
#[derive(Clone)]
pub(super) struct RunRetention {
    pub(super) store: Arc<RunStore>,
}

impl RunRetention {
    /// Deletes a run that has ended.
    pub(super) async fn delete(&self, run: RunId) -> Result<()> {
        if self.store.is_in_cluster() && self.store.summary(run)?.ended.is_none() {
            // Another host may have reported its end just now.
            self.store.cluster().refresh_now(&self.store, run).await?;
        }
        if self.store.summary(run)?.ended.is_none() {
            let message = format!("run {run} has not ended");
            return Err(Error::new(ErrorKind::Conflict, "run.open", message).with_hint("cancel it first"));
        }
        let is_keyed_result = self.store.state.locked().keyed_results.contains(&run);
        if let Some(storage) = self.store.storage.as_ref().filter(|_| !is_keyed_result) {
            storage.journal.prune(run).await?;
        }
        let mut state = self.store.state.locked();
        state.table.remove(run);
        state.keyed_results.remove(&run);
        state.recent_outcomes.retain(|outcome| outcome.run != run);
        Ok(())
    }

    /// Deletes runs that exceed the limits on age, count or size, until `stop`.
    pub(super) async fn enforce_retention(self, stop: CancellationToken) -> Result<()> {
        let Some(storage) = &self.store.storage else { return Ok(()) };
        let interval = if self.store.is_in_cluster() { CLUSTER_SWEEP_INTERVAL } else { SWEEP_INTERVAL };
        loop {
            self.clear_stale_crashes();
            self.trim(storage).await;
            tokio::select! {
                () = tokio::time::sleep(interval) => {}
                () = self.until_nearly_full(storage.local()) => {}
                () = stop.cancelled() => return Ok(()),
            }
        }
    }

    /// Waits until the journal needs trimming. Never returns if the cluster stores the journal.
    async fn until_nearly_full(&self, journal: Option<&LocalJournal>) {
        let Some(journal) = journal else { return std::future::pending().await };
        if journal.is_nearly_full() {
            // The last attempt did not free enough space, most often because open runs use it.
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        loop {
            let mut changed = pin!(self.store.changed.notified());
            changed.as_mut().enable();
            if journal.is_nearly_full() {
                return;
            }
            self.until_written(changed).await;
        }
    }

    /// Waits until the journal may have changed. `changed` is enabled, and tells of the next start or end of a run.
    async fn until_written(&self, changed: Pin<&mut Notified<'_>>) {
        // A long run grows the journal without starting or ending.
        let is_idle = self.store.state.locked().active.is_empty() && !self.store.is_in_cluster();
        tokio::select! {
            () = changed => tokio::time::sleep(SIZE_CHECK_INTERVAL).await,
            () = next_tick(if is_idle { IDLE_INTERVAL } else { POLL_INTERVAL }) => {}
        }
    }

    /// Fails when the journal permanently stops accepting writes, because no run could end then.
    pub(super) async fn watch_journal(self, stop: CancellationToken) -> Result<()> {
        let Some(storage) = &self.store.storage else { return Ok(()) };
        loop {
            let mut changed = pin!(self.store.changed.notified());
            changed.as_mut().enable();
            if let Some(error) = storage.fatal_error() {
                return Err(error);
            }
            tokio::select! {
                () = self.until_written(changed) => {}
                () = stop.cancelled() => return Ok(()),
            }
        }
    }

    async fn trim(&self, storage: &RunStorage) {
        if let Err(error) = self.store.cluster().trim(&self.store, &storage.section).await {
            tracing::warn!(target: "kailash::host::runs::retention", %error, "cannot delete old runs in the cluster");
        }
        if let Some(journal) = storage.local()
            && let Err(error) = self.trim_local(storage, journal).await
        {
            tracing::warn!(target: "kailash::host::runs::retention", %error, "cannot delete old runs");
        }
    }

    async fn trim_local(&self, storage: &RunStorage, journal: &LocalJournal) -> Result<()> {
        let mut needs_space = journal.is_nearly_full();
        loop {
            let (ended, count, retention) = ended_runs(&self.store, &storage.section);
            let mut runs = count.saturating_sub(storage.section.keep_runs);
            let mut bytes = if needs_space { journal.excess() } else { 0 };
            let mut to_delete = Vec::new();
            for (run, at) in ended {
                if runs > 0 || bytes > 0 || retention.is_expired(at) {
                    runs = runs.saturating_sub(1);
                    bytes -= if bytes > 0 { journal.bytes_of(run).min(bytes) } else { 0 };
                    to_delete.push(run);
                }
            }
            // A batch shares one disk sync.
            for batch in to_delete.chunks(DELETE_BATCH_SIZE) {
                let errors = join_all(batch.iter().map(|run| self.delete(*run)))
                    .await
                    .into_iter()
                    .filter_map(Result::err);
                // A client may be deleting one of them.
                let mut failures =
                    errors.filter(|error| !matches!(error.kind(), ErrorKind::Missing | ErrorKind::Conflict));
                failures.next().map_or(Ok(()), Err)?;
            }
            if needs_space {
                journal.compact().await?;
            }
            // Blobs that other runs share were not freed, and new runs have started.
            needs_space = journal.is_nearly_full();
            if to_delete.is_empty() || bytes > 0 || !needs_space {
                return Ok(());
            }
        }
    }

    /// Clears the crash counts of runs that ended outside this process: just before a crash, or on another host.
    fn clear_stale_crashes(&self) {
        let Some(storage) = &self.store.storage else { return };
        for run in storage.crashes.runs() {
            // The runs of a cluster are loaded one by one, so an unknown run may still exist.
            if self.store.summary(run).map_or(!self.store.is_in_cluster(), |summary| summary.status.is_end())
            {
                storage.crashes.clear(run);
            }
        }
    }
}

/// Returns the ended runs in the order in which they make room, the total number of runs and the age cutoff.
pub(super) fn ended_runs(
    store: &RunStore,
    section: &JournalSection,
) -> (Vec<(RunId, Timestamp)>, usize, RetentionCutoff) {
    let retention = store.clock.retention(DAY * section.keep_days);
    let state = store.state.locked();
    // A program already has the result of such a run. So a busy service does not push out its submitted runs, whose
    // ids would then start new ones.
    let is_delivered = |run: RunId| {
        let summary = state.table.get(run).filter(|_| state.table.is_from_program(run));
        summary.is_some_and(|summary| summary.key.is_none() && summary.status == RunStatus::Completed)
    };
    let unawaited = state.table.ended().filter(|(run, _)| !state.callers.contains_key(run));
    let (mut ended, others): (Vec<_>, Vec<_>) = unawaited.partition(|(run, _)| is_delivered(*run));
    ended.extend(others);
    (ended, state.table.len(), retention)
}
