//! Sending signals to runs.
//!
//! ```text
//! under way ───────────────────────> the run takes it
//! put aside, waits for it ─────────> goes on with it
//! put aside, waits for something else: the journal keeps it, and the run stays where it is
//! under way at another host ───────> that host is asked
//! ```

use std::pin::pin;

use kailash_core::{Result, RunId, Text, Value, Workflow, node::BoxFuture};
use kailash_edge::coordination::{RunRequest, state::Encoded};
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::{
    Live, Runs, follow,
    table::Claim,
    taking::unreached,
    wake::{Found, whatever_becomes_of_the_caller},
};

impl Runs {
    /// Sends a signal to a run, wherever it is driven. When this returns the journal has it.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; kind `Conflict`, code `run.ended`, for one that has ended; kind `Limit` for too
    /// many signals; kind `Unavailable`, code `run.unreached`, if the host that drives it does not confirm the signal.
    pub async fn signal(&self, run: RunId, name: Text, value: Value) -> Result<()> {
        let ask = RunRequest::Signal { name: name.clone(), value: Encoded::of(&value)? };
        let runs = self.clone();
        let here = move || -> BoxFuture<'static, Result<()>> {
            let (runs, name, value) = (runs.clone(), name.clone(), value.clone());
            Box::pin(async move { runs.signal_here(run, name, value).await })
        };
        self.where_driven(run, ask, here).await.map(drop)
    }

    /// The workflow of a run that has not ended. Without a journal only registered workflows are known.
    pub(crate) async fn unfinished_workflow(&self, run: RunId) -> Result<Option<Workflow>> {
        let head = self.head(run)?;
        if head.ended.is_some() {
            return Ok(None);
        }
        match (self.0.workflows.version(&head.workflow, head.version), &self.0.kept) {
            (Ok(registered), _) => Ok(Some(registered.workflow)),
            (Err(_), Some(kept)) => self.workflow_of(&kept.journal.load(run).await?, head.version).map(Some),
            (Err(_), None) => Ok(None),
        }
    }

    pub(super) async fn signal_here(&self, run: RunId, name: Text, value: Value) -> Result<()> {
        loop {
            let mut changed = pin!(self.0.changed.notified());
            changed.as_mut().enable();
            let signal = (name.clone(), value.clone());
            let (live, sent) = match self.find(run)? {
                Found::Live(live) => {
                    let sent = live.control.signal(signal.0, signal.1).await;
                    (live, sent)
                }
                Found::Claimed(claim, token) => {
                    let runs = self.clone();
                    let delivered = async move { runs.deliver(run, claim, signal, token).await };
                    match whatever_becomes_of_the_caller(delivered).await? {
                        Some(live) => {
                            let sent = live.control.recorded().await;
                            (live, sent)
                        }
                        None => return Ok(()),
                    }
                }
                Found::Waking => {
                    changed.await;
                    continue;
                }
            };
            match sent {
                // It is being put aside, or ends: what becomes of it is looked at again.
                Err(error) if error.code() == "run.over" => {
                    drop(follow::end(live.ended).await);
                    // An unanswered append may have reached the journal: sending the signal again could deliver it twice.
                    if self.is_lost(run)? {
                        let message = format!("this host lost run {run}; the signal may still be delivered");
                        return Err(unreached(message));
                    }
                }
                other => return other,
            }
        }
    }

    /// Brings a signal to a run that was claimed: the run, if it goes on because of it.
    async fn deliver(
        &self,
        run: RunId,
        claim: Claim,
        signal: (Text, Value),
        token: TaskTrackerToken,
    ) -> Result<Option<Live>> {
        let kept = match (&self.0.kept, self.take_over(run).await) {
            (_, Err(error)) => Err(error),
            (Some(kept), Ok(())) => kept.journal.buffer_signal(run, &signal.0, &signal.1).await,
            (None, Ok(())) => Ok(false),
        };
        if let Ok(false) = kept {
            return self.resume(run, claim, Some(signal), self.admission(run), token).await.map(Some);
        }
        self.lay_back(run, claim.until);
        self.left(run);
        kept.map(|_| None)
    }
}
