//! The subjects of rollouts whose versions are documents: workflows, pipelines and flows.
//!
//! ```text
//! payload ──stage──> a built and planned workflow ──serve──> the newest registered version ──> for a flow: deployed
//! ```

mod document;
mod flow;
mod idle_nodes;
mod workflow;

use std::sync::Arc;

use kailash_host_fleet::rollouts::{DocumentKind, RolloutSubject, Rollouts};
use kailash_host_runs::{flows::Flows, runs::Runs};

pub use self::document::{DocumentHost, DocumentVersions};
#[cfg(feature = "serve")]
pub(crate) use self::idle_nodes::is_flow_working;
use self::{flow::FlowSubject, workflow::WorkflowSubject};

/// The subjects to which a set passes its documents.
#[derive(Clone)]
pub(crate) struct DocumentSubjects {
    pub(crate) workflow: Arc<dyn RolloutSubject>,
    pub(crate) flow: Arc<FlowSubject>,
    /// Registers a document without planning a run of it.
    pub(crate) plain: Arc<DocumentVersions>,
}

/// Registers the subject of each [`DocumentKind`] with `rollouts`.
pub(crate) fn register(
    rollouts: &Rollouts,
    host: &DocumentHost,
    runs: &Runs,
    flows: &Flows,
) -> DocumentSubjects {
    let versions = |kind| DocumentVersions::new(kind, host.clone());
    let subjects = DocumentSubjects {
        workflow: Arc::new(WorkflowSubject::new(versions(DocumentKind::Workflow), runs)),
        flow: Arc::new(FlowSubject::new(versions(DocumentKind::Flow), flows.clone())),
        plain: Arc::new(versions(DocumentKind::Workflow)),
    };
    rollouts.register(DocumentKind::Workflow.as_str(), Arc::clone(&subjects.workflow));
    rollouts.register(DocumentKind::Flow.as_str(), Arc::clone(&subjects.flow) as _);
    let pipelines = WorkflowSubject::new(versions(DocumentKind::Pipeline), runs);
    rollouts.register(DocumentKind::Pipeline.as_str(), Arc::new(pipelines));
    subjects
}
