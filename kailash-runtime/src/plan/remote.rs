//! The interface for executing node bodies on remote workers.

use std::sync::Arc;

use kailash_core::{
    Text, Workflow,
    node::RunAsync,
    validate::Issues,
    workflow::{DocumentFolder, PlaceRules},
};

/// Executes node bodies remotely.
pub(crate) trait RemoteExecution: Send + Sync {
    /// Returns the local proxy for the body of node `node` of `workflow`, whose paths start at `folder`.
    fn remote_body(
        &self,
        workflow: &Workflow,
        node: usize,
        requirements: &RemoteNode,
        folder: Option<&DocumentFolder>,
    ) -> Arc<dyn RunAsync>;

    /// Checks, before a run starts, that workers can execute these nodes.
    ///
    /// # Errors
    /// Every node type that no worker supports.
    fn check(&self, nodes: &[RemoteNode]) -> Result<(), Issues>;
}

/// The requirements for executing one node remotely.
#[cfg_attr(
    not(feature = "redis"),
    expect(dead_code, reason = "only builds with workers execute nodes remotely")
)]
#[derive(Clone)]
pub(crate) struct RemoteNode {
    /// The number of the workflow that has the node.
    pub(crate) workflow: u64,
    pub(crate) node: Text,
    pub(crate) type_name: &'static str,
    pub(crate) version: u32,
    /// The queue that the node requests.
    pub(crate) queue: Option<String>,
    /// The rules under `place` that its worker must satisfy: its own, and those of the nodes that hold its workflow.
    pub(crate) place: Vec<PlaceRules>,
}

impl RemoteNode {
    pub(super) fn new(workflow: &Workflow, node: usize, enclosing_rules: &[PlaceRules]) -> Self {
        let node = &workflow.nodes()[node];
        let spec = node.registered.spec();
        let mut place = enclosing_rules.to_vec();
        place.extend(worker_rules(workflow, &node.id));
        Self {
            workflow: workflow.number(),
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
