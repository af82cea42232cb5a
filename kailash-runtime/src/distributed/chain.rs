//! Task chaining: a linear chain of nodes is sent to a worker as one task.
//!
//! The worker that runs the first node also runs its successors, so the driver has their outcomes before it schedules
//! them.
//!
//! ```text
//! a ──> b ──> c      one task runs a, b and c ──> three outcomes; those of b and c are cached until they are scheduled
//! ```
//! Only pure nodes are chained. The driver discards an outcome that it never needs, or that was computed from inputs
//! other than its own. Only the work is lost.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use kailash_core::{
    NodeConfig, Result, RunId, Text, UnitId, Value, Workflow,
    node::{Effect, Inputs, Outcome, Outputs},
};
use serde::{Deserialize, Serialize};

use super::wire::NodeDefinition;
use crate::journal::UnitPath;

/// The maximum number of nodes chained to a first node.
const MAX_CHAIN_LENGTH: usize = 127;
/// The maximum number of precomputed outcomes that wait to be used.
const MAX_PRECOMPUTED: usize = 65_536;

/// A node that runs in the same task as its predecessor.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ChainedNode {
    pub(super) node: Text,
    #[serde(rename = "recipe")]
    pub(super) definition: Bytes,
    /// For each input, the output of the predecessor that feeds it.
    pub(super) from: Vec<Option<u32>>,
    /// The index of the node in the workflow of the driver.
    #[serde(skip)]
    node_index: usize,
}

impl ChainedNode {
    /// Returns the values that the worker assumes for the unconnected inputs.
    pub(super) fn assumed_inputs(&self, workflow: &Workflow) -> Vec<(usize, Option<Value>)> {
        let constants = constants(&workflow.nodes()[self.node_index].config);
        let unconnected = self.from.iter().enumerate().filter(|(_, from)| from.is_none());
        unconnected.map(|(index, _)| (index, constants.get(index).cloned().flatten())).collect()
    }

    /// Builds the inputs from the outputs of the predecessor and from `constants`. Returns `None` if a branch was not
    /// taken.
    pub(super) fn inputs(&self, outputs: &Outputs, constants: &[Option<Value>]) -> Option<Inputs> {
        let mut inputs = Inputs::new();
        for (index, from) in self.from.iter().enumerate() {
            inputs.push(match from {
                Some(output) => Some(outputs.get(*output as usize)?.clone()),
                None => constants.get(index).cloned().flatten(),
            });
        }
        Some(inputs)
    }
}

/// Returns the input values that come from the config and the defaults of a node.
pub(super) fn constants(config: &NodeConfig) -> Vec<Option<Value>> {
    let ports = config.ports.inputs.iter().zip(&config.inputs);
    ports.map(|(port, config)| config.clone().or_else(|| port.default.clone())).collect()
}

/// For every node of a workflow, the successor that can be chained to it.
pub(super) struct NodeChains(Vec<Option<ChainSuccessor>>);

/// The only successor of a node, which has no other predecessor.
struct ChainSuccessor {
    node: usize,
    /// For each input, the output that feeds it.
    from: Vec<Option<u32>>,
}

impl NodeChains {
    pub(super) fn new(workflow: &Workflow) -> Self {
        let nodes = workflow.nodes();
        // A node with several predecessors or several successors is not part of a chain.
        let mut next: Vec<Option<usize>> = vec![None; nodes.len()];
        let mut unchainable = vec![false; nodes.len()];
        let mut previous: Vec<Option<usize>> = vec![None; nodes.len()];
        let mut from: Vec<Vec<Option<u32>>> =
            nodes.iter().map(|node| vec![None; node.inputs.len()]).collect();
        for edge in workflow.edges() {
            let output = u32::try_from(edge.output).ok();
            let is_plain =
                edge.cycle.is_none() && edge.stream.is_none() && edge.path.is_none() && edge.from != edge.to;
            unchainable[edge.from] |= next[edge.from].is_some_and(|other| other != edge.to);
            unchainable[edge.to] |= !is_plain || previous[edge.to].is_some_and(|other| other != edge.from);
            unchainable[edge.to] |= std::mem::replace(&mut from[edge.to][edge.input], output).is_some();
            next[edge.from] = Some(edge.to);
            previous[edge.to] = Some(edge.from);
        }
        // In a document of the SDK a run parameter can replace the value of a connection.
        let replaceable = workflow.document().is_translated();
        // The next node may need another worker.
        let has_place = workflow.document().place.is_some();
        let can_chain = |index: usize| {
            let node = &nodes[index];
            let config = &node.config;
            let options = &node.options;
            let host_local = node.registered.spec().stays || config.ports.open_inputs || node.is_computed();
            config.effect == Effect::Pure
                && options.is_default()
                && !host_local
                && !unchainable[index]
                && !replaceable
                && !has_place
        };
        let successor = |index: usize| {
            let node = next[index].filter(|next| !unchainable[index] && can_chain(*next))?;
            Some(ChainSuccessor { node, from: from[node].clone() })
        };
        Self((0..nodes.len()).map(successor).collect())
    }

    /// Returns the nodes that are chained to `first`, in order.
    pub(super) fn chain_after(&self, workflow: &Workflow, first: usize) -> Result<Vec<ChainedNode>> {
        let mut chain: Vec<ChainedNode> = Vec::new();
        let mut last = first;
        while chain.len() < MAX_CHAIN_LENGTH
            && let Some(ChainSuccessor { node, from }) = &self.0[last]
        {
            let definition = NodeDefinition::from_node(workflow, *node).encode()?;
            let id = workflow.nodes()[*node].id.clone();
            chain.push(ChainedNode { node: id, definition, from: from.clone(), node_index: *node });
            last = *node;
        }
        Ok(chain)
    }
}

/// Outcomes of chained nodes that the driver has not scheduled yet.
#[derive(Default)]
pub(super) struct PrecomputedOutcomes {
    outcomes: HashMap<(RunId, UnitPath), PrecomputedOutcome>,
    order: VecDeque<(RunId, UnitPath)>,
}

/// An outcome, with the values that the worker assumed for the unconnected inputs.
struct PrecomputedOutcome {
    assumed_inputs: Vec<(usize, Option<Value>)>,
    outcome: Result<Outcome>,
}

impl PrecomputedOutcomes {
    /// Stores an outcome. Evicts the oldest one when the cache is full.
    pub(super) fn insert(
        &mut self,
        unit: UnitId,
        assumed_inputs: Vec<(usize, Option<Value>)>,
        outcome: Result<Outcome>,
    ) {
        let key = (unit.run, unit.path);
        self.order.push_back(key.clone());
        self.outcomes.insert(key, PrecomputedOutcome { assumed_inputs, outcome });
        if self.order.len() > MAX_PRECOMPUTED
            && let Some(oldest) = self.order.pop_front()
        {
            self.outcomes.remove(&oldest);
        }
    }

    /// Removes and returns the outcome of a unit, if it was computed from these inputs.
    pub(super) fn take(&mut self, unit: &UnitId, inputs: &Inputs) -> Option<Result<Outcome>> {
        if self.outcomes.is_empty() {
            // `order` still has the keys of the outcomes that were used.
            self.order.clear();
            return None;
        }
        let precomputed = self.outcomes.remove(&(unit.run, unit.path.clone()))?;
        let is_same =
            precomputed.assumed_inputs.iter().all(|(index, value)| inputs.get(*index) == value.as_ref());
        is_same.then_some(precomputed.outcome)
    }
}
