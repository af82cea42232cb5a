//! Repeats a run that has failed or was cancelled, as a new run that takes over its results.

use kailash_core::{
    Error, ErrorKind, Map, Result, Retry, RunId, RunStatus, Workflow, locks::MutexExt, node::Effect,
    workflow::Params,
};
use kailash_host_base::caller_params::{self, InputRights};
use kailash_runtime::{JournaledRun, RetryOptions};

use super::{Request, RunOccasion, Runs, SubmitError, SubmitKey, SubmittedRun, Submitter};

/// What a retry changes.
#[derive(Default)]
pub struct RetryRequest {
    /// Which nodes run again.
    pub options: RetryOptions,
    /// The inputs that replace those of the earlier run.
    pub inputs: Map,
    /// The version of the workflow; by default the newest.
    pub version: Option<u32>,
}

impl Runs {
    /// Starts the retry of `run`. A run has at most one, because a second would not know the effects of the first.
    ///
    /// # Errors
    /// Kind `Conflict`: code `retry.status` for a run that is open or has completed, `retry.exists` if it has a retry,
    /// `retry.journal` if its journal is gone, and `retry.in_doubt`. Otherwise as [`Runs::submit`].
    #[doc(hidden)]
    pub async fn retry(
        &self,
        run: RunId,
        request: RetryRequest,
        submitter: Submitter,
    ) -> Result<SubmittedRun, SubmitError> {
        let summary = self.summary(run)?;
        let past = self.load_for_retry(run, summary.status, &summary.workflow).await?;

        let replayer = &self.0.replayer;
        let earlier = replayer.workflow_of(&past, summary.version)?;
        let registered = match request.version {
            Some(version) => Some(replayer.workflows.version(&summary.workflow, version)?),
            None if summary.version == 0 => None,
            None => Some(replayer.workflows.newest(&summary.workflow)?),
        };
        let version = registered.as_ref().map_or(0, |registered| registered.number);
        let workflow = registered.map_or_else(|| earlier.clone(), |registered| registered.workflow);
        let params = with_inputs(&workflow, past.params().clone(), request.inputs)?;

        let next = Request {
            workflow,
            version,
            params,
            priority: summary.priority,
            key: Some(retry_key(run, &summary.workflow)),
            listened: false,
            parent: None,
        };
        self.submit_retry(past, &earlier, next, &request.options, submitter).await
    }

    /// Starts `request` as the retry of `run`, for a caller that has chosen the version and the inputs.
    ///
    /// # Errors
    /// As [`Runs::retry`].
    #[doc(hidden)]
    pub async fn retry_as(
        &self,
        run: RunId,
        mut request: Request,
        submitter: Submitter,
    ) -> Result<SubmittedRun, SubmitError> {
        let summary = self.summary(run)?;
        let past = self.load_for_retry(run, summary.status, &summary.workflow).await?;
        let earlier = self.0.replayer.workflow_of(&past, summary.version)?;

        request.key = Some(retry_key(run, &summary.workflow));
        self.submit_retry(past, &earlier, request, &RetryOptions::default(), submitter).await
    }

    /// Starts a schedule's further attempt as the retry of `run`, and returns it once it is in the journal. A retry that
    /// `run` has already is that attempt.
    ///
    /// # Errors
    /// As [`Runs::retry`].
    #[doc(hidden)]
    pub async fn attempt_again(
        &self,
        run: RunId,
        mut request: Request,
        submitter: Submitter,
    ) -> Result<RunId, SubmitError> {
        let workflow = request.workflow.clone();
        let has_journal = self.summary(run).is_ok() && self.0.store.storage_of(run).is_some();
        let submitted = if has_journal {
            self.retry_as(run, request, submitter).await
        } else if workflow.nodes().iter().any(|node| node.config.effect == Effect::Effectful) {
            Err(without_journal(run, "has no journal on this host").into())
        } else {
            // Every node is safe to repeat, so the attempt may start at the first one.
            request.key = Some(retry_key(run, workflow.name()));
            self.submit_as(request, submitter).await
        };

        match submitted {
            Ok(submitted) => Ok(submitted.recorded().await.map(|()| submitted.run)?),
            Err(error) => self.retry_of(run, workflow.name()).ok_or(error),
        }
    }

