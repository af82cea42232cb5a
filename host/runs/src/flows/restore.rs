//! Prepares the flows of a restored host, so that they repeat less of what other hosts still have.

use kailash_core::{Error, Result, Workflow, node::Effect};
use kailash_host_base::files::remove_if_present;
use kailash_runtime::FlowRuntime;

use super::{
    Flows,
    store::{Deployment, DesiredState},
};

impl Flows {
    /// Records where the links of a restored flow end, and stores it as stopped if it may count twice. Only its user knows
    /// whether its sources repeat. Blocks.
    pub(super) fn prepare_if_restored(
        &self,
        name: &str,
        deployment: &mut Deployment,
        workflow: &Workflow,
    ) -> Result<()> {
        let mark = self.0.store.restored_mark(name);
        if !mark.exists() {
            return Ok(());
        }

        if deployment.is_multi_host() {
            FlowRuntime::mark_restored(&self.0.store.links(name))?;
        }
        if self.0.has_peers && deployment.desired == DesiredState::Running && may_add(workflow) {
            deployment.desired = DesiredState::Stopped;
            self.0.store.save(name, deployment)?;
            tracing::warn!(
                target: "kailash::host::flows::restore",
                flow = name,
                hint = "remove the input that was counted since the backup, or correct the counters; then run `kailash flow restart`",
                "a restored flow stays stopped, because it may repeat additions that other hosts have"
            );
        }
        remove_if_present(&mark).map_err(|error| Error::io(&mark, error))
    }
}

fn may_add(workflow: &Workflow) -> bool {
    workflow.nodes().iter().any(|node| {
        // All other actions of the node are idempotent.
        node.registered.spec().name == "EdgeData" && node.config.effect != Effect::Idempotent
            || node.config.scope().is_some_and(|scope| may_add(&scope.workflow))
    })
}
