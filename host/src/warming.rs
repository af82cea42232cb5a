//! Warms registered workflows: prepares and caches their plans, connections and processes before the first run.
//!
//! ```text
//! name ──> newest version ──> its plan, with the bodies of its nodes ──> cached by the runtime
//!                                               └──> connections, processes ──> held by their pools
//! ```

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result};
use kailash_edge::warming::{Warm, WarmReport};
use kailash_host_runs::workflows::Workflows;
use kailash_runtime::Runtime;
use tokio::time::Instant;

/// Warms the workflows of a host. Holds only a weak reference to the runtime.
pub(crate) struct WorkflowWarmer {
    workflows: Workflows,
    runtime: Weak<dyn Runtime>,
}

impl WorkflowWarmer {
    /// Creates a warmer for `workflows`, which `runtime` runs.
    pub(crate) fn new(workflows: Workflows, runtime: &Arc<dyn Runtime>) -> Self {
        Self { workflows, runtime: Arc::downgrade(runtime) }
    }
}

#[async_trait]
impl Warm for WorkflowWarmer {
    async fn warm(&self, name: &str) -> Result<WarmReport> {
        let started = Instant::now();
        let version = self.workflows.newest(name)?;
        let stopped = || Error::new(ErrorKind::Unavailable, "warming.stopped", "the host has stopped");
        let runtime = self.runtime.upgrade().ok_or_else(stopped)?;
        let reports = runtime.warm(&version.workflow).await?;
        let mut description =
            format!("version {}: plan of {} nodes", version.number, version.workflow.nodes().len());
        for report in reports {
            match report.outcome {
                Ok(()) => description += &format!(", {}", report.what),
                Err(error) => description += &format!(", without {} ({error})", report.what),
            }
        }
        Ok(WarmReport { what: description, took: started.elapsed() })
    }

    fn knows(&self, name: &str) -> bool {
        self.workflows.newest(name).is_ok()
    }
}
