//! What a host knows about its runs: their state in memory, and their journals.

use std::sync::{Arc, Mutex};

use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, RunStatus, SyncBox,
    exec::{Priority, Timestamp},
    locks::MutexExt,
};
use kailash_host_base::clock::HostClock;
use kailash_runtime::ResumeCondition;
use tokio::sync::Notify;

use super::{ActiveRun, RunOutcome, RunStorage, RunSummary, RunsState, unknown};

/// The state and the journals of all runs. It starts and drives none of them.
pub(super) struct RunStore {
    pub(super) state: SyncBox<Mutex<RunsState>>,
    /// Notified when a run starts, ends or is suspended.
    pub(super) changed: Notify,
    /// Notified when a timer is added.
    pub(super) timer: Notify,
    pub(super) storage: Option<RunStorage>,
    pub(super) clock: HostClock,
}

impl RunStore {
    pub(super) fn new(storage: Option<RunStorage>, clock: HostClock) -> Self {
        Self {
            state: SyncBox::new(Mutex::default()),
            changed: Notify::new(),
            timer: Notify::new(),
            storage,
            clock,
        }
    }

    /// Returns the summary of a run.
    pub(super) fn summary(&self, run: RunId) -> Result<RunSummary> {
        self.state.locked().table.get(run).cloned().ok_or_else(|| unknown(run))
    }

    /// Returns the priority of a run.
    pub(super) fn priority(&self, run: RunId) -> Priority {
        self.state.locked().table.get(run).map(|summary| summary.priority).unwrap_or_default()
    }

    /// Returns whether another host is driving a run.
    pub(super) fn is_remote(&self, run: RunId) -> bool {
        self.state.locked().remote_owner.contains_key(&run)
    }

    /// Returns the outcome of a run that has no journal, if it is still in memory.
    pub(super) fn recent_outcome(&self, run: RunId) -> Option<Arc<RunOutcome>> {
        self.state.locked().recent_outcomes.iter().find(|outcome| outcome.run == run).cloned()
    }

    /// Returns the storage that has the journal of `run`. A pipeline of a device has none once it has ended.
    pub(super) fn storage_of(&self, run: RunId) -> Option<&RunStorage> {
        let is_keyed_result = self.state.locked().keyed_results.contains(&run);
        self.storage.as_ref().filter(|_| !is_keyed_result && self.recent_outcome(run).is_none())
    }

    /// Returns the resume condition of a suspended run.
    pub(super) async fn waits_for(&self, run: RunId) -> Result<Option<ResumeCondition>> {
        match self.storage_of(run) {
            Some(storage) => Ok(self.clock.to_wall_clock(storage.journal.summary(run).await?.wait)),
            None => Ok(None),
        }
    }

    /// Releases the claim on a run. The run is suspended again and resumes at `until`.
    pub(super) fn return_to_suspended(&self, run: RunId, until: Option<Timestamp>) {
        self.state.locked().table.set(run, RunStatus::Suspended, None, until);
        self.changed.notify_waiters();
        self.timer.notify_one();
    }

    /// Waits until a run is active, suspended or ended. Returns it if it is active.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `submit.refused`, if the run did not start.
    pub(super) async fn wait_until_started(&self, run: RunId) -> Result<Option<ActiveRun>> {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            {
                let state = self.state.locked();
                if let Some(active) = state.active.get(&run) {
                    return Ok(Some(active.clone()));
                }
                match state.table.get(run).map(|summary| summary.status) {
                    Some(RunStatus::Pending | RunStatus::Running) => {}
                    Some(_) => return Ok(None),
                    None => {
                        let message = "the first request with this idempotency key was rejected";
                        let error = Error::new(ErrorKind::Unavailable, "submit.refused", message);
                        return Err(error.with_retry(Retry::Now));
                    }
                }
            }
            changed.await;
        }
    }

    /// Returns the wall-clock time, for records.
    pub(super) fn now(&self) -> Timestamp {
        self.clock.wall()
    }

    /// Returns the time that [`RunSummary::until`] is compared with.
    pub(super) fn timer_now(&self) -> Timestamp {
        self.clock.timer_now()
    }
}
