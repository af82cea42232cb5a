//! Validates nodes of a flow that join items from several inputs.

use std::collections::BTreeSet;

use kailash_core::{Result, exec::Join};

use super::{FlowGraph, FlowLink, node_error};

impl FlowGraph<'_> {
    /// Rejects the `incoming` links of the node at `index` if their items can never be joined.
    pub(super) fn validate_join(&self, index: usize, incoming: &[&FlowLink]) -> Result<()> {
        let node = &self.workflow.nodes()[index];
        let by_origin = node.options.flow.as_ref().is_none_or(|flow| flow.join == Join::Origin);
        if incoming.iter().any(|link| link.is_back_edge)
            || by_origin && self.ancestors(index).iter().any(|index| self.cycles[*index].is_some())
        {
            let message = "items that pass through a cycle arrive several times and cannot be joined";
            return Err(node_error(node, "flow.cycle", message));
        }
        let mut origins = incoming.iter().map(|link| self.sources(link.from));
        let first = origins.next().unwrap_or_default();
        let common = origins.fold(first, |common, other| &common & &other);
        if common.is_empty() && by_origin {
            let message =
                "several of its inputs are linked, but their items never originate from the same source item";
            let error = node_error(node, "flow.inputs", message);
            return Err(error.with_hint(
                "`flow: { join: latest }` joins each item with the newest items of the other inputs",
            ));
        }
        Ok(())
    }

    /// Returns the node at `index` and all nodes upstream of it.
    fn ancestors(&self, index: usize) -> BTreeSet<usize> {
        let mut visited = BTreeSet::from([index]);
        let mut pending = vec![index];
        while let Some(index) = pending.pop() {
            pending.extend(self.incoming(index).map(|link| link.from).filter(|from| visited.insert(*from)));
        }
        visited
    }

    /// Returns the sources upstream of the node at `index`.
    fn sources(&self, index: usize) -> BTreeSet<usize> {
        self.ancestors(index).into_iter().filter(|index| self.incoming(*index).next().is_none()).collect()
    }
}
