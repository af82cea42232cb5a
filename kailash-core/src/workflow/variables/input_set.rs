//! A set of the inputs of a workflow's nodes.

use crate::workflow::{Edge, Node};

/// A set of (node, input) pairs. It is a flat array, because every plan builds one.
#[derive(Clone)]
pub(super) struct InputSet {
    /// For each node, the position of its first input in `members`.
    offsets: Vec<usize>,
    members: Vec<bool>,
}

impl InputSet {
    /// Returns the inputs that a connection enters, including back edges.
    pub(super) fn connected(nodes: &[Node], edges: &[Edge]) -> Self {
        let mut offsets = Vec::with_capacity(nodes.len());
        let mut count = 0;
        for node in nodes {
            offsets.push(count);
            count += node.inputs.len();
        }
        let mut members = vec![false; count];
        for edge in edges {
            members[offsets[edge.to] + edge.input] = true;
        }
        Self { offsets, members }
    }

    pub(super) fn contains(&self, node: usize, input: usize) -> bool {
        self.members[self.offsets[node] + input]
    }

    /// Removes an input, and returns whether it was in the set.
    pub(super) fn remove(&mut self, node: usize, input: usize) -> bool {
        std::mem::take(&mut self.members[self.offsets[node] + input])
    }
}
