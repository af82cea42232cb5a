//! [`LayoutIndex`]: finds the nodes and links of a layout by id, so that a change never searches all of them for each.

use std::collections::HashMap;

use super::layout::{FlowLayout, LinkLayout, NodeLayout};

/// A layout with its nodes and links by the id of a node.
pub(in crate::flow) struct LayoutIndex<'l> {
    pub(in crate::flow) layout: &'l FlowLayout,
    nodes: HashMap<&'l str, &'l NodeLayout>,
    removed: HashMap<&'l str, &'l NodeLayout>,
    inputs: HashMap<&'l str, Vec<&'l LinkLayout>>,
    outputs: HashMap<&'l str, Vec<&'l LinkLayout>>,
}

impl<'l> LayoutIndex<'l> {
    pub(in crate::flow) fn new(layout: &'l FlowLayout) -> Self {
        let mut inputs: HashMap<&str, Vec<_>> = HashMap::new();
        let mut outputs: HashMap<&str, Vec<_>> = HashMap::new();
        for link in layout.links.iter().chain(&layout.backlogs) {
            inputs.entry(&link.to).or_default().push(link);
            if let Some((producer, _)) = &link.from {
                outputs.entry(producer).or_default().push(link);
            }
        }

        let by_id = |nodes: &'l [NodeLayout]| nodes.iter().map(|node| (node.id.as_str(), node)).collect();
        Self { layout, nodes: by_id(&layout.nodes), removed: by_id(&layout.removed), inputs, outputs }
    }

    pub(in crate::flow) fn node(&self, id: &str) -> Option<&'l NodeLayout> {
        self.nodes.get(id).copied()
    }

    /// Returns the node `id` that an earlier change has removed with a saved state.
    pub(in crate::flow) fn removed_node(&self, id: &str) -> Option<&'l NodeLayout> {
        self.removed.get(id).copied()
    }

    /// Returns the durable links that lead to the node `id`, and then its backlogs.
    pub(in crate::flow) fn inputs_of(&self, id: &str) -> &[&'l LinkLayout] {
        self.inputs.get(id).map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns the durable links that start at the node `id`.
    pub(in crate::flow) fn outputs_of(&self, id: &str) -> &[&'l LinkLayout] {
        self.outputs.get(id).map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns whether `node` takes dead letters again: it reads a durable link, or is the source of one.
    pub(in crate::flow) fn takes_letters(&self, node: &NodeLayout) -> bool {
        let reads_link = self.inputs_of(&node.id).iter().any(|input| input.from.is_some());
        reads_link || node.inputs.is_empty() && !self.outputs_of(&node.id).is_empty()
    }
}
