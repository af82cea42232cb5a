//! What the nodes of a flow may ask of it, and how far it is.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError, atomic::AtomicBool},
};

use kailash_core::{
    RunId, Step, Text, UnitId,
    event::EventKind,
    exec::Clock,
    node::{RunScope, UnitKey},
    workflow::Qos,
};
use tokio::{runtime::Handle, sync::watch};

use crate::plan::{FlowLink, FlowPlan};

/// How far a flow is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Running,
    /// Its sources make nothing new, and what is on its way arrives.
    Stopping,
    /// Whatever is under way is given up.
    Cancelled,
}

/// What the nodes of a flow share.
pub(super) struct FlowScope {
    pub(super) id: RunId,
    /// Its id over all processes, if it has durable links.
    pub(super) lasting: Option<RunId>,
    /// The other flows in whose ledgers items are that come over durable links, by the nodes in the keys of calls.
    pub(super) others: Mutex<BTreeMap<u32, RunId>>,
    pub(super) plan: FlowPlan,
    /// What all replicas of all nodes are called.
    pub(super) names: Box<[Text]>,
    /// The fingerprint of the workflow.
    pub(super) fingerprint: Text,
    /// For each node, whether it works in this process.
    pub(super) here: Box<[bool]>,
    /// Whether the flow had ended, and is only started to give others what is on its links.
    pub(super) is_over: bool,
    /// Whether the nodes here are started and stopped by themselves.
    pub(super) alone: bool,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) phase: watch::Sender<Phase>,
    /// Whether some node goes on when the flow is started again.
    pub(super) goes_on: AtomicBool,
    pub(super) tokio: Handle,
}

impl FlowScope {
    /// The number of the replica `slot` in the key of a call whose items came over its `link`th durable link; 0 for any other call.
    pub(super) fn node_key(&self, slot: usize, link: u32) -> u32 {
        let nodes = u32::try_from(self.names.len()).unwrap_or(u32::MAX);
        link.saturating_mul(nodes).saturating_add(u32::try_from(slot).unwrap_or(u32::MAX))
    }

    /// Notes that the items of calls with `node` in their keys come from a ledger of `flow`, where they have their numbers.
    pub(super) fn take_from(&self, node: u32, flow: RunId) {
        if Some(flow) != self.lasting {
            self.others.lock().unwrap_or_else(PoisonError::into_inner).insert(node, flow);
        }
    }

    fn name(&self, unit: UnitKey) -> &Text {
        &self.names[unit.node as usize % self.names.len()]
    }

    /// The position in the plan of the node that `unit` belongs to.
    fn member_of(&self, unit: UnitKey) -> usize {
        let (slot, mut slots) = (unit.node as usize % self.names.len(), 0);
        let before = self.plan.members.iter().take_while(|member| {
            slots += member.replicas;
            slots <= slot
        });
        before.count()
    }

    /// Goes to `phase`, unless the flow is further already.
    pub(super) fn turn_to(&self, phase: Phase) {
        self.phase.send_if_modified(|now| {
            let is_later = *now < phase;
            *now = phase.max(*now);
            is_later
        });
    }

    /// Waits until the nodes here stop while those elsewhere may go on.
    pub(super) async fn leaves(&self) {
        if !self.alone {
            std::future::pending::<()>().await;
        }
        self.reached(Phase::Stopping).await;
    }

    /// Waits until the flow is as far as `phase`.
    pub(super) async fn reached(&self, phase: Phase) {
        // The sender is a part of this.
        drop(self.phase.subscribe().wait_for(|now| *now >= phase).await);
    }
}

impl RunScope for FlowScope {
    /// The frame of a unit counts the calls of its node, or the items of a durable link: each has a key of its own, until 2^32
    /// more have been made. An item of a durable link keeps it when it comes again after a crash.
    fn unit_id(&self, unit: UnitKey) -> UnitId {
        let nodes = u32::try_from(self.names.len()).unwrap_or(u32::MAX).max(1);
        let (node, item) = (self.name(unit).clone(), unit.node / nodes);
        let other = || self.others.lock().unwrap_or_else(PoisonError::into_inner).get(&unit.node).copied();
        let run = if item > 0 { other().or(self.lasting) } else { None }.unwrap_or(self.id);
        UnitId { run, path: vec![Step { node, iteration: unit.frame, item }] }
    }

    fn is_cancelled(&self) -> bool {
        *self.phase.borrow() == Phase::Cancelled
    }

    fn clock(&self) -> &dyn Clock {
        &*self.clock
    }

    fn is_behind_durable_link(&self, unit: UnitKey) -> bool {
        let at = self.member_of(unit);
        self.plan.members[at].cycle.is_none()
            && self.plan.links.iter().any(|link| link.to == at && link.link.qos == Qos::Durable)
    }

    fn discards(&self, unit: UnitKey, output: &str) -> bool {
        let at = self.member_of(unit);
        let carries = |link: &FlowLink| {
            let path = link.path.iter().flat_map(|path| path.segments());
            let carried = std::iter::once(&self.plan.members[at].outputs[link.output]).chain(path);
            carried.zip(output.split('.')).all(|(carried, wanted)| **carried == *wanted)
        };
        !self.plan.links.iter().any(|link| link.from == at && carries(link))
    }

    fn emit(&self, unit: UnitKey, _: u32, what: EventKind) {
        tracing::trace!(node = %self.name(unit), ?what, "a node tells");
    }

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        drop(self.tokio.spawn_blocking(job));
    }
}
