//! Changes of a flow: a new version continues with what the stored one has left.
//!
//! ```text
//! plan ──> stop the old version ──> drain ──> write new ledgers ──> replace the layout ──> tidy up ──> start
//!  └─ refuses a state                │                                └─ the one step that decides which version
//!     that does not fit              └─ the old version takes the        the folder holds after a crash
//!                                       items of links that go away
//! ```
//! The *layout* says which ledgers belong to which node and link. A `Transition` compares it with a plan, and `migration`
//! carries that out on disk. Each node adapts or resets its own state when it starts; see `storage/shape.rs`.
//! The ledgers of a placed flow are on several hosts, so its parts get new ones by `inheritance` instead.

mod census;
mod drain;
mod inheritance;
mod leftovers;
mod migration;
mod redistribution;
mod release;
mod report;
mod saved_states;
mod transition;
mod undo;
mod waiting_items;

use std::collections::HashSet;

use kailash_core::{Result, Text, Workflow, locks::MutexExt, validate::Issues, workflow::Params};

#[cfg(feature = "isolated")]
pub(in crate::flow) use self::drain::{DrainGoal, supervise_drain};
pub(in crate::flow) use self::inheritance::{FormerLedgers, Inheritance};
use self::{
    census::{Census, LiveCensus, StoredCensus},
    report::Restart,
    transition::Transition,
};
use super::runtime::FlowRuntime;
use crate::{
    flow::{
        nodes::{health::NodeHealth, stats::NodeStats},
        part::{flow_change::FlowChange, handle::FlowControl},
        storage::{durable::LedgerStore, layout::FlowLayout, layout_index::LayoutIndex, set_aside},
    },
    plan::FlowPlan,
};

impl FlowRuntime {
    /// Returns what starting `workflow` would do to the flow that has stopped in this runtime's folder. It changes
    /// nothing, and blocks while it reads the ledgers.
    ///
    /// # Errors
    /// As [`FlowRuntime::check`]; code `flow.state` if the saved state of a node does not fit its new settings.
    pub fn plan_change(&self, workflow: &Workflow, params: &Params) -> Result<FlowChange, Issues> {
        let plan = self.plan(workflow, params)?;
        let Some(store) = self.find_store(&plan)? else {
            return Ok(self.describe_change(&plan, &LiveCensus::default())?);
        };

        match self.describe_change(&plan, &StoredCensus::for_start(&store, self)) {
            // Another process runs the flow, and only that one can read its ledgers.
            Err(error) if error.code() == "log.locked" => {
                Ok(self.describe_change(&plan, &LiveCensus::default())?)
            }
            described => Ok(described?),
        }
    }

    /// Like [`plan_change`](Self::plan_change), for a flow that runs or has just stopped. `nodes` holds its statistics.
    ///
    /// # Errors
    /// As [`FlowRuntime::plan_change`].
    pub fn plan_change_of(
        &self,
        nodes: &[(NodeStats, NodeHealth)],
        workflow: &Workflow,
        params: &Params,
    ) -> Result<FlowChange, Issues> {
        Ok(self.describe_change(&self.plan(workflow, params)?, &LiveCensus::new(nodes))?)
    }

    /// Returns what replacing `current` with `next` does to the state of each node of a placed flow. `nodes` holds
    /// the statistics of the nodes, as far as they are known. Not a stable interface.
    ///
    /// # Errors
    /// As [`FlowRuntime::plan_change`].
    #[doc(hidden)]
    pub fn compare_versions(
        &self,
        nodes: &[(NodeStats, NodeHealth)],
        current: (&Workflow, &Params),
        next: (&Workflow, &Params),
    ) -> Result<FlowChange, Issues> {
        let present = self.plan_without_bodies(current.0, current.1)?;
        let mut layout = FlowLayout::of_movable(&present);
        if let Some((_, health)) = nodes.iter().find(|(_, health)| !health.set_aside.is_empty()) {
            layout.removed = set_aside::reported_nodes(&layout, &health.set_aside)?;
        }

        let plan = self.plan_without_bodies(next.0, next.1)?;
        let census = LiveCensus::new(nodes);
        let transition = Transition::between(&layout, &plan, &census, true)?;
        let mut change = transition.describe(&census, Restart::FromDisk)?;

        // A source that loses its limit may have ended, and then continues only in new links.
        let had_limit =
            |id: &Text| present.position(id).is_some_and(|index| !present.members[index].is_endless);
        change.changes_links |= plan.members.iter().any(|member| member.is_endless && had_limit(&member.id));
        Ok(change)
    }

