//! [`FlowScope`]: the state that all nodes of a flow share.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex, Weak, atomic::AtomicI64},
};

use kailash_core::{
    Error, MemoryBudget, Result, RunId, Step, Text, UnitId,
    event::EventKind,
    exec::Clock,
    locks::MutexExt,
    node::{RunScope, UnitKey},
};
use tokio::{runtime::Handle, sync::watch};

use super::{
    handover::Handover, inbox::DurableOrigin, item_hold::ItemHold, purpose::Purpose, stats::NodeCounters,
};
pub(in crate::flow) use crate::flow::links::lifecycle::FlowPhase;
use crate::{
    flow::{
        links::{extent::Extent, lifecycle::Lifecycle, local_end::LocalEnd},
        storage::{dead_letters::DeadLetters, durable::FlowCommits, layout::FlowLayout},
    },
    plan::{FlowLink, FlowPlan},
    run::WarningLog,
};

/// How long the state of a node that may be moving stays in memory. The target has started by then.
const FREE_DELAY: std::time::Duration = std::time::Duration::from_millis(200);

/// The state that the nodes of a flow share.
pub(in crate::flow) struct FlowScope {
    pub(in crate::flow) id: RunId,
    pub(in crate::flow) extent: Extent,
    pub(in crate::flow) purpose: Purpose,
    pub(in crate::flow) lifecycle: Arc<Lifecycle>,
    /// The id that persists across processes and restarts, if the flow has durable links.
    pub(in crate::flow) durable_id: Option<RunId>,
    /// The origin of the last item from each durable link, by the node number in the call key.
    pub(in crate::flow) origins: Mutex<BTreeMap<u32, DurableOrigin>>,
    pub(in crate::flow) plan: FlowPlan,
    /// The counters of each node of the plan.
    pub(in crate::flow) counters: Box<[Arc<NodeCounters>]>,
    /// The ledgers of the nodes and links at this start, and the folder in which that layout is stored.
    pub(in crate::flow) layout: Arc<FlowLayout>,
    pub(in crate::flow) ledger_folder: Option<PathBuf>,
    /// Set if the ledgers write to a commit log.
    pub(in crate::flow) commits: Option<Arc<FlowCommits>>,
    /// Takes the nodes that the next version continues.
    pub(in crate::flow) handover: Arc<Handover>,
    /// What the previous version has left, for as long as that may run again.
    pub(in crate::flow) predecessor: Weak<Handover>,
    /// The names of all replicas of all nodes.
    pub(in crate::flow) names: Box<[Text]>,
    /// The fingerprint of the workflow.
    pub(in crate::flow) fingerprint: Text,
    /// For each node, whether it runs in this process.
    pub(in crate::flow) is_local: Box<[bool]>,
    /// `None` for a flow without a folder.
    pub(in crate::flow) hold: Option<ItemHold>,
    pub(in crate::flow) dead_letters: Option<DeadLetters>,
    pub(in crate::flow) finished_setup_steps: watch::Sender<usize>,
    pub(in crate::flow) clock: Arc<dyn Clock>,
    /// The origin, in microseconds, up to which items have no age: that of the youngest dead letter that was sent again, or
    /// the time at which this version has replaced another. What such items have waited says nothing about this version,
    /// and would fail the gates of its rollout.
    pub(in crate::flow) ageless_until: AtomicI64,
    pub(in crate::flow) warnings: WarningLog,
    pub(in crate::flow) memory: MemoryBudget,
    pub(in crate::flow) tokio: Handle,
}

impl FlowScope {
    /// Returns the node number in the key of a call by replica `slot`. `link` is the number of the durable link that
    /// delivered the items, or 0 for any other call.
    pub(in crate::flow) fn node_key(&self, slot: usize, link: u32) -> u32 {
        let nodes = u32::try_from(self.names.len()).unwrap_or(u32::MAX);
        link.saturating_mul(nodes).saturating_add(u32::try_from(slot).unwrap_or(u32::MAX))
    }

    /// Records where the item of the next call with `node` in its key comes from.
    pub(super) fn record_origin(&self, node: u32, origin: DurableOrigin) {
        self.origins.locked().insert(node, origin);
    }

    fn origin(&self, unit: UnitKey) -> Option<DurableOrigin> {
        self.origins.locked().get(&unit.node).cloned()
    }

    fn name(&self, unit: UnitKey) -> &Text {
        &self.names[unit.node as usize % self.names.len()]
    }

    /// Returns the index in the plan of the node that `unit` belongs to.
    fn node_index(&self, unit: UnitKey) -> usize {
        self.plan.node_of_slot(unit.node as usize % self.names.len())
    }

