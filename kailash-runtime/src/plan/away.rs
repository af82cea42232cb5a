//! The port by which bodies run elsewhere than beside their schedule.

use std::sync::Arc;

use kailash_core::{Text, Workflow, node::RunAsync, validate::Issues, workflow::Node};

/// Runs bodies elsewhere.
pub(crate) trait Away: Send + Sync {
    /// What stands here for the body of node `node` of `workflow`.
    fn stand_in(&self, workflow: &Workflow, node: usize) -> Arc<dyn RunAsync>;

    /// Checks that somebody can run these, before a run begins.
    ///
    /// # Errors
    /// Every type that nobody knows.
    fn check(&self, errands: &[Errand]) -> Result<(), Issues>;
}

/// What is needed to run a node elsewhere.
#[cfg_attr(not(feature = "redis"), expect(dead_code, reason = "without workers nobody is sent on one"))]
pub(crate) struct Errand {
    pub(crate) node: Text,
    pub(crate) type_name: &'static str,
    pub(crate) version: u32,
    /// The queue that the node asks for.
    pub(crate) queue: Option<String>,
}

impl Errand {
    pub(super) fn of(node: &Node) -> Self {
        let spec = node.registered.spec();
        let (type_name, version) = (spec.name, spec.version);
        Self { node: node.id.clone(), type_name, version, queue: node.options.requested_queue() }
    }
}
