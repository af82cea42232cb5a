//! Rolls out workflows and pipelines. A call is a run, which keeps the version that it started with.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result};
use kailash_functions::CallStats;
use kailash_runtime::Runtime;

use super::document::DocumentVersions;
use crate::host::rollouts::{RolloutSubject, SubjectVersion};

pub(super) struct WorkflowSubject {
    versions: DocumentVersions,
    runtime: Weak<dyn Runtime>,
}

impl WorkflowSubject {
    pub(super) fn new(versions: DocumentVersions, runtime: &Arc<dyn Runtime>) -> Self {
        Self { versions, runtime: Arc::downgrade(runtime) }
    }
}

#[async_trait]
impl RolloutSubject for WorkflowSubject {
    async fn stage(&self, name: &str, version: &SubjectVersion) -> Result<()> {
        let workflow = self.versions.stage(name, version).await?;
        let stopping = || Error::new(ErrorKind::Unavailable, "host.stopping", "the host is stopping");
        let runtime = self.runtime.upgrade().ok_or_else(stopping)?;
        // A warmup that fails is repeated by the first run, and then counts for the gates.
        runtime.warm(&workflow).await?;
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

    fn observed(&self, name: &str) -> CallStats {
        self.versions.workflows.observed(name)
    }
}
