//! Delivers signals to active, suspended and remote runs.
//!
//! ```text
//! active ──────────────────────────────> the run receives the signal
//! suspended, waits for this signal ────> the run resumes with it
//! suspended, waits for something else ─> the journal buffers it, and the run stays suspended
//! active on another host ──────────────> the signal is forwarded to that host
//! ```

use std::pin::pin;

use kailash_core::{Result, RunId, Text, Value, Workflow, node::BoxFuture};
use kailash_edge::coordination::{RunRequest, state::Encoded};
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::{
    ActiveRun, Runs, cluster::owner_unreachable, completion, detached::run_detached, resume::RunLookup,
    table::ResumeClaim,
};

impl Runs {
    /// Sends a signal to a run on the host that drives it. The signal is in the journal when this returns.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; kind `Conflict`, code `run.ended`, for an ended run; kind `Limit` for too
    /// many signals; kind `Unavailable`, code `run.unreached`, if the host that drives it does not confirm the signal.
    pub async fn signal(&self, run: RunId, name: Text, value: Value) -> Result<()> {
        let request = RunRequest::Signal { name: name.clone(), value: Encoded::of(&value)? };
        let runs = self.clone();
        let local = move || -> BoxFuture<'static, Result<()>> {
            let runs = runs.clone();
            let name = name.clone();
            let value = value.clone();
            Box::pin(async move { runs.signal_locally(run, name, value).await })
        };
        self.run_on_owner(run, request, local).await.map(drop)
    }

    /// Returns the workflow of a run that has not ended. Without a journal, only registered workflows are available.
    pub(crate) async fn unfinished_workflow(&self, run: RunId) -> Result<Option<Workflow>> {
        let summary = self.summary(run)?;
        if summary.ended.is_some() {
            return Ok(None);
        }
        match (self.0.workflows.version(&summary.workflow, summary.version), &self.0.storage) {
            (Ok(registered), _) => Ok(Some(registered.workflow)),
            (Err(_), Some(storage)) => {
                self.workflow_of(&storage.journal.load(run).await?, summary.version).map(Some)
            }
            (Err(_), None) => Ok(None),
        }
    }

    pub(super) async fn signal_locally(&self, run: RunId, name: Text, value: Value) -> Result<()> {
        loop {
            let mut changed = pin!(self.0.changed.notified());
            changed.as_mut().enable();
            let signal = (name.clone(), value.clone());
            let (active, sent) = match self.lookup_or_claim(run)? {
                RunLookup::Active(active) => {
                    let sent = active.control.signal(signal.0, signal.1).await;
                    (active, sent)
                }
                RunLookup::Claimed(claim, token) => {
                    let runs = self.clone();
                    let delivered = async move { runs.deliver(run, claim, signal, token).await };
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
                    if self.cluster().is_lost(run)? {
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
        signal: (Text, Value),
        token: TaskTrackerToken,
    ) -> Result<Option<ActiveRun>> {
        let buffered = match (&self.0.storage, self.cluster().take_over(run).await) {
            (_, Err(error)) => Err(error),
            (Some(storage), Ok(())) => storage.journal.buffer_signal(run, &signal.0, &signal.1).await,
            (None, Ok(())) => Ok(false),
        };
        if let Ok(false) = buffered {
            return self.resume(run, claim, Some(signal), self.admission(run), token).await.map(Some);
        }
        self.return_to_suspended(run, claim.until);
        self.cluster().request_refresh(run);
        buffered.map(|_| None)
    }
}
