//! Starts the runs that `StartRun` nodes ask for.

use std::collections::HashSet;

use async_trait::async_trait;
use futures_util::FutureExt;
use kailash_core::{Error, Map, Result, RunId, Workflow, exec::Priority};
use kailash_host_base::caller_params::{self, InputRights};
use kailash_nodes_kit::run_launcher::{RunLauncher, started_workflows};

use super::{Request, SubmitKey, Submitter, WeakRuns, stopping};
use crate::workflows::Workflows;

/// The route in the origin of such a run.
const ROUTE: &str = "node StartRun";

#[async_trait]
impl RunLauncher for WeakRuns {
    async fn launch(&self, name: &str, inputs: Map, key: &str) -> Result<RunId> {
        let runs = self.upgrade().ok_or_else(stopping)?;
        let workflows = &runs.0.starter.executor.workflows;
        let version = workflows.newest(name)?;
        check_ends(workflows, name, &version.workflow)?;
        let request = Request {
            params: caller_params::params(&version.workflow, inputs, InputRights::Open)?,
            workflow: version.workflow,
            version: version.number,
            priority: Priority::default(),
            // Without the inputs, which a repeated call may compute differently, as from the time.
            key: Some(SubmitKey::new(name, &format!("node/{key}"), &[])),
            listened: false,
            parent: None,
        };
        let submitted = runs.submit_as(request, Submitter::internal(ROUTE)).boxed().await?;
        submitted.recorded().boxed().await?;
        Ok(submitted.run)
    }
}

/// Refuses a workflow that can start itself, directly or through others: its runs could multiply without end.
fn check_ends(workflows: &Workflows, name: &str, workflow: &Workflow) -> Result<()> {
    let mut pending = started_workflows(workflow);
    let mut seen = HashSet::new();
    while let Some(next) = pending.pop() {
        if next.as_str() == name {
            return Err(Error::invalid("run.recursive", format!("the workflow `{name}` can start itself"))
                .with_hint("repeat its work with a cycle or a schedule instead"));
        }
        if let Ok(version) = workflows.newest(&next)
            && seen.insert(next)
        {
            pending.extend(started_workflows(&version.workflow));
        }
    }
    Ok(())
}
