//! Accumulates flow statistics across restarts, and gives the metrics and the monitor a weak handle to them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use kailash_core::{SyncBox, Text, locks::MutexExt};
use kailash_runtime::{NodeHealth, NodeStats};

use super::{Flows, Inner};

/// The maximum number of exported nodes across all flows. Each node has seven series, and the number of nodes is
/// unbounded.
pub(crate) const MAX_NODES: usize = 2000;

/// The statistics of one flow.
pub struct FlowStats {
    /// The name of the flow.
    pub name: Text,
    /// Whether it runs now.
    pub is_running: bool,
    /// How often it has restarted.
    pub restarts: u32,
    /// The statistics of its nodes, accumulated across restarts.
    pub nodes: Vec<NodeStats>,
    /// The nodes that count as failing on every item: blocked ones, and in a placed flow all [`unwell_nodes`].
    pub unwell: BTreeSet<Text>,
}

/// Adds the `previous` counters to `nodes`. Each start counts from 0, and exported counters must never decrease.
pub fn accumulate(mut nodes: Vec<NodeStats>, previous: &[NodeStats]) -> Vec<NodeStats> {
    // Every start has the same nodes in the same order.
    for (node, previous) in nodes.iter_mut().zip(previous) {
        node.taken += previous.taken;
        node.given += previous.given;
        node.missed += previous.missed;
        node.failed += previous.failed;
    }
    nodes
}

/// Returns the nodes that have lost their peer, have stalled, or lack room for a dead letter.
#[doc(hidden)]
pub fn unwell_nodes(health: &BTreeMap<Text, NodeHealth>) -> impl Iterator<Item = Text> {
    let is_unwell = |health: &NodeHealth| {
        health.is_blocked || health.drops_late_items || health.is_disconnected() || health.is_stalled()
    };
    health.iter().filter(move |(_, health)| is_unwell(health)).map(|(node, _)| node.clone())
}

impl Flows {
    /// Returns the statistics of every flow, ordered by name, and then those of the placed nodes on this host.
    pub(super) fn stats(&self) -> Vec<FlowStats> {
        let mut stats: Vec<_> = self.0.flows.locked().values().map(|flow| flow.stats()).collect();
        stats.extend(self.0.placed_stats.get().into_iter().flat_map(|placed| placed()));
        stats
    }

    /// Sets the source of the statistics of placed nodes, once.
    #[doc(hidden)]
    pub fn include_stats(&self, placed: impl Fn() -> Vec<FlowStats> + Send + Sync + 'static) {
        self.0.placed_stats.get_or_init(|| Box::new(placed));
    }

    /// Returns a handle that does not keep the flows alive.
    #[doc(hidden)]
    pub fn downgrade(&self) -> WeakFlows {
        WeakFlows(Arc::downgrade(&self.0))
    }
}

/// A weak handle to the flows of a host.
#[derive(Debug)]
pub struct WeakFlows(Weak<SyncBox<Inner>>);

impl WeakFlows {
    /// Returns the statistics of every flow, or `None` if the flows have been dropped.
    pub fn stats(&self) -> Option<Vec<FlowStats>> {
        self.0.upgrade().map(|inner| Flows(inner).stats())
    }
}
