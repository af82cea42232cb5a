//! The subjects of rollouts whose versions are documents: workflows, pipelines and flows.
//!
//! ```text
//! payload ──stage──> a built and planned workflow ──serve──> the newest registered version ──> for a flow: deployed
//! ```

mod document;
mod flow;
mod workflow;

use std::sync::Arc;

pub(crate) use self::document::{DocumentKind, DocumentVersions};
use self::{flow::FlowSubject, workflow::WorkflowSubject};
use crate::host::Host;

/// Registers the subject of each [`DocumentKind`] with the rollouts of `host`.
pub(crate) fn register(host: &Host) {
    for kind in [DocumentKind::Workflow, DocumentKind::Pipeline] {
        let subject = WorkflowSubject::new(DocumentVersions::new(host, kind), &host.runs);
        host.rollouts.register(kind.as_str(), Arc::new(subject));
    }
    let subject = FlowSubject::new(DocumentVersions::new(host, DocumentKind::Flow), host.flows.clone());
    host.rollouts.register(DocumentKind::Flow.as_str(), Arc::new(subject));
}
