//! Nodes that follow each other and nothing else travel as one task: whoever runs the first runs those behind it too, and
//! their outcomes are known before their driver asks for them.
//!
//! ```text
//! a ──> b ──> c      task a, then b, then c ──> outcomes of all three; b and c are answered from here when their turn comes
//! ```
//! Only pure nodes follow: an outcome that nobody asks for, or that was made of other inputs than the driver has, is
//! forgotten and costs nothing but the work.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use kailash_core::{
    NodeConfig, Result, RunId, Text, UnitId, Value, Workflow,
    node::{Effect, Inputs, Outcome, Outputs},
};
use serde::{Deserialize, Serialize};

use super::wire::Recipe;
use crate::journal::UnitPath;

/// How many nodes follow a first one at most.
const LONGEST: usize = 127;
/// How many outcomes are kept that nobody has asked for.
const MOST: usize = 65_536;

/// A node that follows the one before it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Then {
    pub(super) node: Text,
    pub(super) recipe: Bytes,
    /// For each of its inputs, the output of the one before that it takes.
    pub(super) from: Vec<Option<u32>>,
    /// Its place in the driver's workflow.
    #[serde(skip)]
    place: usize,
}

impl Then {
    /// What it takes its inputs to be that no connection gives.
    pub(super) fn assumed(&self, workflow: &Workflow) -> Vec<(usize, Option<Value>)> {
        let constants = constants(&workflow.nodes()[self.place].config);
        let unconnected = self.from.iter().enumerate().filter(|(_, from)| from.is_none());
        unconnected.map(|(at, _)| (at, constants.get(at).cloned().flatten())).collect()
    }

    /// Its inputs, of what the one before gave and of `constants`. None if a branch was not taken.
    pub(super) fn inputs(&self, given: &Outputs, constants: &[Option<Value>]) -> Option<Inputs> {
        let mut inputs = Inputs::new();
        for (at, from) in self.from.iter().enumerate() {
            inputs.push(match from {
                Some(output) => Some(given.get(*output as usize)?.clone()),
                None => constants.get(at).cloned().flatten(),
            });
        }
        Some(inputs)
    }
}

/// What the config and defaults of a node give to its inputs.
pub(super) fn constants(config: &NodeConfig) -> Vec<Option<Value>> {
    let ports = config.ports.inputs.iter().zip(&config.inputs);
    ports.map(|(port, config)| config.clone().or_else(|| port.default.clone())).collect()
}

/// Which node hangs on which alone, for every node of a workflow.
pub(super) struct Follows(Vec<Option<Follower>>);

/// The one node that hangs on another and on nothing else.
struct Follower {
    node: usize,
    /// For each of its inputs, the output that it takes.
    from: Vec<Option<u32>>,
}

impl Follows {
    pub(super) fn of(workflow: &Workflow) -> Self {
        let nodes = workflow.nodes();
        // Those with more than one neighbour on a side have none that counts.
        let mut next: Vec<Option<usize>> = vec![None; nodes.len()];
        let mut spoilt = vec![false; nodes.len()];
        let mut before: Vec<Option<usize>> = vec![None; nodes.len()];
        let mut from: Vec<Vec<Option<u32>>> =
            nodes.iter().map(|node| vec![None; node.inputs.len()]).collect();
        for edge in workflow.edges() {
            let output = u32::try_from(edge.output).ok();
            let is_plain =
                edge.cycle.is_none() && edge.stream.is_none() && edge.path.is_none() && edge.from != edge.to;
            spoilt[edge.from] |= next[edge.from].is_some_and(|known| known != edge.to);
            spoilt[edge.to] |= !is_plain || before[edge.to].is_some_and(|known| known != edge.from);
            spoilt[edge.to] |= std::mem::replace(&mut from[edge.to][edge.input], output).is_some();
            (next[edge.from], before[edge.to]) = (Some(edge.to), Some(edge.from));
        }
        // In a document of the SDK a run parameter can replace the value of a connection.
        let replaceable = workflow.document().is_translated();
        let may_follow = |at: usize| {
            let node = &nodes[at];
            let (config, options) = (&node.config, &node.options);
            let stays = node.registered.spec().stays || config.ports.open_inputs;
            config.effect == Effect::Pure && options.is_default() && !stays && !spoilt[at] && !replaceable
        };
        let follower = |at: usize| {
            let node = next[at].filter(|next| !spoilt[at] && may_follow(*next))?;
            Some(Follower { node, from: from[node].clone() })
        };
        Self((0..nodes.len()).map(follower).collect())
    }

    /// The nodes that follow `first` and nothing else.
    pub(super) fn behind(&self, workflow: &Workflow, first: usize) -> Result<Vec<Then>> {
        let mut behind: Vec<Then> = Vec::new();
        let mut last = first;
        while behind.len() < LONGEST
            && let Some(Follower { node, from }) = &self.0[last]
        {
            let recipe = Recipe::of(workflow, *node)?.encode()?;
            let id = workflow.nodes()[*node].id.clone();
            behind.push(Then { node: id, recipe, from: from.clone(), place: *node });
            last = *node;
        }
        Ok(behind)
    }
}

/// Outcomes that are known before somebody asks for them.
#[derive(Default)]
pub(super) struct Ahead {
    known: HashMap<(RunId, UnitPath), Known>,
    order: VecDeque<(RunId, UnitPath)>,
}

/// An outcome, and what the worker took the inputs to be that no connection gives.
struct Known {
    assumed: Vec<(usize, Option<Value>)>,
    outcome: Result<Outcome>,
}

impl Ahead {
    /// Keeps an outcome; of too many the oldest is forgotten.
    pub(super) fn keep(
        &mut self,
        unit: UnitId,
        assumed: Vec<(usize, Option<Value>)>,
        outcome: Result<Outcome>,
    ) {
        let key = (unit.run, unit.path);
        self.order.push_back(key.clone());
        self.known.insert(key, Known { assumed, outcome });
        if self.order.len() > MOST
            && let Some(oldest) = self.order.pop_front()
        {
            self.known.remove(&oldest);
        }
    }

    /// Takes the outcome of a unit with these inputs out, if it is known.
    pub(super) fn take(&mut self, unit: &UnitId, inputs: &Inputs) -> Option<Result<Outcome>> {
        if self.known.is_empty() {
            // Whoever was asked for stands in the order still.
            self.order.clear();
            return None;
        }
        let known = self.known.remove(&(unit.run, unit.path.clone()))?;
        let is_same = known.assumed.iter().all(|(at, value)| inputs.get(*at) == value.as_ref());
        is_same.then_some(known.outcome)
    }
}
