//! The outcome of a run that ended or was suspended, as callers receive it.

use kailash_core::{
    Error, ErrorKind, Retry, RunId, RunStatus, Text,
    exec::{TAKEN_OVER, Timestamp},
};
use kailash_host_base::run_usage::RunUsageRecorder;
use kailash_runtime::{NodeError, Outcome, Results, ResumeCondition, RunError, Unfinished};

use crate::workflows::Workflows;

/// The outcome of a run that ended or was suspended.
#[derive(Clone, Debug)]
pub struct RunOutcome {
    /// The run id.
    pub run: RunId,
    /// The workflow's name.
    pub workflow: Text,
    /// The version of the workflow; 0 for an inline document.
    pub version: u32,
    /// `Completed`, `Failed`, `Cancelled` or `Suspended`.
    pub status: RunStatus,
    /// The start time.
    pub began: Timestamp,
    /// The time at which the run ended or was suspended.
    pub at: Timestamp,
    /// The outputs of the nodes. `None` for a suspended or lost run.
    pub results: Option<Results>,
    /// The reason why the run did not complete.
    pub error: Option<Error>,
    /// The nodes that failed.
    pub errors: Vec<NodeError>,
    /// The resume condition, if the run was suspended.
    pub wait: Option<ResumeCondition>,
}

impl RunOutcome {
    /// Returns what `execute_async` of a runtime returns for such a run.
    pub(super) fn to_runtime_outcome(&self) -> Outcome {
        let Self { run, status, results, error, errors, wait, .. } = self.clone();
        match (results, error) {
            _ if !status.is_end() => Err(RunError::Suspended { run, wait: wait.unwrap_or_default() }),
            (Some(results), None) => Ok((results, run)),
            (Some(results), Some(error)) => {
                Err(RunError::Unfinished(Box::new(Unfinished { run, status, error, errors, results })))
            }
            (None, Some(error)) => Err(RunError::Lost { run, error }),
            (None, None) => {
                let message = format!("run {run} has completed, but this host cannot rebuild its outputs");
                let error = Error::new(ErrorKind::Conflict, "run.document", message).with_retry(Retry::Never);
                Err(RunError::Lost { run, error })
            }
        }
    }

    /// Counts a run that completed or failed for the gates of a rollout. Its duration includes suspensions, because
    /// callers wait for those too. A rejected input says nothing about the version.
    pub(super) fn count_for_rollout(&self, workflows: &Workflows) {
        if matches!(self.status, RunStatus::Completed | RunStatus::Failed)
            && !self.error.as_ref().is_some_and(is_rejected_input)
        {
            let duration = self.at.saturating_since(self.began);
            let has_completed = self.status == RunStatus::Completed;
            let of_node =
                self.errors.first().map(|failed| failed.error.clone().at(format!("node `{}`", failed.node)));
            let error = of_node.as_ref().or(self.error.as_ref());
            workflows.record_run(&self.workflow, self.version, duration, has_completed, error);
        }
    }

    /// Raises the alert of the workflow if this run has failed, and ends it if the run has completed.
    pub(super) fn update_alert(&self, usage: &RunUsageRecorder) {
        let Self { run, workflow, .. } = self;
        match (self.status, &self.error) {
            (RunStatus::Completed, _) => usage.record_success(workflow),
            (RunStatus::Failed, Some(error)) if !is_rejected_input(error) && error.code() != TAKEN_OVER => {
                // Without the error's message, which may quote values that some readers of alerts must not see.
                let node = self
                    .errors
                    .first()
                    .map(|failed| format!(" in node `{}`", failed.node))
                    .unwrap_or_default();
                let code = error.code();
                usage.record_failure(
                    workflow,
                    format!("workflow `{workflow}` failed{node} with {code}: run {run}"),
                );
            }
            _ => {}
        }
    }
}

/// A pipeline has one code for both of its schemas, and only a mismatch of the input is the caller's fault.
fn is_rejected_input(error: &Error) -> bool {
    error.code() == "input.rejected"
        || error.code() == "pipeline.mismatch" && error.message().contains("`input_schema`")
}

/// The parts of an outcome.
pub(super) struct OutcomeParts {
    pub(super) status: RunStatus,
    pub(super) results: Option<Results>,
    pub(super) error: Option<Error>,
    pub(super) errors: Vec<NodeError>,
    pub(super) wait: Option<ResumeCondition>,
}

impl From<Outcome> for OutcomeParts {
    fn from(outcome: Outcome) -> Self {
        let empty =
            Self { status: RunStatus::Failed, results: None, error: None, errors: Vec::new(), wait: None };
        match outcome {
            Ok((results, _)) => Self { status: RunStatus::Completed, results: Some(results), ..empty },
            Err(RunError::Unfinished(unfinished)) => Self {
                status: unfinished.status,
                results: Some(unfinished.results),
                error: Some(unfinished.error),
                errors: unfinished.errors,
                wait: None,
            },
            Err(RunError::Suspended { wait, .. }) => {
                Self { status: RunStatus::Suspended, wait: Some(wait), ..empty }
            }
            Err(RunError::Lost { error, .. }) => Self { error: Some(error), ..empty },
            Err(RunError::Refused(issues)) => Self { error: Some(issues.into()), ..empty },
        }
    }
}
