//! Warming of registered workflows: what the first run of one has to do before its first node and in its nodes, done ahead
//! and kept.
//!
//! ```text
//! name ──> newest version ──> its plan, with the bodies of its nodes ──> kept by the runtime
//!                                               └──> connections, processes ──> kept by their pools
//! ```

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result};
use kailash_edge::warming::{Warm, WarmReport};
use kailash_runtime::Runtime;
use tokio::time::Instant;

use super::workflows::Workflows;

/// Warms the workflows of a host. It keeps no runtime alive.
pub(super) struct Warmer {
    workflows: Workflows,
    runtime: Weak<dyn Runtime>,
}

impl Warmer {
    /// For `workflows`, which `runtime` runs.
    pub(super) fn new(workflows: Workflows, runtime: &Arc<dyn Runtime>) -> Self {
        Self { workflows, runtime: Arc::downgrade(runtime) }
    }
}

#[async_trait]
impl Warm for Warmer {
    async fn warm(&self, name: &str) -> Result<WarmReport> {
        let begun = Instant::now();
        let version = self.workflows.newest(name)?;
        let gone = || Error::new(ErrorKind::Unavailable, "warming.stopped", "the host has stopped");
        let runtime = self.runtime.upgrade().ok_or_else(gone)?;
        let all = runtime.warm(&version.workflow).await?;
        let mut what =
            format!("version {}: plan of {} nodes", version.number, version.workflow.nodes().len());
        for one in all {
            match one.outcome {
                Ok(()) => what += &format!(", {}", one.what),
                Err(error) => what += &format!(", without {} ({error})", one.what),
            }
        }
        Ok(WarmReport { what, took: begun.elapsed() })
    }

    fn knows(&self, name: &str) -> bool {
        self.workflows.newest(name).is_ok()
    }
}
