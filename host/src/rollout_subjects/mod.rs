//! The subjects of rollouts whose versions are documents: workflows, pipelines and flows.
//!
//! ```text
//! payload ──stage──> a built and planned workflow ──serve──> the newest registered version ──> for a flow: deployed
//! ```

mod document;
mod flow;
mod workflow;

use std::sync::Arc;

use kailash_host_devices::device::Device;
use kailash_host_fleet::rollouts::{DocumentKind, Rollouts};
use kailash_host_runs::{flows::Flows, runs::Runs, workflows::Workflows};

pub use self::document::DocumentVersions;
use self::{flow::FlowSubject, workflow::WorkflowSubject};

/// Registers the subject of each [`DocumentKind`] with `rollouts`.
pub(crate) fn register(
    rollouts: &Rollouts,
    workflows: &Workflows,
    runs: &Runs,
    flows: &Flows,
    device: Option<&Device>,
) {
    let versions = |kind| DocumentVersions::new(kind, workflows, device);
    for kind in [DocumentKind::Workflow, DocumentKind::Pipeline] {
        rollouts.register(kind.as_str(), Arc::new(WorkflowSubject::new(versions(kind), runs)));
    }
    let subject = FlowSubject::new(versions(DocumentKind::Flow), flows.clone());
    rollouts.register(DocumentKind::Flow.as_str(), Arc::new(subject));
}