    /// Checks that `run` may be retried, and returns its journal.
    async fn load_for_retry(&self, run: RunId, status: RunStatus, workflow: &str) -> Result<JournaledRun> {
        if !matches!(status, RunStatus::Failed | RunStatus::Cancelled) {
            let message = format!("run {run} is {}", status.as_str());
            return Err(refusal("retry.status", message, "only a failed or cancelled run can be retried"));
        }
        if let Some(retry) = self.retry_of(run, workflow).or_else(|| self.later_attempt(run)) {
            return Err(retried_already(run, retry));
        }

        let past = match self.0.store.storage_of(run) {
            Some(storage) => storage.journal.load(run).await?,
            None => return Err(without_journal(run, "has no journal")),
        };
        let error = past.end().and_then(|end| end.error.as_ref());
        if error.is_some_and(|error| error.code() == "journal.salvaged") {
            return Err(without_journal(run, "has lost a part of its journal"));
        }
        Ok(past)
    }

    /// Submits `request` with the results of `past`, which is a run of the workflow `earlier`.
    async fn submit_retry(
        &self,
        past: JournaledRun,
        earlier: &Workflow,
        request: Request,
        options: &RetryOptions,
        submitter: Submitter,
    ) -> Result<SubmittedRun, SubmitError> {
        let run = past.run();
        let logical_time = past.logical_time();
        let carried =
            self.0.replayer.runtime.replayer(earlier)?.carry_over(past, &request.workflow, options)?;

        let occasion = RunOccasion::Retry { of: run, logical_time, carried };
        let submitted = self.submit_as(request, Submitter { occasion, ..submitter }).await?;
        if submitted.repeated { Err(retried_already(run, submitted.run).into()) } else { Ok(submitted) }
    }

    /// Returns the retry of `run`, a run of `workflow`, if it has one.
    #[doc(hidden)]
    pub fn retry_of(&self, run: RunId, workflow: &str) -> Option<RunId> {
        let key = retry_key(run, workflow);
        self.0.store.state.locked().table.run_for_key(key).ok().flatten()
    }

    /// Refuses to delete the only record that a run has been retried.
    pub(super) async fn check_not_needed_retry(&self, run: RunId) -> Result<()> {
        let retried = self.origin(run).await.and_then(|origin| origin.retry_of);
        let Some(earlier) = retried.filter(|earlier| self.summary(*earlier).is_ok()) else { return Ok(()) };
        let message =
            format!("run {run} is the retry of run {earlier}, which could then repeat its side effects");
        Err(refusal("retry.needed", message, "remove the earlier run first"))
    }

    /// Follows the retries of `run` to the last one, which is `run` itself if it has none.
    #[doc(hidden)]
    pub fn last_retry_of(&self, run: RunId) -> RunId {
        let retry = |run: &RunId| self.retry_of(*run, &self.summary(*run).ok()?.workflow);
        std::iter::successors(Some(run), retry).last().unwrap_or(run)
    }
}

/// No key of a caller has two line breaks.
fn retry_key(run: RunId, workflow: &str) -> SubmitKey {
    SubmitKey::new(workflow, &format!("\nretry\n{run}"), &[])
}

fn with_inputs(workflow: &Workflow, earlier: Params, inputs: Map) -> Result<Params> {
    if inputs.is_empty() {
        return Ok(earlier);
    }
    let changes = caller_params::params(workflow, inputs, InputRights::All)?;
    let changes = workflow.translate_params(&changes).into_owned();
    Ok(workflow.translate_params(&earlier).into_owned().overridden(changes))
}

fn retried_already(run: RunId, retry: RunId) -> Error {
    let message = format!("run {run} was already repeated as run {retry}");
    refusal("retry.exists", message, "if that run has failed too, retry it instead")
}

fn without_journal(run: RunId, fault: &str) -> Error {
    let message = format!("run {run} {fault}, so its side effects are unknown");
    refusal("retry.journal", message, "check what it has done, and start a new run")
}

fn refusal(code: &'static str, message: String, hint: &str) -> Error {
    Error::new(ErrorKind::Conflict, code, message).with_retry(Retry::Never).with_hint(hint)
}
