//! The methods of [`Runs`] that read the status, the history and the outcome of runs.

use std::{sync::Arc, time::Duration};

use kailash_core::{Error, Result, RunId, RunStatus, Workflow, locks::MutexExt, node::BoxFuture};
use kailash_runtime::{HistoryEntry, ResumeCondition, SignalWaits, TimedHistoryEntry, TimelineEntry};

use super::{Filter, RunOrigin, RunOutcome, RunSummary, Runs, completion::wait_for_outcome};

impl Runs {
    /// Returns the summary of a run.
    ///
    /// # Errors
    /// Kind `Missing`, code `run.unknown`.
    pub fn summary(&self, run: RunId) -> Result<RunSummary> {
        self.0.store.summary(run)
    }

    /// Loads a run that another host has just started, if it is not in the table yet.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`, in which case the run may exist; damaged storage.
    pub async fn discover(&self, run: RunId) -> Result<()> {
        self.0.store.discover(run).await
    }

    /// Returns at most `limit` runs that match `filter`, newest first.
    #[must_use]
    pub fn list(&self, filter: &Filter, limit: usize) -> Vec<(RunId, RunSummary)> {
        let state = self.0.store.state.locked();
        state.table.list(filter).take(limit).map(|(run, summary, _)| (run, summary.clone())).collect()
    }

    /// Returns the number of runs with `status`. For running runs, counts only those of this host.
    #[must_use]
    pub fn count(&self, status: RunStatus) -> usize {
        let state = self.0.store.state.locked();
        let remote = if status == RunStatus::Running { state.remote_owner.len() } else { 0 };
        state.table.count(status).saturating_sub(remote)
    }

    /// Returns at most `limit` history entries of a run, starting at journal position `from`. Empty without a journal.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; damaged storage.
    pub async fn history(&self, run: RunId, from: u64, limit: usize) -> Result<Vec<HistoryEntry>> {
        Ok(self.timed_history(run, from, limit).await?.into_iter().map(|timed| timed.entry).collect())
    }

    /// Like [`Runs::history`], with the times of the nodes.
    #[doc(hidden)]
    pub async fn timed_history(&self, run: RunId, from: u64, limit: usize) -> Result<Vec<TimedHistoryEntry>> {
        self.summary(run)?;
        match self.0.store.storage_of(run) {
            Some(storage) => storage.journal.timed_history_page(run, from, limit).await,
            None => Ok(Vec::new()),
        }
    }

    /// Counts the waits of a run for the signal `name`. Returns `None` if the run has no journal.
    #[doc(hidden)]
    pub async fn signal_waits(&self, run: RunId, name: &str) -> Result<Option<SignalWaits>> {
        self.summary(run)?;
        let Some(storage) = self.0.store.storage_of(run) else { return Ok(None) };
        storage.journal.signal_waits(run, name).await.map(Some)
    }

    /// Returns the state of each node of a run, in the order in which the journal got them. Empty without a journal.
    #[doc(hidden)]
    pub async fn nodes(&self, run: RunId) -> Result<Vec<TimelineEntry>> {
        self.summary(run)?;
        let Some(storage) = self.0.store.storage_of(run) else { return Ok(Vec::new()) };
        Ok(TimelineEntry::latest_of_each(storage.journal.timeline(run).await?))
    }

    /// Adds the inputs and outputs to `nodes`, if `may_see` accepts the workflow of the run. Returns whether it does.
    #[doc(hidden)]
    pub async fn add_values(
        &self,
        run: RunId,
        nodes: &mut [TimelineEntry],
        may_see: impl FnOnce(&Workflow) -> bool,
    ) -> Result<bool> {
        let version = self.summary(run)?.version;
        let Some(storage) = self.0.store.storage_of(run).filter(|_| !nodes.is_empty()) else {
            return Ok(false);
        };
        let past = storage.journal.load(run).await?;
        let Some(workflow) = self.0.replayer.workflow_of(&past, version).ok().filter(may_see) else {
            return Ok(false);
        };
        // A workflow that this host can no longer plan still has its times and errors.
        if let Ok(replayer) = self.0.replayer.runtime.replayer(&workflow) {
            replayer.add_values(past, nodes)?;
        }
        Ok(true)
    }

    /// Returns who started a run, or `None` if the journal has not recorded it.
    pub async fn origin(&self, run: RunId) -> Option<RunOrigin> {
        RunOrigin::from_labels(&self.0.store.storage.as_ref()?.journal.summary(run).await.ok()?.labels)
    }

