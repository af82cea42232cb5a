//! The port through which `StartRun` asks its host for a run of another workflow.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use kailash_core::{Map, Result, RunId, Text, Value, Workflow};

/// The name of the node type that starts runs.
pub const START_RUN: &str = "StartRun";

/// Starts runs of the workflows that a host has.
#[async_trait]
pub trait RunLauncher: Send + Sync {
    /// Starts the workflow `name`, unless a call with the same `key` did. Returns the run once it survives a crash.
    ///
    /// # Errors
    /// An unknown workflow, or inputs that it refuses; a temporary error while the host is full or stops.
    async fn launch(&self, name: &str, inputs: Map, key: &str) -> Result<RunId>;
}

/// The service of `StartRun`. A host fills it later, because its runs are built from its services.
#[derive(Clone, Default)]
pub struct RunLauncherSlot(Arc<OnceLock<Box<dyn RunLauncher>>>);

impl RunLauncherSlot {
    /// Sets the launcher, which must not keep the services alive. Only the first call counts.
    pub fn fill(&self, launcher: impl RunLauncher + 'static) {
        self.0.get_or_init(|| Box::new(launcher));
    }

    /// Returns the launcher, or `None` outside a host.
    #[must_use]
    pub fn launcher(&self) -> Option<&dyn RunLauncher> {
        self.0.get().map(Box::as_ref)
    }
}

/// Returns the names of the workflows that `workflow` can start, also from its nested workflows.
#[must_use]
pub fn started_workflows(workflow: &Workflow) -> Vec<Text> {
    let mut names = Vec::new();
    for (index, node) in workflow.nodes().iter().enumerate() {
        if let Some(scope) = node.config.scope() {
            names.extend(started_workflows(&scope.workflow));
        } else if node.registered.spec().name == START_RUN {
            names.extend(
                workflow.config_of(index).get("workflow_name").and_then(Value::as_str).map(Text::from),
            );
        }
    }
    names
}
