//! Drains the runs at shutdown: every run ends or is suspended.

use std::{sync::atomic::Ordering, time::Duration};

use kailash_core::{RunStatus, locks::MutexExt};
use kailash_runtime::RunControl;
use tokio::time::{Instant, timeout_at};

use super::Runs;

/// The time that runs get after the drain timeout to finish their nodes in flight.
const SUSPEND_TIMEOUT: Duration = Duration::from_secs(5);

impl Runs {
    /// Rejects new runs, lets active runs finish within `drain_timeout`, and suspends the rest.
    ///
    /// A run without a journal is cancelled. A node with side effects that does not finish in time is in doubt when its
    /// run resumes.
    pub(in crate::host) async fn drain(&self, drain_timeout: Duration) {
        {
            let _state = self.0.state.locked();
            self.0.draining.store(true, Ordering::Release);
        }
        let deadline = Instant::now() + drain_timeout;
        self.suspend_matching(|status| status == RunStatus::Pending);
        if timeout_at(deadline, self.wait_until_idle()).await.is_err() {
            self.suspend_matching(|_| true);
            if timeout_at(deadline + SUSPEND_TIMEOUT, self.wait_until_idle()).await.is_err() {
                tracing::warn!(count = self.0.tasks.len(), "runs did not stop in time");
                if let Some(storage) = &self.0.storage {
                    let running: Vec<_> = self.0.state.locked().active.keys().copied().collect();
                    running.into_iter().for_each(|run| storage.crashes.record_clean_stop(run));
                }
            }
        }
    }

    fn suspend_matching(&self, predicate: impl Fn(RunStatus) -> bool) {
        let state = self.0.state.locked();
        for (run, active) in &state.active {
            let status = state.table.get(*run).map_or(RunStatus::Running, |summary| summary.status);
            if predicate(status) {
                suspend_or_cancel(&active.control);
            }
        }
    }

    async fn wait_until_idle(&self) {
        self.0.tasks.close();
        self.0.tasks.wait().await;
    }
}

/// Suspends a run, or cancels it if it has no journal.
pub(super) fn suspend_or_cancel(run: &RunControl) {
    if run.suspend().is_err() {
        run.cancel();
    }
}
