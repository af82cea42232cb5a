//! Refuses a flow in which two nodes need the same thing for themselves, as the instances of a sub-flow easily do.

use std::collections::HashMap;

use kailash_core::{Result, Workflow};

use super::node_error;

/// # Errors
/// Code `flow.claim`.
pub(super) fn check_claims(workflow: &Workflow) -> Result<()> {
    let mut holders = HashMap::new();
    for node in workflow.nodes() {
        let Some(claim) = node.config.claim() else { continue };
        let (holder, connection) =
            *holders.entry(claim.subject.clone()).or_insert((&node.id, claim.connection));

        let is_shared = connection.is_some() && connection == claim.connection;
        if *holder != node.id && !is_shared {
            let message =
                format!("`{holder}` also has {}, so they would take it from each other", claim.subject);
            let hint =
                "omit that setting, or give each node its own value, in a sub-flow with `{{ vars.name }}`";
            return Err(node_error(node, "flow.claim", &message).with_hint(hint));
        }
    }
    Ok(())
}