    /// Drops the state of a node that has stopped. Freeing a large one takes long, so a move does not wait for that.
    pub(super) fn free_later(&self, state: impl Send + 'static) {
        if let Extent::Movable(_) = self.extent {
            self.tokio.spawn(async move {
                tokio::time::sleep(FREE_DELAY).await;
                tokio::task::spawn_blocking(move || drop(state));
            });
        }
    }

    /// Waits until the setup steps before `step` have ended, or all of them for any other node.
    pub(in crate::flow) async fn wait_for_setup(&self, step: Option<usize>) {
        let count = step.unwrap_or(self.plan.setup_step_count);
        // This cannot fail, because `self` owns the sender.
        drop(self.finished_setup_steps.subscribe().wait_for(|finished| *finished >= count).await);
    }

    /// Waits until the flow has reached `phase`.
    pub(in crate::flow) async fn wait_for_phase(&self, phase: FlowPhase) {
        self.lifecycle.wait_for_phase(phase).await;
    }

    /// Returns what the links to other processes know of this one.
    pub(in crate::flow) fn local_end(&self) -> LocalEnd {
        LocalEnd {
            id: self.id,
            fingerprint: self.fingerprint.clone(),
            extent: self.extent.clone(),
            lifecycle: Arc::clone(&self.lifecycle),
            clock: Arc::clone(&self.clock),
        }
    }
}

impl RunScope for FlowScope {
    /// The frame of a unit counts the calls of its node, or the items of a durable link. Keys therefore repeat only
    /// after 2^32 calls. An item of a durable link has the same key when it is redelivered after a crash.
    fn unit_id(&self, unit: UnitKey) -> UnitId {
        let nodes = u32::try_from(self.names.len()).unwrap_or(u32::MAX).max(1);
        let node = self.name(unit).clone();
        let item = unit.node / nodes;
        let run = self.origin(unit).and_then(|origin| origin.flow.or(self.durable_id)).unwrap_or(self.id);
        UnitId { run, path: vec![Step { node, iteration: unit.frame, item }] }
    }

    /// The session tells apart the items that had one offset before and after a restore.
    fn idempotency_key(&self, unit: UnitKey) -> String {
        let mut id = self.unit_id(unit);
        match self.origin(unit) {
            Some(DurableOrigin { carried_key: Some(key), .. }) => return key.to_string(),
            Some(DurableOrigin { session: Some(session), .. }) => id.run = session,
            _ => {}
        }
        id.idempotency_key()
    }

    fn is_cancelled(&self) -> bool {
        self.lifecycle.is_cancelled()
    }

    fn clock(&self) -> &dyn Clock {
        &*self.clock
    }

    fn max_value_bytes(&self) -> u64 {
        self.memory.limit()
    }

    fn memory_budget(&self) -> MemoryBudget {
        self.memory.clone()
    }

    fn is_behind_durable_link(&self, unit: UnitKey) -> bool {
        let index = self.node_index(unit);
        self.plan.members[index].cycle.is_none() && self.layout.nodes[index].is_behind_durable_link
    }

    fn report_connection(&self, unit: UnitKey, state: Result<(), &Error>) {
        self.counters[self.node_index(unit)].report_connection(state);
    }

    fn report_field(&self, unit: UnitKey, state: Result<(), &Error>) {
        self.counters[self.node_index(unit)].field.locked().report(state);
    }

    fn flow_start(&self) -> Option<RunId> {
        Some(self.id)
    }

    fn flow_name(&self) -> Option<Text> {
        Some(self.plan.name.clone())
    }

    fn leads_to(&self, unit: UnitKey, type_name: &str) -> Option<bool> {
        let mut reached = self.plan.reached_from(self.node_index(unit));
        Some(reached.any(|node| self.plan.members[node].spec_name == type_name))
    }

    fn is_unread(&self, unit: UnitKey, output: &str) -> bool {
        let index = self.node_index(unit);
        let carries = |link: &FlowLink| {
            let path = link.path.iter().flat_map(|path| path.segments());
            let carried = std::iter::once(&self.plan.members[index].outputs[link.output]).chain(path);
            carried.zip(output.split('.')).all(|(carried, requested)| **carried == *requested)
        };
        !self.plan.links.outgoing(index).any(carries)
    }

    fn emit(&self, unit: UnitKey, _: u32, what: EventKind) {
        tracing::trace!(node = %self.name(unit), event = ?what, "node event");
    }

    fn warn(&self, unit: UnitKey, code: &str, count: u64, example: Box<dyn FnOnce() -> Error + '_>) {
        self.warnings.add(&self.unit_id(unit), self.clock.monotonic(), code, count, example);
    }

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        drop(self.tokio.spawn_blocking(job));
    }
}
