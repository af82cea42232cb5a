//! [`FlowChange`]: what a new version does to each node of a flow, for the people who deploy it.

use std::fmt;

use kailash_core::Text;
use serde::{Deserialize, Serialize};

use crate::plan::FlowPlan;

/// What a new version does to a flow, or has done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FlowChange {
    /// The nodes of the new version in their order, and then the removed ones.
    pub nodes: Vec<NodeChange>,
    /// Whether there is no earlier version to continue.
    pub is_first: bool,
    /// Whether a durable link is added or removed, or must be set up again.
    pub changes_links: bool,
    /// The name of the flow that it continues, if that is another one. The code that finds the folder sets it.
    pub former_name: Option<Text>,
    /// The nodes that the next version takes over as they are, by their present and their next id.
    #[serde(skip)]
    pub(in crate::flow) handed_over: Vec<(Text, Text)>,
    /// The sources among them that stay connected, by their present id.
    #[serde(skip)]
    pub(in crate::flow) kept_open: Vec<Text>,
}

/// What a new version does to one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeChange {
    /// The id of the node.
    pub node: Text,
    /// What happens to its state.
    pub fate: NodeFate,
    /// The number of items that wait for it.
    pub waiting: u64,
    /// The reasons, and what else people should know.
    pub details: Vec<String>,
    /// After the change: the items of closed links that it could not take in time, and takes first now.
    pub left_waiting: u64,
    /// After the change: those that have become dead letters, because the node or its input is gone.
    pub dead_letters: u64,
}

/// What happens to the state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum NodeFate {
    /// The node continues with its state.
    Kept,
    /// The node did not exist.
    New,
    /// The node adapts its state to its new settings, or to its new replicas.
    Converted,
    /// The node starts without its state.
    Reset,
    /// The node no longer exists.
    Removed,
}

impl NodeFate {
    /// Returns the word that plans and API responses use.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Kept => "kept",
            Self::New => "new",
            Self::Converted => "converted",
            Self::Reset => "reset",
            Self::Removed => "removed",
        }
    }
}

impl FlowChange {
    pub(in crate::flow) fn of_new_flow(plan: &FlowPlan) -> Self {
        let nodes = plan.members.iter().map(|member| NodeChange::new(&member.id, NodeFate::New)).collect();
        Self { nodes, is_first: true, ..Self::default() }
    }

    /// Returns whether an earlier version exists, and more than its free settings change.
    #[must_use]
    pub fn is_notable(&self) -> bool {
        let is_plain = |node: &NodeChange| node.fate == NodeFate::Kept && node.details.is_empty();
        !self.is_first
            && (self.changes_links || self.former_name.is_some() || !self.nodes.iter().all(is_plain))
    }

    /// Returns a sentence for each node that could not take its waiting items during the change.
    #[must_use]
    pub fn outcome(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        for NodeChange { node, left_waiting, dead_letters, .. } in &self.nodes {
            if *left_waiting > 0 {
                sentences.push(format!("{} of a former link stay with `{node}`", items(*left_waiting)));
            }
            if *dead_letters > 0 {
                sentences.push(format!(
                    "{} that `{node}` could not take became dead letters",
                    items(*dead_letters)
                ));
            }
        }
        sentences
    }
}

impl NodeChange {
    pub(in crate::flow) fn new(node: &Text, fate: NodeFate) -> Self {
        Self { node: node.clone(), fate, waiting: 0, details: Vec::new(), left_waiting: 0, dead_letters: 0 }
    }
}

/// Writes a line such as ``sums: converted; `metrics` changes; 3 items waiting``.
impl fmt::Display for NodeChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.node, self.fate.as_str())?;
        for detail in &self.details {
            write!(f, "; {detail}")?;
        }
        if self.waiting > 0 {
            write!(f, "; {} waiting", items(self.waiting))?;
        }
        Ok(())
    }
}

fn items(count: u64) -> String {
    if count == 1 { "1 item".to_owned() } else { format!("{count} items") }
}