    /// Returns the resume condition of a suspended run.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; damaged storage.
    pub async fn waits_for(&self, run: RunId) -> Result<Option<ResumeCondition>> {
        self.0.store.waits_for(run).await
    }

    /// Returns the outcome of a run that is not active, with the outputs of its nodes.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; damaged storage. If this release cannot build the run's document, the outputs
    /// are omitted.
    pub async fn load_outcome(&self, run: RunId) -> Result<Arc<RunOutcome>> {
        self.0.replayer.load_outcome(run).await
    }

    /// Returns the workflow of a run that has not ended, if it is available.
    #[doc(hidden)]
    pub async fn unfinished_workflow(&self, run: RunId) -> Result<Option<Workflow>> {
        self.0.replayer.unfinished_workflow(run).await
    }

    /// Returns the age of each active run of this version of a workflow. A suspended run is not active.
    #[doc(hidden)]
    pub fn running_times(&self, workflow: &str, version: u32) -> Vec<Duration> {
        let now = self.0.store.now();
        let state = self.0.store.state.locked();
        let summaries = state.active.keys().filter_map(|run| state.table.get(*run));
        let own = summaries.filter(|summary| summary.version == version && *summary.workflow == *workflow);
        own.map(|summary| now.saturating_since(summary.began)).collect()
    }

    /// Waits until a run starts or ends, unless one is active.
    #[doc(hidden)]
    pub fn wait_for_activity(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let changed = self.0.store.changed.notified();
            if self.0.store.state.locked().active.is_empty() {
                changed.await;
            }
        })
    }

    /// Waits until a run has ended, or until it is suspended after having been active.
    #[doc(hidden)]
    pub fn wait_until_done(&self, run: RunId) -> BoxFuture<'static, ()> {
        let store = Arc::clone(&self.0.store);
        Box::pin(async move {
            loop {
                let mut changed = std::pin::pin!(store.changed.notified());
                changed.as_mut().enable();
                let active = {
                    let state = store.state.locked();
                    if state.table.get(run).is_none_or(|summary| summary.status.is_end()) {
                        return;
                    }
                    state.active.get(&run).cloned()
                };
                match active {
                    Some(active) => return drop(wait_for_outcome(active.outcome).await),
                    None => changed.await,
                }
            }
        })
    }

    /// Returns whether the host no longer resumes this run automatically, because it was running during
    /// `runs.max_crashes` consecutive crashes.
    #[must_use]
    pub fn is_quarantined(&self, run: RunId) -> bool {
        self.0.store.storage.as_ref().is_some_and(|storage| storage.crashes.is_at_limit(run))
            && self.summary(run).is_ok_and(|summary| summary.status == RunStatus::Suspended)
    }

    /// Returns the quarantined runs, oldest first.
    #[must_use]
    pub fn quarantined(&self) -> Vec<RunId> {
        let mut runs =
            self.0.store.storage.as_ref().map(|storage| storage.crashes.runs()).unwrap_or_default();
        runs.retain(|run| self.is_quarantined(*run));
        runs.sort_unstable();
        runs
    }

    /// Returns why this host cannot resume a suspended run that was due, such as a rule under `place` that it breaks.
    #[must_use]
    pub fn resume_error(&self, run: RunId) -> Option<Error> {
        self.0.store.state.locked().table.unresumable().get(&run).cloned()
    }

    /// Returns the number of runs with a [`Self::resume_error`], and the oldest of them with its error.
    #[must_use]
    pub fn unresumable(&self) -> Option<(usize, RunId, Error)> {
        let state = self.0.store.state.locked();
        let unresumable = state.table.unresumable();
        let (run, error) = unresumable.first_key_value()?;
        Some((unresumable.len(), *run, error.clone()))
    }

    /// Returns whether runs are blocked because the journal accepts no writes, usually because its disk is full.
    /// The result log of a device counts as its journal.
    #[must_use]
    pub fn is_blocked_on_journal(&self) -> bool {
        self.0.store.storage.as_ref().is_some_and(|storage| {
            storage.journal.is_blocked()
                || storage.recorder.as_ref().is_some_and(|recorder| recorder.is_blocked())
        })
    }

    /// Returns whether the host is stopping and rejects new runs.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.0.gate.is_closed()
    }
}
