//! The interface for executing node bodies on remote workers.

use std::sync::Arc;

use kailash_core::{
    Text, Workflow,
    node::{BoxFuture, Context, RunAsync},
    validate::Issues,
    workflow::{DocumentFolder, PlaceRules},
};

use super::WarmupReport;

/// Executes node bodies remotely.
pub(crate) trait RemoteExecution: Send + Sync {
    /// Returns the local proxy for the body of `node`.
    fn remote_body(&self, node: &RemoteNode) -> Arc<dyn RunAsync>;

    /// Checks, before a run starts, that workers can execute these nodes.
    ///
    /// # Errors
    /// Every node type that no worker supports.
    fn check(&self, nodes: &[RemoteNode]) -> Result<(), Issues>;

    /// Has every worker that may get one of `nodes` build its body and run its warmup. Reports each worker, and each
    /// node without one.
    fn warm<'a>(&'a self, nodes: &'a [RemoteNode], cx: Context) -> BoxFuture<'a, Vec<WarmupReport>>;
}

/// The requirements for executing one node remotely.
#[cfg_attr(
    not(feature = "redis"),
    expect(dead_code, reason = "only builds with workers execute nodes remotely")
)]
#[derive(Clone)]
pub(crate) struct RemoteNode {
    /// The workflow that has the node, and the position of the node in it.
    pub(crate) workflow: Workflow,
    pub(crate) position: usize,
    /// The folder at which its paths start.
    pub(crate) folder: Option<DocumentFolder>,
    pub(crate) node: Text,
    pub(crate) type_name: &'static str,
    pub(crate) version: u32,
    /// The queue that the node requests.
    pub(crate) queue: Option<String>,
    /// The rules under `place` that its worker must satisfy: its own, and those of the nodes that hold its workflow.
    pub(crate) place: Vec<PlaceRules>,
}

impl RemoteNode {
    pub(super) fn new(
        workflow: &Workflow,
        position: usize,
        folder: Option<&DocumentFolder>,
        enclosing_rules: &[PlaceRules],
    ) -> Self {
        let node = &workflow.nodes()[position];
        let spec = node.registered.spec();
        let mut place = enclosing_rules.to_vec();
        place.extend(worker_rules(workflow, &node.id));
        Self {
            workflow: workflow.clone(),
            position,
            folder: folder.cloned(),
            node: node.id.clone(),
            type_name: spec.name,
            version: spec.version,
            queue: node.options.requested_queue(),
            place,
        }
    }
}

/// Returns the rules of the node `id`, if one of them is of a kind that a worker can satisfy.
pub(super) fn worker_rules(workflow: &Workflow, id: &str) -> Option<PlaceRules> {
    let rules = PlaceRules::of_node(workflow.document().place.as_ref()?, id);
    let is_free = rules.zones.is_empty()
        && rules.regions.is_empty()
        && rules.capabilities.is_empty()
        && rules.labels.is_empty();
    if is_free { None } else { Some(rules) }
}
