//! Rolls out workflows and pipelines. A call is a run, which keeps the version that it started with.
//!
//! A suspended run does not count as running.

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result, Text};
use kailash_edge::{call_samples::call_sample, desired::CallSample};
use kailash_host_fleet::rollouts::{RolloutSubject, SubjectVersion};
use kailash_host_runs::runs::{Runs, WeakRuns};

use super::document::DocumentVersions;

pub(super) struct WorkflowSubject {
    versions: DocumentVersions,
    runs: WeakRuns,
}

impl WorkflowSubject {
    pub(super) fn new(versions: DocumentVersions, runs: &Runs) -> Self {
        Self { versions, runs: runs.downgrade() }
    }
}

#[async_trait]
impl RolloutSubject for WorkflowSubject {
    async fn stage(&self, name: &str, version: &SubjectVersion) -> Result<()> {
        let workflow = self.versions.stage(name, version).await?;
        let stopping = || Error::new(ErrorKind::Unavailable, "host.stopping", "the host is stopping");
        let runs = self.runs.upgrade().ok_or_else(stopping)?;
        let reports = runs.runtime().warm(&workflow).await?;
        // Any other warmup that fails is repeated by the first run, and then counts for the gates.
        let mut failures = reports.into_iter().filter_map(|report| report.outcome.err());
        if let Some(refusal) = failures.find(|error| error.code() == "function.compile_limit") {
            return Err(refusal);
        }
        // Before a first rollout, the host's own document is what the new version is compared with.
        self.versions.workflows.observe(name);
        Ok(())
    }

    async fn serve(&self, name: &str, version: Option<&SubjectVersion>) -> Result<()> {
        match version {
            Some(version) => self.versions.serve(name, version).await.map(drop),
            None => self.versions.release(name).await,
        }
    }

    fn serves_own_version(&self, name: &str) -> bool {
        self.versions.workflows.newest(name).is_ok() && self.versions.workflows.owner(name).is_none()
    }

    fn observed(&self, name: &str) -> CallSample {
        let Some((version, stats)) = self.versions.workflows.observed(name) else {
            return CallSample::default();
        };
        let running = self.runs.upgrade().map(|runs| runs.running_times(name, version)).unwrap_or_default();
        call_sample(stats, &running)
    }

    fn last_error(&self, name: &str) -> Option<Text> {
        let error = self.versions.workflows.last_observed_error(name)?;
        Some(format!("{}: {}", error.place().unwrap_or("the run"), error.message()).into())
    }
}
