//! Cancels and terminates runs, including suspended runs that cannot be resumed.

use std::sync::Arc;

use kailash_core::{Error, Result, Retry, RunId, RunStatus, locks::MutexExt, node::BoxFuture};
use kailash_edge::coordination::RunRequest;
use kailash_runtime::RunControl;

use super::{
    ActiveRun, DrainGate, RunMetrics, RunOutcome, RunResumer, RunStore, Runs,
    cluster::{owner_unreachable, run_on_owner},
    completion,
    detached::run_detached,
    resume::ResumeInput,
    table::ResumeClaim,
    unknown,
};

/// How a run is asked to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StopMode {
    /// Its sagas compensate first.
    Cancel,
    /// It stops at once.
    Terminate,
}

impl StopMode {
    pub(super) fn apply(self, control: &RunControl) {
        match self {
            Self::Cancel => control.cancel(),
            Self::Terminate => control.terminate(),
        }
    }
}

/// A run whose end can no longer be averted, even by a crash.
pub(super) enum StoppingRun {
    Ended(Arc<RunOutcome>),
    Compensating(ActiveRun),
}

impl Runs {
    /// Cancels a run on the host that drives it, and waits until it has stopped.
    ///
    /// Its sagas compensate first, also across a restart. If a compensation waits for a time or a signal,
    /// the outcome has the status `Suspended`, and the run ends later.
    ///
    /// A suspended run is resumed and then cancelled. If this host cannot resume it and it has no saga, it is cancelled
    /// directly in its journal.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; kind `Conflict`, code `run.ended`, for an ended run; kind `Unavailable`, code
    /// `run.unreached`, if the host that drives it does not respond; the reason why a run with a saga cannot resume.
    pub async fn cancel(&self, run: RunId) -> Result<Arc<RunOutcome>> {
        self.stop_run(run, StopMode::Cancel).await
    }

    /// Like [`Runs::cancel`], but stops the run at once. Its sagas compensate nothing more.
    ///
    /// # Errors
    /// As [`Runs::cancel`], except that the run need not be able to resume.
    pub async fn terminate(&self, run: RunId) -> Result<Arc<RunOutcome>> {
        self.stop_run(run, StopMode::Terminate).await
    }

    async fn stop_run(&self, run: RunId, mode: StopMode) -> Result<Arc<RunOutcome>> {
        let request = match mode {
            StopMode::Cancel => RunRequest::Cancel,
            StopMode::Terminate => RunRequest::Terminate,
        };
        let runs = self.clone();
        let local = move || -> BoxFuture<'static, Result<StoppingRun>> {
            let runs = runs.clone();
            Box::pin(async move { runs.0.canceller.stop_locally(run, mode).await })
        };

        match run_on_owner(&self.0.store, run, request, local).await? {
            Some(StoppingRun::Ended(outcome)) => Ok(outcome),
            Some(StoppingRun::Compensating(active)) => completion::wait_for_outcome(active.outcome).await,
            None => {
                self.wait_until_done(run).await;
                self.load_outcome(run).await
            }
        }
    }
}

/// Cancels the runs that this host drives or can take over.
pub(super) struct RunCanceller {
    pub(super) store: Arc<RunStore>,
    pub(super) gate: Arc<DrainGate>,
    pub(super) resumer: Arc<RunResumer>,
    pub(super) metrics: RunMetrics,
}

impl RunCanceller {
    /// Stops a run. It does not wait for compensations, which may take longer than another host waits for a response.
    pub(super) async fn stop_locally(self: &Arc<Self>, run: RunId, mode: StopMode) -> Result<StoppingRun> {
        loop {
            let active = match self.resumer.get_or_resume(run, Some(ResumeInput::Stop(mode))).await {
                Ok(active) => active,
                Err(resume_error) if mode == StopMode::Cancel && self.has_saga(run).await => {
                    return Err(with_terminate_hint(resume_error));
                }
                Err(resume_error) => {
                    return self.cancel_in_journal(run, resume_error).await.map(StoppingRun::Ended);
                }
            };
            mode.apply(&active.control);

            let outcome = tokio::select! {
                biased;
                () = active.control.interruption_recorded(), if mode == StopMode::Cancel => None,
                outcome = completion::wait_for_outcome(active.outcome.clone()) => Some(outcome?),
            };
            let Some(outcome) = outcome else { return Ok(StoppingRun::Compensating(active)) };
            // The run may have been suspended just before the cancellation.
            if outcome.status.is_end() {
                return Ok(StoppingRun::Ended(outcome));
            }
            // The cancellation may have reached the journal, and a second attempt would then be rejected.
            if self.store.cluster().is_lost(run)? {
                return Err(owner_unreachable(format!(
                    "this host lost run {run}; it may still be cancelled"
                )));
            }
        }
    }

    /// Returns whether the journal shows an open run with a saga.
    async fn has_saga(&self, run: RunId) -> bool {
        let Some(storage) = &self.store.storage else { return false };
        let summary = storage.journal.summary(run).await;
        summary.is_ok_and(|summary| summary.end.is_none() && summary.compensates())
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

/// Names the way out for a run whose saga cannot compensate, because the run will never resume here.
fn with_terminate_hint(resume_error: Error) -> Error {
    if resume_error.retry() != Retry::Never {
        return resume_error;
    }
    resume_error.with_hint("its saga compensates only if the run resumes; `--terminate` ends it without that")
}
