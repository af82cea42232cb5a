//! Rebuilds the outcome of an ended or suspended run by replaying its journal.

use std::sync::Arc;

use kailash_core::{Result, RunId, RunStatus, locks::MutexExt};

use super::{RunOutcome, RunSummary, Runs, resume::flatten_error, unknown};

impl Runs {
    /// Returns the outcome of a run that has no journal, if it is still in memory.
    pub(super) fn recent_outcome(&self, run: RunId) -> Option<Arc<RunOutcome>> {
        self.0.state.locked().recent_outcomes.iter().find(|outcome| outcome.run == run).cloned()
    }

    /// Returns the outcome of a run of which a device has only the result, and so no outputs of nodes.
    async fn outcome_of_result(&self, run: RunId, summary: RunSummary) -> Result<Arc<RunOutcome>> {
        let recorder = self.0.storage.as_ref().and_then(|storage| storage.recorder.as_ref());
        let recorder = recorder.ok_or_else(|| unknown(run))?;
        let RunSummary { workflow, version, status, began, ended, .. } = summary;
        let error = if status == RunStatus::Completed { None } else { recorder.error_of(run).await };
        let at = ended.unwrap_or(began);
        Ok(Arc::new(RunOutcome {
            run,
            workflow,
            version,
            status,
            began,
            at,
            results: None,
            error,
            errors: Vec::new(),
            wait: None,
        }))
    }

    /// Returns the outcome of a run that is not active, with the outputs of its nodes.
    ///
    /// # Errors
    /// Kind `Missing` for an unknown run; damaged storage. If this release cannot build the run's document, the outputs
    /// are omitted.
    pub async fn load_outcome(&self, run: RunId) -> Result<Arc<RunOutcome>> {
        let summary = self.summary(run)?;
        if let Some(recent) = self.recent_outcome(run) {
            return Ok(recent);
        }
        let Some(storage) = self.storage_of(run) else { return self.outcome_of_result(run, summary).await };
        let wait = self.0.clock.to_wall_clock(storage.journal.summary(run).await?.wait);
        let journaled = storage.journal.load(run).await?;
        let workflow = self.workflow_of(&journaled, summary.version);
        let recorded = journaled.failures();
        let error = journaled.end().and_then(|end| end.error.clone());
        let at = journaled.end().map_or(journaled.began(), |end| end.at);
        let results =
            workflow.and_then(|workflow| self.0.runtime.recall(&workflow, journaled).map_err(flatten_error));
        if let Err(replay_error) = &results {
            tracing::warn!(%run, error = %replay_error, "this release cannot replay the outputs of a run");
        }
        // Only a replay shows which failures the run handled itself.
        let errors = results.as_ref().map_or(recorded, |results| results.failures().to_vec());
        Ok(Arc::new(RunOutcome {
            run,
            workflow: summary.workflow,
            version: summary.version,
            status: summary.status,
            began: summary.began,
            at,
            results: results.ok(),
            error,
            errors,
            wait,
        }))
    }
}
