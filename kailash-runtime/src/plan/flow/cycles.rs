//! Finds and validates the cycles of a flow.

use std::collections::{HashMap, HashSet};

use kailash_core::{
    Result, Text, Workflow,
    workflow::{Cycle, CycleDraft, Edge, Qos},
};

use super::node_error;
use crate::plan::group::components;

/// Returns, for each node, the first node of its cycle or the node itself. Nodes with the same entry run in the same
/// process.
pub(crate) fn colocation_groups(workflow: &Workflow) -> Vec<usize> {
    let edges = workflow.edges().iter().collect::<Vec<_>>();
    let all = (0..workflow.nodes().len()).collect::<Vec<_>>();
    let component = components(all.len(), &all, &edges);

    let mut first_nodes = HashMap::new();
    all.iter().map(|index| *first_nodes.entry(component[*index]).or_insert(*index)).collect()
}

/// Returns, for each node, the cycle that it belongs to.
pub(super) fn cycle_membership(
    workflow: &Workflow,
    is_local: &impl Fn(&Text) -> bool,
) -> Result<Vec<Option<usize>>> {
    let nodes = workflow.nodes();
    let edges = workflow.edges().iter().collect::<Vec<_>>();
    if edges.iter().all(|edge| edge.cycle.is_none()) {
        return Ok(vec![None; nodes.len()]);
    }
    let has_limits = |cycle: &Cycle| {
        cycle.convergence.is_some()
            || cycle.condition.is_some()
            || cycle.max_iterations != CycleDraft::default().max_iterations
    };
    if let Some(edge) =
        edges.iter().find(|edge| edge.cycle.is_some_and(|index| has_limits(&workflow.cycles()[index])))
    {
        let message = "a cycle in a flow cannot have limits or conditions: an item circulates until a node routes it out";
        return Err(node_error(&nodes[edge.from], "flow.cycle", message)
            .with_hint("use `cycle: {}` with a Switch or Filter"));
    }
    let component = colocation_groups(workflow);
    let is_internal = |edge: &&&Edge| component[edge.from] == component[edge.to];
    let entered: HashSet<usize> =
        edges.iter().filter(|edge| !is_internal(edge)).map(|edge| component[edge.to]).collect();

    let mut cycles = vec![None; nodes.len()];
    for edge in edges.iter().filter(is_internal) {
        let [from, to] = [edge.from, edge.to].map(|index| &nodes[index]);
        if edge.stream.is_some_and(|link| link.qos == Qos::Durable) {
            return Err(node_error(from, "flow.cycle", "a cycle cannot contain a durable link"));
        }
        if is_local(&from.id) != is_local(&to.id) {
            return Err(node_error(from, "flow.cycle", "all nodes of a cycle must run in the same process"));
        }
        let cycle_id = component[edge.from];
        if !entered.contains(&cycle_id) {
            return Err(node_error(from, "flow.source", "no link enters the cycle"));
        }
        cycles[edge.from] = Some(cycle_id);
        cycles[edge.to] = Some(cycle_id);
    }
    Ok(cycles)
}
