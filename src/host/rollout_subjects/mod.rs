//! The subjects of rollouts whose versions are documents: workflows, pipelines and flows.
//!
//! ```text
//! payload ──stage──> a built and planned workflow ──serve──> the newest registered version ──> for a flow: deployed
//! ```

mod document;
mod flow;
mod workflow;

use std::sync::Arc;

pub(crate) use self::document::DocumentVersions;
use self::{flow::FlowSubject, workflow::WorkflowSubject};
use super::{
    device::Device,
    flows::Flows,
    rollouts::{DocumentKind, Rollouts},
    runs::Runs,
    workflows::Workflows,
};

/// Registers the subject of each [`DocumentKind`] with `rollouts`.
pub(super) fn register(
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
