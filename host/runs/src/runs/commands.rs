//! The methods of [`Runs`] that start, signal, cancel and delete runs.

use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, Result, RunId, RunStatus, node::BoxFuture};
use kailash_edge::coordination::{RunRequest, state::Encoded};
use kailash_host_base::keys::Key;
use kailash_runtime::{RunSignal, StartOptions};

use super::{
    ExecutedRun, Request, Runs, SubmitError, SubmittedRun, Submitter,
    cluster::run_on_owner,
    completion::RunFuture,
    origin::{KeyCallPermit, LIBRARY},
};

impl Runs {
    /// Starts a run, or returns the run that an earlier request with the same key started.
    ///
    /// # Errors
    /// An invalid workflow or parameters; kind `Conflict`, code `submit.key`, for a different request with the same
    /// key; kind `Limit`, code `runs.waiting` or `runs.suspended`, if too many runs wait; kind `Unavailable` while the
    /// host stops; code `place.rejected` if this member of a cluster breaks a rule under `place`.
    pub async fn submit(&self, request: Request) -> Result<SubmittedRun, SubmitError> {
        self.submit_as(request, Submitter::internal(LIBRARY)).await
    }

    #[doc(hidden)]
    pub async fn submit_as(
        &self,
        request: Request,
        submitter: Submitter,
    ) -> Result<SubmittedRun, SubmitError> {
        Ok(self.submit_after(request, submitter, drop).await?.0)
    }

    /// Like [`Runs::submit`], but calls `prepare` with the id of the run before its first node starts.
    #[doc(hidden)]
    pub async fn submit_after<T>(
        &self,
        request: Request,
        submitter: Submitter,
        prepare: impl FnOnce(RunId) -> T,
    ) -> Result<(SubmittedRun, T), SubmitError> {
        let start = self.0.starter.start(request, submitter, StartOptions::default()).await?;
        let (submitted, future) = SubmittedRun::new(start, self.clone());
        let prepared = prepare(submitted.run);
        future.into_iter().for_each(RunFuture::spawn);
        Ok((submitted, prepared))
    }

    /// Like [`Runs::submit`], but waits until the run ends or is suspended.
    ///
    /// The calling task drives the run, which avoids a task switch. If the caller is cancelled, the run continues on a
    /// new task.
    ///
    /// # Errors
    /// As [`Runs::submit`] and [`SubmittedRun::ended`].
    pub async fn execute(&self, request: Request) -> Result<ExecutedRun, SubmitError> {
        self.execute_as(request, Submitter::internal(LIBRARY)).await
    }

    #[doc(hidden)]
    pub async fn execute_as(
        &self,
        request: Request,
        submitter: Submitter,
    ) -> Result<ExecutedRun, SubmitError> {
        let start = self.0.starter.start(request, submitter, StartOptions::default()).await?;
        let (submitted, future) = SubmittedRun::new(start, self.clone());
        let repeated = submitted.repeated;
        let outcome = match future {
            // A suspended run may be moving to another host.
            Some(future) => Some(future.await).filter(|outcome| outcome.status != RunStatus::Suspended),
            None => None,
        };
        let ended = match outcome {
            Some(outcome) => outcome,
            // Boxed, because few requests take this branch, and a future is as large as its largest branch.
            None => submitted.ended().boxed().await?,
        };
        Ok(ExecutedRun { ended, repeated })
    }

    /// Counts a synchronous function call like a run of `key`. A key without a limit needs no permit.
    ///
    /// # Errors
    /// Kind `Limit`, code `key.runs`, at that limit.
    #[doc(hidden)]
    pub fn admit_call(&self, key: &Key) -> Result<Option<KeyCallPermit<'_>>> {
        KeyCallPermit::acquire(&self.0.store.state, key)
    }

    /// Sends a signal to a run on the host that drives it. The signal is in the journal when this returns. A repeat
    /// with the same key succeeds, and changes nothing.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; kind `Conflict`, code `run.ended` for an ended run, and `signal.key` if the key
    /// belongs to another signal; kind `Limit` for too many signals; kind `Unavailable`, code `run.unreached`, if the
    /// host that drives it does not confirm the signal.
    pub async fn signal(&self, run: RunId, signal: RunSignal) -> Result<()> {
        let value = Encoded::of(&signal.value)?;
        let request = RunRequest::Signal { name: signal.name.clone(), value, key: signal.key.clone() };
        let runs = self.clone();
        let local = move || -> BoxFuture<'static, Result<()>> {
            let runs = runs.clone();
            let signal = signal.clone();
            Box::pin(async move { runs.0.signals.signal_locally(run, signal).await })
        };
        run_on_owner(&self.0.store, run, request, local).await.map(drop)
    }

    /// Resumes a quarantined run. The next crash quarantines it again.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; kind `Conflict`, code `run.not_quarantined`, for a run that is not
    /// quarantined; any error from resuming it.
    pub async fn resume_quarantined(&self, run: RunId) -> Result<()> {
        let status = self.summary(run)?.status;
        let Some(storage) = self.0.store.storage.as_ref().filter(|_| self.is_quarantined(run)) else {
            let message = format!("run {run} is not quarantined: it is {}", status.as_str());
            return Err(Error::new(ErrorKind::Conflict, "run.not_quarantined", message));
        };
        storage.crashes.allow_one_more(run);
        let resumed = self.0.resumer.get_or_resume(run, None).await;
        if resumed.is_err() {
            // It stays quarantined, so that the command can be repeated.
            storage.crashes.quarantine(run);
        }
        resumed.map(drop)
    }

    /// Deletes a run that has ended.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; kind `Conflict`, code `run.open` for one that has not ended, and `retry.needed`
    /// for the retry of a run that still exists.
    pub async fn delete(&self, run: RunId) -> Result<()> {
        self.check_not_needed_retry(run).await?;
        self.0.retention.delete(run).await
    }
}
