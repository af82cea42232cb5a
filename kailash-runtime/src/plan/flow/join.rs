//! Validates nodes of a flow that join items from several inputs.

use std::collections::BTreeSet;

use kailash_core::{
    Result, Workflow,
    exec::Join,
    workflow::{Edge, Qos},
};

use super::node_error;

/// Rejects links into several inputs of a node if their items can never be joined.
pub(super) fn validate_join(
    workflow: &Workflow,
    (index, cycles): (usize, &[Option<usize>]),
    links: &[&Edge],
) -> Result<()> {
    let node = &workflow.nodes()[index];
    if links.iter().any(|edge| edge.stream.is_some_and(|link| link.qos == Qos::Durable)) {
        let message = "a node with several linked inputs cannot have a durable link: an item that waits to be joined would be lost";
        return Err(node_error(node, "flow.inputs", message));
    }
    let by_origin = node.options.flow.as_ref().is_none_or(|flow| flow.join == Join::Origin);
    let is_back_edge = |edge: &&Edge| edge.cycle.is_some();
    if links.iter().any(is_back_edge)
        || by_origin && ancestors(workflow, index).iter().any(|index| cycles[*index].is_some())
    {
        let message = "items that pass through a cycle arrive several times and cannot be joined";
        return Err(node_error(node, "flow.cycle", message));
    }
    let mut origins = links.iter().map(|edge| sources(workflow, edge.from));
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
fn ancestors(workflow: &Workflow, index: usize) -> BTreeSet<usize> {
    let mut visited = BTreeSet::from([index]);
    let mut pending = vec![index];
    while let Some(index) = pending.pop() {
        let producers = workflow.edges().iter().filter(|edge| edge.to == index).map(|edge| edge.from);
        pending.extend(producers.filter(|from| visited.insert(*from)));
    }
    visited
}

/// Returns the sources upstream of the node at `index`.
fn sources(workflow: &Workflow, index: usize) -> BTreeSet<usize> {
    let is_source = |index: &usize| !workflow.edges().iter().any(|edge| edge.to == *index);
    ancestors(workflow, index).into_iter().filter(is_source).collect()
}
