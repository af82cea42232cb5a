//! Hands what nodes have in memory from one version of a flow to the next, within one process.
//!
//! A large state is then not read from its ledger again, and a node without a ledger keeps its state too. A source
//! that has a peer stays connected to it.

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex},
};

use kailash_core::{
    MemoryBudget, Text,
    locks::MutexExt,
    node::{Source, Stage, StageState},
};

use super::source_scope::SourceScope;
use crate::{
    flow::storage::{durable::RecoveredCheckpoint, layout::FlowLayout},
    plan::FlowMember,
};

/// What one start of a flow leaves to its successor.
pub(in crate::flow) struct Handover {
    /// The layout of the flow, which a reload replaces.
    layout: Mutex<Arc<FlowLayout>>,
    /// The nodes that the successor takes over, each with its id there.
    wanted: Mutex<HashMap<Text, Text>>,
    /// The sources that stay open for it.
    kept_open: Mutex<HashSet<Text>>,
    /// The nodes that had lost their peer at the stop, so that a drain would wait for them in vain.
    cut_off: Mutex<HashSet<Text>>,
    /// By the successor's id of the node, and the replica.
    parked: Mutex<HashMap<(Text, usize), ParkedNode>>,
    /// All versions have one budget, because the nodes that continue keep their reservations.
    pub(in crate::flow) memory: MemoryBudget,
}

/// A replica that has stopped for a change.
pub(in crate::flow) struct ParkedNode {
    pub(in crate::flow) plan: Arc<FlowMember>,
    pub(in crate::flow) body: ParkedBody,
    /// The name of its ledger and its last checkpoint, if it has one.
    pub(in crate::flow) checkpoint: Option<(Text, RecoveredCheckpoint)>,
}

pub(in crate::flow) enum ParkedBody {
    /// The lock is never taken. It lets a task that holds the stage be borrowed across an `await`.
    Stage(Mutex<Box<dyn Stage>>),
    /// The state of a source or a stage without a ledger.
    State(StageState),
    /// A source that is still open, behind such a lock.
    Source(Mutex<Box<dyn Source>>, Arc<SourceScope>),
}

impl Handover {
    pub(in crate::flow) fn new(layout: Arc<FlowLayout>, memory: MemoryBudget) -> Self {
        Self {
            layout: Mutex::new(layout),
            wanted: Mutex::default(),
            kept_open: Mutex::default(),
            cut_off: Mutex::default(),
            parked: Mutex::default(),
            memory,
        }
    }

    pub(in crate::flow) fn layout(&self) -> FlowLayout {
        FlowLayout::clone(&self.layout.locked())
    }

    pub(in crate::flow) fn set_layout(&self, layout: FlowLayout) {
        *self.layout.locked() = Arc::new(layout);
    }

    /// Records what the successor takes over, and which nodes are `cut_off` from their peers.
    pub(in crate::flow) fn expect_successor(
        &self,
        wanted: &[(Text, Text)],
        kept_open: &[Text],
        cut_off: HashSet<Text>,
    ) {
        *self.wanted.locked() = wanted.iter().cloned().collect();
        *self.kept_open.locked() = kept_open.iter().cloned().collect();
        *self.cut_off.locked() = cut_off;
    }

    pub(in crate::flow) fn wants(&self, node: &Text) -> bool {
        self.wanted.locked().contains_key(node)
    }

    pub(in crate::flow) fn keeps_open(&self, source: &Text) -> bool {
        self.kept_open.locked().contains(source)
    }

    pub(in crate::flow) fn is_cut_off(&self, node: &Text) -> bool {
        self.cut_off.locked().contains(node)
    }

    fn next_id(&self, node: &Text) -> Text {
        self.wanted.locked().get(node).unwrap_or(node).clone()
    }

    pub(in crate::flow) fn park(&self, replica: usize, node: ParkedNode) {
        let key = (self.next_id(&node.plan.id), replica);
        self.parked.locked().insert(key, node);
    }

    /// Removes the parked replica that can continue as one of `member`, whose replica has this `ledger`.
    pub(in crate::flow) fn take(
        &self,
        member: &FlowMember,
        replica: usize,
        ledger: Option<&Text>,
    ) -> Option<ParkedNode> {
        let key = (self.next_id(&member.id), replica);
        let parked = self.parked.locked().remove(&key)?;

        let has_same_ledger = parked.checkpoint.as_ref().is_none_or(|(name, _)| Some(name) == ledger);
        // A source handles other settings itself, as it does with a position from its ledger.
        let is_position = member.ports.is_empty() && matches!(parked.body, ParkedBody::State(_));
        let has_same_logic = match is_position {
            true => parked.plan.ports.is_empty() && parked.plan.spec_name == member.spec_name,
            false => parked.plan.same_logic(member),
        };
        (has_same_ledger && has_same_logic).then_some(parked)
    }

    /// Drops what the successor has not taken, so that a later restart cannot find it.
    pub(in crate::flow) fn clear(&self) {
        self.parked.locked().clear();
    }
}
