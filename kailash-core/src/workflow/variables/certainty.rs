//! Finds the nodes that every successful run executes.
//!
//! The scheduler skips a node if none of its connections carries a value, or if a required input has none. A node on a
//! stream runs once per item, and there may be no item.

use super::{has_config_value, input_set::InputSet};
use crate::workflow::{Edge, Workflow};

/// Returns for each node whether a run cannot succeed without executing it. `is_supplied` tells whether a required,
/// unconnected (node, input) is sure to have a value.
pub(super) fn certain_nodes(
    workflow: &Workflow,
    connected: &InputSet,
    is_supplied: &dyn Fn(usize, usize) -> bool,
) -> Vec<bool> {
    let nodes = workflow.nodes();
    let edges = workflow.edges();
    let needs_source = |node: usize, input: usize| {
        let is_required = nodes[node].config.ports.inputs.get(input).is_some_and(|port| port.required);
        is_required && !has_config_value(&nodes[node], input)
    };
    let mut states: Vec<NodeReadiness> = (0..nodes.len())
        .map(|node| {
            let is_open = |input: &usize| {
                needs_source(node, *input) && (connected.contains(node, *input) || !is_supplied(node, *input))
            };
            let open_inputs = (0..nodes[node].inputs.len()).filter(is_open).count();
            NodeReadiness { is_reached: true, open_inputs, streams: false }
        })
        .collect();
    for edge in edges {
        states[edge.to].is_reached = false;
        states[edge.to].streams |= edge.stream.is_some();
        states[edge.from].streams |= edge.stream.is_some();
    }
    let mut carrying: Vec<&Edge> = edges.iter().filter(|edge| always_carries(workflow, edge)).collect();
    carrying.sort_unstable_by_key(|edge| edge.from);
    let mut awaited = connected.clone();
    let mut certain: Vec<bool> = states.iter().map(NodeReadiness::is_certain).collect();
    let mut pending: Vec<usize> = (0..nodes.len()).filter(|node| certain[*node]).collect();
    while let Some(node) = pending.pop() {
        let first = carrying.partition_point(|edge| edge.from < node);
        for edge in carrying[first..].iter().take_while(|edge| edge.from == node) {
            let state = &mut states[edge.to];
            state.is_reached = true;
            if needs_source(edge.to, edge.input) && awaited.remove(edge.to, edge.input) {
                state.open_inputs -= 1;
            }
            if state.is_certain() && !std::mem::replace(&mut certain[edge.to], true) {
                pending.push(edge.to);
            }
        }
    }
    certain
}

/// What is known about a node so far.
struct NodeReadiness {
    /// Whether it has no incoming connection, or one that is sure to carry a value.
    is_reached: bool,
    /// The number of its required inputs that may have no value.
    open_inputs: usize,
    streams: bool,
}

impl NodeReadiness {
    fn is_certain(&self) -> bool {
        self.is_reached && self.open_inputs == 0 && !self.streams
    }
}

/// Whether `edge` carries a value whenever its source succeeds. A back edge has none in the first iteration.
fn always_carries(workflow: &Workflow, edge: &Edge) -> bool {
    let source = &workflow.nodes()[edge.from].config;
    edge.cycle.is_none() && source.node.always_emits(&source.ports.outputs[edge.output].name)
}
