//! Delivers signals to active, suspended and remote runs.
//!
//! ```text
//! active ──────────────────────────────> the run receives the signal
//! suspended, waits for this signal ────> the run resumes with it
//! suspended, waits for something else ─> the journal buffers it, and the run stays suspended
//! active on another host ──────────────> the signal is forwarded to that host
//! has taken its idempotency key ───────> nothing happens, also if the run has ended since
//! ```

use std::{pin::pin, sync::Arc};

use kailash_core::{Result, RunId};
use kailash_runtime::RunSignal;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::{
    ActiveRun, RunAdmission, RunResumer, RunStore,
    cluster::owner_unreachable,
    completion,
    detached::run_detached,
    resume::{ResumeInput, RunLookup},
    table::ResumeClaim,
};

/// Delivers signals to the runs that this host drives or can take over.
pub(super) struct SignalDelivery {
    pub(super) store: Arc<RunStore>,
    pub(super) admission: Arc<RunAdmission>,
    pub(super) resumer: Arc<RunResumer>,
}

impl SignalDelivery {
    pub(super) async fn signal_locally(self: &Arc<Self>, run: RunId, signal: RunSignal) -> Result<()> {
        let Err(error) = self.signal_open_run(run, &signal).await else { return Ok(()) };

        // The first delivery may be what has ended the run.
        let has_ended = self.store.summary(run).is_ok_and(|summary| summary.status.is_end());
        if has_ended
            && let Some(storage) = self.store.storage_of(run)
            && storage.journal.has_signal(run, &signal).await?
        {
            return Ok(());
        }
        Err(error)
    }

    async fn signal_open_run(self: &Arc<Self>, run: RunId, signal: &RunSignal) -> Result<()> {
        loop {
            let mut changed = pin!(self.store.changed.notified());
            changed.as_mut().enable();
            let signal = signal.clone();
            let (active, sent) = match self.resumer.lookup_or_claim(run)? {
                RunLookup::Active(active) => {
                    let sent = active.control.send(signal).await;
                    (active, sent)
                }
                RunLookup::Claimed(claim, token) => {
                    let signals = Arc::clone(self);
                    let delivered = async move { signals.deliver(run, claim, signal, token).await };
                    match run_detached(delivered).await? {
                        Some(active) => {
                            let sent = active.control.recorded().await;
                            (active, sent)
                        }
                        None => return Ok(()),
                    }
                }
                RunLookup::Resuming => {
                    changed.await;
                    continue;
                }
            };
            match sent {
                // The run is being suspended or is ending. Wait for its outcome, then try again.
                Err(error) if error.code() == "run.over" => {
                    drop(completion::wait_for_outcome(active.outcome).await);
                    // An unacknowledged append may have reached the journal, so a retry could deliver the signal twice.
                    if self.store.cluster().is_lost(run)? {
                        let message = format!("this host lost run {run}; the signal may still be delivered");
                        return Err(owner_unreachable(message));
                    }
                }
                other => return other,
            }
        }
    }

    /// Delivers a signal to a claimed run. Returns the run if the signal resumed it.
    async fn deliver(
        &self,
        run: RunId,
        claim: ResumeClaim,
        signal: RunSignal,
        token: TaskTrackerToken,
    ) -> Result<Option<ActiveRun>> {
        let buffered = match (&self.store.storage, self.store.cluster().take_over(run).await) {
            (_, Err(error)) => Err(error),
            (Some(storage), Ok(())) => storage.journal.buffer_signal(run, &signal).await,
            (None, Ok(())) => Ok(false),
        };
        if let Ok(false) = buffered {
            let admission = self.admission.admit(run);
            let input = ResumeInput::Signal(signal);
            return self.resumer.resume(run, claim, Some(input), admission, token).await.map(Some);
        }
        self.store.return_to_suspended(run, claim.until);
        self.store.cluster().request_refresh(run);
        buffered.map(|_| None)
    }
}
