//! What the results of a run hold for each output of a node, which differs from its port inside a stream.

use std::collections::HashSet;

use super::{Edge, Node};
use crate::Kind;

/// Determines the kinds of the values in the results of a run.
#[derive(Default)]
pub(crate) struct ResultKinds {
    /// The nodes that receive a stream.
    consumers: HashSet<usize>,
    /// The nodes that emit a stream.
    producers: HashSet<usize>,
    /// The (node, output) pairs at which a stream connection starts.
    streamed: HashSet<(usize, usize)>,
}

impl ResultKinds {
    pub(crate) fn new(edges: &[Edge]) -> Self {
        let mut kinds = Self::default();
        for edge in edges.iter().filter(|edge| edge.stream.is_some()) {
            kinds.consumers.insert(edge.to);
            kinds.producers.insert(edge.from);
            kinds.streamed.insert((edge.from, edge.output));
        }
        kinds
    }

    /// Returns the kind of `output` of the node at `index`, or `None` if its items are streamed and not retained.
    pub(crate) fn get(&self, index: usize, node: &Node, output: usize) -> Option<Kind> {
        let port = node.config.ports.outputs.get(output)?;
        if self.streamed.contains(&(index, output)) || (port.streams && self.producers.contains(&index)) {
            return None;
        }
        // The result is the list of all items or one final value. Only the body of the node determines which.
        let is_unknown =
            (self.consumers.contains(&index) || node.item_input().is_some()) && port.kind != Kind::List;
        Some(if is_unknown { Kind::Any } else { port.kind })
    }
}
