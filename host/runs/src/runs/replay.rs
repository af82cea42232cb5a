//! Rebuilds the outcome of an ended or suspended run by replaying its journal.

use std::sync::Arc;

use kailash_core::{Result, RunId, RunStatus, Workflow, locks::MutexExt};
use kailash_runtime::{JournaledRun, Runtime};

use super::{RunOutcome, RunStore, RunSummary, resume::flatten_error, unknown};
use crate::workflows::Workflows;

/// Rebuilds the workflows and the outcomes of runs.
pub(super) struct RunReplayer {
    pub(super) store: Arc<RunStore>,
    pub(super) runtime: Arc<dyn Runtime>,
    pub(super) workflows: Workflows,
}

impl RunReplayer {
    /// Returns the outcome of a run of which a device has only the result, and so no outputs of nodes.
    async fn outcome_of_result(&self, run: RunId, summary: RunSummary) -> Result<Arc<RunOutcome>> {
        let recorder = self.store.storage.as_ref().and_then(|storage| storage.recorder.as_ref());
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
    pub(super) async fn load_outcome(&self, run: RunId) -> Result<Arc<RunOutcome>> {
        let summary = self.store.summary(run)?;
        if let Some(recent) = self.store.recent_outcome(run) {
            return Ok(recent);
        }
        let Some(storage) = self.store.storage_of(run) else {
            return self.outcome_of_result(run, summary).await;
        };
        let wait = self.store.clock.to_wall_clock(storage.journal.summary(run).await?.wait);
        let journaled = storage.journal.load(run).await?;
        let workflow = self.workflow_of(&journaled, summary.version);
        let recorded = journaled.failures();
        let error = journaled.end().and_then(|end| end.error.clone());
        let at = journaled.end().map_or(journaled.began(), |end| end.at);
        let results =
            workflow.and_then(|workflow| self.runtime.recall(&workflow, journaled).map_err(flatten_error));
        if let Err(replay_error) = &results {
            tracing::warn!(
                target: "kailash::host::runs::replay",
                %run,
                error = %replay_error,
                "this release cannot replay the outputs of a run"
            );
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

    /// Returns the workflow of a run: that of its waiting caller, the registered one if it is unchanged, or one built
    /// from the run's documents.
    pub(super) fn workflow_of(&self, journaled: &JournaledRun, version: u32) -> Result<Workflow> {
        if let Some(caller) = self.store.state.locked().callers.get(&journaled.run()) {
            return Ok(caller.workflow.clone());
        }

        let registered = self.workflows.version(&journaled.document().name, version);
        if let Ok(registered) = registered
            && journaled.is_of(&registered.workflow)
        {
            return Ok(registered.workflow);
        }

        Ok(self.workflows.rebuild(journaled)?)
    }

    /// Returns the workflow of a run that has not ended. Without a journal, only registered workflows are available.
    pub(super) async fn unfinished_workflow(&self, run: RunId) -> Result<Option<Workflow>> {
        let summary = self.store.summary(run)?;
        if summary.ended.is_some() {
            return Ok(None);
        }
        match (self.workflows.version(&summary.workflow, summary.version), &self.store.storage) {
            // The files of a version may have changed since the run began.
            (Ok(registered), _) if registered.workflow.files().is_empty() => Ok(Some(registered.workflow)),
            (_, Some(storage)) => {
                self.workflow_of(&storage.journal.load(run).await?, summary.version).map(Some)
            }
            (registered, None) => Ok(registered.ok().map(|registered| registered.workflow)),
        }
    }
}
