//! Waits for the end of a run, through its suspensions and its moves between hosts.

use kailash_core::{Result, RunId, locks::MutexExt};
use kailash_runtime::{Outcome, RunError};
use tokio::sync::watch;

use super::{
    Runs,
    completion::{RunStop, wait_for_outcome},
    unknown,
};

/// Where a run is, for one who waits for its end.
enum RunProgress {
    /// This host drives it.
    Active(watch::Receiver<Option<RunStop>>),
    /// It is suspended, or on another host. The receiver closes at its end.
    Away(watch::Receiver<()>),
    /// It has ended, or this host is stopping and will not see its end.
    Final,
}

impl Runs {
    /// Waits until a run has ended. If the host stops before that, the outcome is [`RunError::Suspended`].
    pub(super) async fn wait_for_end(&self, run: RunId) -> Outcome {
        let lost = |error| RunError::Lost { run, error };
        loop {
            match self.progress(run).map_err(lost)? {
                RunProgress::Active(stop) => {
                    let outcome = wait_for_outcome(stop).await.map_err(lost)?;
                    if outcome.status.is_end() {
                        return outcome.to_runtime_outcome();
                    }
                }
                RunProgress::Away(mut end) => {
                    tokio::select! {
                        _ = end.changed() => {}
                        () = self.0.gate.until_closed() => {}
                    }
                }
                RunProgress::Final => {
                    return self.load_outcome(run).await.map_err(lost)?.to_runtime_outcome();
                }
            }
        }
    }

    fn progress(&self, run: RunId) -> Result<RunProgress> {
        let mut state = self.0.store.state.locked();
        if let Some(active) = state.active.get(&run) {
            return Ok(RunProgress::Active(active.outcome.clone()));
        }

        let status = state.table.get(run).ok_or_else(|| unknown(run))?.status;
        if status.is_end() || self.0.gate.is_closed() {
            return Ok(RunProgress::Final);
        }
        // In a cluster, another host may be able to resume it.
        if !self.0.store.is_in_cluster()
            && let Some(error) = state.table.unresumable().get(&run)
        {
            return Err(error.clone());
        }
        Ok(RunProgress::Away(state.table.watch_end(run)))
    }
}