    /// Records that the stopped flow in this runtime's folder ran as `workflow`, if its release has not recorded that.
    /// Only then can another version continue it. Blocks.
    ///
    /// # Errors
    /// As [`FlowRuntime::open`].
    pub fn adopt(&self, workflow: &Workflow, params: &Params) -> Result<(), Issues> {
        let Some(folder) = self.folder() else { return Ok(()) };
        let Some(store) = LedgerStore::find(folder)? else { return Ok(()) };
        if FlowLayout::read(store.folder())?.is_none() {
            self.open(workflow, params)?;
        }
        Ok(())
    }

    /// Returns whether the stopped flow in this runtime's folder has no waiting item and no state that comes from items.
    /// The positions of its sources and writers do not count. Blocks.
    ///
    /// # Errors
    /// Code `log.locked` while the flow runs; storage errors.
    pub fn is_stored_flow_empty(&self) -> Result<bool> {
        let Some((store, layout)) = self.stored_flow()? else {
            // Without a layout, nothing tells what the ledgers of an earlier release hold.
            return Ok(self.folder().map(LedgerStore::find).transpose()?.flatten().is_none());
        };

        let census = StoredCensus::new(&store);
        let index = LayoutIndex::new(&layout);
        for node in layout.nodes.iter().chain(&layout.removed) {
            if census.waiting(&index, node)? > 0 || census.may_hold_items(node)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the flow in this runtime's folder with its layout, without locking it.
    fn stored_flow(&self) -> Result<Option<(LedgerStore, FlowLayout)>> {
        let Some(store) = self.folder().map(LedgerStore::find).transpose()?.flatten() else {
            return Ok(None);
        };
        Ok(FlowLayout::read(store.folder())?.map(|layout| (store, layout)))
    }

    fn describe_change(&self, plan: &FlowPlan, census: &dyn Census) -> Result<FlowChange> {
        let store = self.find_store(plan)?;
        let has_store = store.is_some() || plan.durable_links().next().is_some();
        let stored = match &store {
            Some(store) => FlowLayout::read(store.folder())?,
            None => None,
        };

        let layout = match (stored, &store, self.predecessor()) {
            (Some(layout), ..) => layout,
            // An earlier release has written these ledgers, for the same links.
            (None, Some(_), _) => FlowLayout::first(plan),
            (None, None, Some(predecessor)) => predecessor.layout().without_ledgers(),
            (None, None, None) => return Ok(FlowChange::of_new_flow(plan)),
        };
        let restart = if self.predecessor().is_some() { Restart::InProcess } else { Restart::FromDisk };
        Transition::between(&layout, plan, census, has_store)?.describe(census, restart)
    }
}

impl FlowControl {
    /// Stops the flow like [`stop`](Self::stop), for the version that `change` describes. The nodes that this version
    /// leaves as they are keep their state in memory, and its sources their connections, for a runtime that
    /// [succeeds](crate::FlowRuntime::succeeding) this flow.
    pub fn stop_for(&self, change: &FlowChange) {
        let mut cut_off = HashSet::new();
        for (member, counters) in self.scope.plan.members.iter().zip(&self.scope.counters) {
            if counters.peer.locked().loss().is_some() {
                cut_off.insert(member.id.clone());
            }
        }

        self.scope.handover.expect_successor(&change.handed_over, &change.kept_open, cut_off);
        self.stop();
    }
}
