//! The interface for executing node bodies on remote workers.

use std::sync::Arc;

use kailash_core::{
    Text, Workflow,
    node::RunAsync,
    validate::Issues,
    workflow::{DocumentFolder, Node},
};

/// Executes node bodies remotely.
pub(crate) trait RemoteExecution: Send + Sync {
    /// Returns the local proxy for the body of node `node` of `workflow`, whose paths start at `folder`.
    fn remote_body(
        &self,
        workflow: &Workflow,
        node: usize,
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
pub(crate) struct RemoteNode {
    pub(crate) node: Text,
    pub(crate) type_name: &'static str,
    pub(crate) version: u32,
    /// The queue that the node requests.
    pub(crate) queue: Option<String>,
}

impl RemoteNode {
    pub(super) fn from_node(node: &Node) -> Self {
        let spec = node.registered.spec();
        let type_name = spec.name;
        let version = spec.version;
        Self { node: node.id.clone(), type_name, version, queue: node.options.requested_queue() }
    }
}
