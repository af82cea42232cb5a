//! Drains the runs at shutdown: every run ends or is suspended.

use std::time::Duration;

use kailash_core::{RunStatus, locks::MutexExt};
use kailash_runtime::RunControl;
use tokio::time::{Instant, timeout_at};
use tokio_util::{
    sync::CancellationToken,
    task::{TaskTracker, task_tracker::TaskTrackerToken},
};

use super::{RunStore, RunsState};

/// The time that runs get after the drain timeout to finish their nodes in flight.
const SUSPEND_TIMEOUT: Duration = Duration::from_secs(5);

/// Counts the tasks that start or drive a run, and admits no more of them once the host stops.
#[derive(Default)]
pub(super) struct DrainGate {
    /// Cancelled under the state lock.
    closed: CancellationToken,
    tasks: TaskTracker,
}

impl DrainGate {
    pub(super) fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    /// Waits until the host begins to stop.
    pub(super) async fn until_closed(&self) {
        self.closed.cancelled().await;
    }

    /// Returns a token that delays the shutdown, or `None` if the host is draining. Requires the state lock.
    pub(super) fn enter(&self, _locked: &RunsState) -> Option<TaskTrackerToken> {
        (!self.is_closed()).then(|| self.tasks.token())
    }

    /// Rejects new runs, lets active runs finish within `drain_timeout`, and suspends the rest.
    ///
    /// A run without a journal is cancelled. A node with side effects that does not finish in time is in doubt when its
    /// run resumes.
    pub(super) async fn drain(&self, store: &RunStore, drain_timeout: Duration) {
        {
            let _state = store.state.locked();
            self.closed.cancel();
        }
        let deadline = Instant::now() + drain_timeout;
        suspend_matching(store, |status| status == RunStatus::Pending);
        if timeout_at(deadline, self.wait_until_idle()).await.is_err() {
            suspend_matching(store, |_| true);
            if timeout_at(deadline + SUSPEND_TIMEOUT, self.wait_until_idle()).await.is_err() {
                tracing::warn!(
                    target: "kailash::host::runs::drain",
                    count = self.tasks.len(),
                    "runs did not stop in time"
                );
                if let Some(storage) = &store.storage {
                    let running: Vec<_> = store.state.locked().active.keys().copied().collect();
                    running.into_iter().for_each(|run| storage.crashes.record_clean_stop(run));
                }
            }
        }
    }

    async fn wait_until_idle(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }
}

/// Suspends a run, or cancels it if it has no journal.
pub(super) fn suspend_or_cancel(run: &RunControl) {
    if run.suspend().is_err() {
        run.cancel();
    }
}

fn suspend_matching(store: &RunStore, predicate: impl Fn(RunStatus) -> bool) {
    let state = store.state.locked();
    for (run, active) in &state.active {
        let status = state.table.get(*run).map_or(RunStatus::Running, |summary| summary.status);
        if predicate(status) {
            suspend_or_cancel(&active.control);
        }
    }
}
