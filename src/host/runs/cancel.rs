//! Cancels runs, including suspended runs that cannot be resumed.

use std::sync::Arc;

use kailash_core::{Error, Result, Retry, RunId, RunStatus, locks::MutexExt, node::BoxFuture};
use kailash_edge::coordination::RunRequest;

use super::{
    RunOutcome, Runs, cluster::owner_unreachable, completion, detached::run_detached, table::ResumeClaim,
    unknown,
};

impl Runs {
    /// Cancels a run on the host that drives it, and waits until it has stopped.
    ///
    /// A suspended run is resumed and then cancelled. If this release cannot resume it, it is cancelled directly in its
    /// journal.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; kind `Conflict`, code `run.ended`, for an ended run; kind `Unavailable`, code
    /// `run.unreached`, if the host that drives it does not respond.
    pub async fn cancel(&self, run: RunId) -> Result<Arc<RunOutcome>> {
        let runs = self.clone();
        let local = move || -> BoxFuture<'static, Result<Arc<RunOutcome>>> {
            let runs = runs.clone();
            Box::pin(async move { runs.cancel_locally(run).await })
        };
        if let Some(outcome) = self.run_on_owner(run, RunRequest::Cancel, local).await? {
            return Ok(outcome);
        }
        self.wait_until_done(run).await;
        self.load_outcome(run).await
    }

    pub(super) async fn cancel_locally(&self, run: RunId) -> Result<Arc<RunOutcome>> {
        loop {
            let active = match self.get_or_resume(run).await {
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
            if self.cluster().is_lost(run)? {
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
    async fn cancel_in_journal(&self, run: RunId, resume_error: Error) -> Result<Arc<RunOutcome>> {
        if self.0.storage.is_none() || resume_error.retry() != Retry::Never {
            return Err(resume_error);
        }
        let (claim, token) = {
            let mut state = self.0.state.locked();
            match (self.drain_guard(&state), state.table.claim(run)) {
                (Some(token), Some(claim)) => (claim, token),
                _ => return Err(resume_error),
            }
        };
        let runs = self.clone();
        run_detached(async move {
            let outcome = runs.cancel_claimed(run, claim).await;
            drop(token);
            outcome
        })
        .await
    }

    async fn cancel_claimed(&self, run: RunId, claim: ResumeClaim) -> Result<Arc<RunOutcome>> {
        let summary = self.summary(run)?;
        let end = match (&self.0.storage, self.cluster().take_over(run).await) {
            (_, Err(error)) => Err(error),
            (Some(storage), Ok(())) => storage.cancel(run, self.now()).await,
            (None, Ok(())) => Err(unknown(run)),
        };
        match &end {
            Ok(end) => self.0.state.locked().table.set(run, end.status, Some(end.at), None),
            Err(_) => self.0.state.locked().table.set(run, RunStatus::Suspended, None, claim.until),
        }
        self.cluster().request_refresh(run);
        self.0.changed.notify_waiters();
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
        self.0.metrics.record_run(&outcome);
        Ok(Arc::new(outcome))
    }
}
