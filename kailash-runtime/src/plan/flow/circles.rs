//! The cycles of a flow.

use kailash_core::{
    Result, Text, Workflow,
    workflow::{Cycle, CycleDraft, Edge, Link, Qos},
};

use super::refused;
use crate::plan::group::components;

/// How many items may come round on a cycle.
const ROUND: u32 = 1 << 20;

/// How the items of a connection travel. Where it closes a cycle it has room for what comes round: a node that waited there would wait
/// for itself.
pub(super) fn link(edge: &Edge) -> Link {
    let link = edge.stream.unwrap_or_default();
    match edge.cycle {
        Some(_) if link.qos.waits() && link.capacity.is_none() => Link { capacity: Some(ROUND), ..link },
        _ => link,
    }
}

/// For each node the first one with which it is on a cycle, else itself: these work in the same process.
pub(crate) fn companions(workflow: &Workflow) -> Vec<usize> {
    let (edges, all) =
        (workflow.edges().iter().collect::<Vec<_>>(), (0..workflow.nodes().len()).collect::<Vec<_>>());
    let component = components(all.len(), &all, &edges);
    all.iter().map(|at| component.iter().position(|other| *other == component[*at]).unwrap_or(*at)).collect()
}

/// For each node the cycle that it is on.
pub(super) fn circles(workflow: &Workflow, here: &impl Fn(&Text) -> bool) -> Result<Vec<Option<usize>>> {
    let (nodes, edges) = (workflow.nodes(), workflow.edges().iter().collect::<Vec<_>>());
    if edges.iter().all(|edge| edge.cycle.is_none()) {
        return Ok(vec![None; nodes.len()]);
    }
    let limits = |cycle: &Cycle| {
        cycle.convergence.is_some()
            || cycle.condition.is_some()
            || cycle.max_iterations != CycleDraft::default().max_iterations
    };
    if let Some(edge) = edges.iter().find(|edge| edge.cycle.is_some_and(|at| limits(&workflow.cycles()[at])))
    {
        let message = "an item of a flow goes round until a node sends it elsewhere, not until a limit";
        return Err(refused(&nodes[edge.from], "flow.cycle", message)
            .with_hint("`cycle: {}`, and a Switch or Filter"));
    }
    let component = companions(workflow);
    let within = |edge: &&&Edge| component[edge.from] == component[edge.to];
    let mut circles = vec![None; nodes.len()];
    for edge in edges.iter().filter(within) {
        let [from, to] = [edge.from, edge.to].map(|at| &nodes[at]);
        if edge.stream.is_some_and(|link| link.qos == Qos::Durable) {
            return Err(refused(from, "flow.cycle", "a cycle has no durable links"));
        }
        if here(&from.id) != here(&to.id) {
            return Err(refused(from, "flow.cycle", "the nodes on a cycle work in the same process"));
        }
        let circle = component[edge.from];
        if !edges.iter().any(|edge| component[edge.to] == circle && component[edge.from] != circle) {
            return Err(refused(from, "flow.source", "nothing leads into the cycle"));
        }
        (circles[edge.from], circles[edge.to]) = (Some(circle), Some(circle));
    }
    Ok(circles)
}
