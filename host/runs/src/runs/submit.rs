//! The request for a run, and the handle that its caller gets.

use std::sync::Arc;

use futures_util::FutureExt;
use kailash_core::{Error, Result, RunId, Workflow, exec::Priority, workflow::Params};
use kailash_host_base::trace::TraceParent;
use kailash_runtime::{Events, RunError};

use super::{
    ActiveRun, RunOutcome, Runs, SubmitKey,
    completion::{self, RunFuture},
    start::RunStart,
};

/// A request to run a workflow.
pub struct Request {
    /// The workflow.
    pub workflow: Workflow,
    /// The registered version; 0 for an inline document.
    pub version: u32,
    /// The input values.
    pub params: Params,
    /// The priority of the run among waiting runs, and of its nodes in worker queues.
    pub priority: Priority,
    /// The idempotency key.
    pub key: Option<SubmitKey>,
    /// Whether the caller subscribes to the run's events from its start.
    pub listened: bool,
    /// The remote parent of the run's span.
    pub parent: Option<TraceParent>,
}

/// The reason why a run did not start.
#[derive(Debug)]
pub enum SubmitError {
    /// The workflow or the parameters are invalid.
    Run(RunError),
    /// The host rejects the run: it is stopping, too many runs wait, or the key was used for a different request.
    Host(Error),
}

impl From<RunError> for SubmitError {
    fn from(error: RunError) -> Self {
        Self::Run(error)
    }
}

impl From<Error> for SubmitError {
    fn from(error: Error) -> Self {
        Self::Host(error)
    }
}

impl From<SubmitError> for Error {
    fn from(error: SubmitError) -> Self {
        match error {
            SubmitError::Run(error) => super::flatten_error(error),
            SubmitError::Host(error) => error,
        }
    }
}

impl From<SubmitError> for RunError {
    fn from(error: SubmitError) -> Self {
        match error {
            SubmitError::Run(error) => error,
            SubmitError::Host(error) => error.into(),
        }
    }
}

impl std::fmt::Display for SubmitError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Run(error) => error.fmt(f),
            Self::Host(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for SubmitError {}

/// A handle to a submitted run.
pub struct SubmittedRun {
    /// The run id.
    pub run: RunId,
    /// Whether an earlier request with the same key started the run.
    pub repeated: bool,
    /// The run's events, if the request subscribed to them and the run is new.
    pub events: Option<Events>,
    active: Option<ActiveRun>,
    runs: Runs,
}

/// The result of [`Runs::execute`].
pub struct ExecutedRun {
    /// The outcome of the run.
    pub ended: Arc<RunOutcome>,
    /// Whether an earlier request with the same key started the run.
    pub repeated: bool,
}

impl SubmittedRun {
    /// Returns the handle, and the future that drives the run if it is new.
    pub(super) fn new(start: RunStart, runs: Runs) -> (Self, Option<RunFuture>) {
        let RunStart { run, events, active, future } = start;
        (Self { run, repeated: future.is_none(), events, active, runs }, future)
    }

    /// Returns whether the run was active when the request was submitted.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.active.is_some()
    }

    /// Waits until the run is in the journal. From then on, it survives a crash.
    ///
    /// # Errors
    /// The journal no longer accepts writes.
    pub async fn recorded(&self) -> Result<()> {
        if self.runs.0.store.is_remote(self.run) {
            return Ok(());
        }
        match self.active_run().await? {
            Some(active) => match active.control.recorded().await {
                // The outcome of the run has the cause.
                Err(error) if error.code() == "journal.broken" => {
                    Err(completion::wait_for_outcome(active.outcome).await?.error.clone().unwrap_or(error))
                }
                recorded => recorded,
            },
            None => Ok(()),
        }
    }

    /// Returns the run if it is active. The run of an earlier request may be about to start or resume.
    async fn active_run(&self) -> Result<Option<ActiveRun>> {
        match &self.active {
            Some(active) => Ok(Some(active.clone())),
            None => self.runs.0.store.wait_until_started(self.run).await,
        }
    }

    /// Waits until the run ends or is suspended. It follows a run that a migration moves to another host.
    ///
    /// # Errors
    /// Damaged storage, if the run had already ended.
    pub async fn ended(self) -> Result<Arc<RunOutcome>> {
        let Some(active) = self.active_run().await? else { return self.runs.load_outcome(self.run).await };
        let stop = completion::wait_for_stop(active.outcome).await?;
        if stop.is_moving {
            self.runs.0.hand_over.follow_moved(stop.outcome).boxed().await
        } else {
            Ok(stop.outcome)
        }
    }
}
