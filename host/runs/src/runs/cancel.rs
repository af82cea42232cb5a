//! Cancels runs, including suspended runs that cannot be resumed.

use std::sync::Arc;

use kailash_core::{Error, Result, Retry, RunId, RunStatus, locks::MutexExt};

use super::{
    DrainGate, RunMetrics, RunOutcome, RunResumer, RunStore, cluster::owner_unreachable, completion,
    detached::run_detached, resume::ResumeInput, table::ResumeClaim, unknown,
};

/// Cancels the runs that this host drives or can take over.
pub(super) struct RunCanceller {
    pub(super) store: Arc<RunStore>,
    pub(super) gate: Arc<DrainGate>,
    pub(super) resumer: Arc<RunResumer>,
    pub(super) metrics: RunMetrics,
}

impl RunCanceller {
    pub(super) async fn cancel_locally(self: &Arc<Self>, run: RunId) -> Result<Arc<RunOutcome>> {
        loop {
            let active = match self.resumer.get_or_resume(run, Some(ResumeInput::Cancellation)).await {
                Ok(active) => active,
                Err(resume_error) => return self.cancel_in_journal(run, resume_error).await,
            };
            active.control.cancel();
            let outcome = completion::wait_for_outcome(active.outcome).await?;
            // The run may have been suspended just before the cancellation.
            if outcome.status.is_end() {
                return Ok(outcome);
            }
            // The cancellation may have reached the journal, and a second attempt would then be rejected.
            if self.store.cluster().is_lost(run)? {
                return Err(owner_unreachable(format!(
                    "this host lost run {run}; it may still be cancelled"
                )));
            }
        }
    }

    /// Cancels a suspended run directly in its journal, even if the caller is cancelled meanwhile.
    ///
    /// # Errors
    /// `resume_error`, if it is temporary or the run is not suspended; a storage failure.
    async fn cancel_in_journal(self: &Arc<Self>, run: RunId, resume_error: Error) -> Result<Arc<RunOutcome>> {
        if self.store.storage.is_none() || resume_error.retry() != Retry::Never {
            return Err(resume_error);
        }
        let (claim, token) = {
            let mut state = self.store.state.locked();
            let Some(token) = self.gate.enter(&state) else { return Err(resume_error) };
            let Some(claim) = state.table.claim(run) else { return Err(resume_error) };
            (claim, token)
        };
        let canceller = Arc::clone(self);
        run_detached(async move {
            let outcome = canceller.cancel_claimed(run, claim).await;
            drop(token);
            outcome
        })
        .await
    }

    async fn cancel_claimed(&self, run: RunId, claim: ResumeClaim) -> Result<Arc<RunOutcome>> {
        let summary = self.store.summary(run)?;
        let end = match (&self.store.storage, self.store.cluster().take_over(run).await) {
            (_, Err(error)) => Err(error),
            (Some(storage), Ok(())) => storage.cancel(run, self.store.now()).await,
            (None, Ok(())) => Err(unknown(run)),
        };
        match &end {
            Ok(end) => {
                let table = &mut self.store.state.locked().table;
                table.set(run, end.status, Some(end.at), None);
                table.set_error(run, end.error.as_ref());
            }
            Err(_) => self.store.state.locked().table.set(run, RunStatus::Suspended, None, claim.until),
        }
        self.store.cluster().request_refresh(run);
        self.store.changed.notify_waiters();
        let end = end?;
        let outcome = RunOutcome {
            run,
            workflow: summary.workflow,
            version: summary.version,
            status: end.status,
            began: summary.began,
            at: end.at,
            results: None,
            error: end.error,
            errors: Vec::new(),
            wait: None,
        };
        self.metrics.record_run(&outcome, (outcome.version > 0).then_some(&outcome.workflow));
        Ok(Arc::new(outcome))
    }
}
