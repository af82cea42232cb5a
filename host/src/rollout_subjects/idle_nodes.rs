//! Finds a node that has done no work since a flow was switched, although the previous version could.
//!
//! Such a version has no errors to count: its source never connects, or its sink retries its first item for ever.

use std::collections::{HashMap, HashSet};

use kailash_core::Text;
use kailash_edge::desired::IdleNode;
use kailash_host_runs::flows::{FlowCounts, NodeIntake};

/// Follows the nodes of one version from its switch on. The default excuses all of them.
#[derive(Default)]
pub(super) struct IdleNodes {
    /// Whether the previous version has run, so that there is something to compare with.
    has_baseline: bool,
    is_after_restart: bool,
    /// The nodes of the previous version, each with whether it was working.
    before: HashMap<Text, bool>,
    /// The number of items that each node had received at the switch, and at the first look after it took one more.
    at_switch: HashMap<Text, u64>,
    first_seen: HashMap<Text, u64>,
    has_connected: HashSet<Text>,
    has_progressed: HashSet<Text>,
}

/// Returns whether a flow runs, and all its nodes do their work.
pub(crate) fn is_flow_working(counts: &FlowCounts) -> bool {
    counts.is_running && counts.nodes.iter().all(is_working)
}

fn is_working(node: &NodeIntake) -> bool {
    let is_retrying = node.health.is_failing && node.queued > 0;
    !node.health.is_disconnected() && !node.health.is_stalled() && !is_retrying
}

impl IdleNodes {
    /// Starts after a restart of the host, for a flow whose previous version was working.
    pub(super) fn after_restart() -> Self {
        Self { has_baseline: true, is_after_restart: true, ..Self::default() }
    }

    /// Starts with the counts of the previous version `before` the switch, and those from which the new one continues.
    pub(super) fn after(before: &FlowCounts, at_switch: &FlowCounts) -> Self {
        Self {
            has_baseline: before.is_running,
            before: before.nodes.iter().map(|node| (node.node.clone(), is_working(node))).collect(),
            at_switch: at_switch.nodes.iter().map(|node| (node.node.clone(), node.received)).collect(),
            ..Self::default()
        }
    }

    /// Looks at the present `counts`, and returns a node that has not worked at any look so far.
    pub(super) fn find(&mut self, counts: &FlowCounts) -> Option<IdleNode> {
        let mut idle = Vec::new();
        for node in &counts.nodes {
            self.record(node);
            if self.could_work_before(&node.node) {
                idle.extend(self.describe(node));
            }
        }
        // A node with an error is the likelier cause.
        let mut found = idle.into_iter().min_by_key(|node| !node.has_error)?;

        // After a power cut, a peer may start later than this host. Without an error, it has time until the deadline.
        found.has_error &= !self.is_after_restart;
        Some(found)
    }

    /// A new node is excused if any node was not working before, because it may have the same peer.
    fn could_work_before(&self, node: &Text) -> bool {
        let all_worked = || self.before.values().all(|was_working| *was_working);
        self.has_baseline && self.before.get(node).copied().unwrap_or_else(all_worked)
    }

    fn record(&mut self, node: &NodeIntake) {
        if node.health.connection.as_ref().is_some_and(|connection| connection.is_connected) {
            self.has_connected.insert(node.node.clone());
        }
        if node.received <= self.at_switch.get(&node.node).copied().unwrap_or(0) {
            return;
        }

        // A node takes its second batch, or has an empty queue, only after it has finished the first.
        let first = *self.first_seen.entry(node.node.clone()).or_insert(node.received);
        if node.received > first || node.queued == 0 && !node.health.is_failing {
            self.has_progressed.insert(node.node.clone());
        }
    }

    fn describe(&self, node: &NodeIntake) -> Option<IdleNode> {
        let id = &node.node;
        if let Some(reason) =
            node.health.connection.as_ref().and_then(|connection| connection.reason.as_ref())
            && !self.has_connected.contains(id)
        {
            let reason = format!("the node `{id}` cannot reach its peer: {reason}").into();
            return Some(IdleNode { reason, has_error: true });
        }

        let stall = node.health.stall.as_ref().filter(|stall| !stall.is_backpressure)?;
        if self.has_progressed.contains(id) {
            return None;
        }
        let error = node.error.as_ref().filter(|_| node.health.is_failing);
        let cause = match error {
            Some(error) => error.message().to_owned(),
            None => format!("it waits for {}", stall.waits_for),
        };
        Some(IdleNode {
            reason: format!("the node `{id}` makes no progress: {cause}").into(),
            has_error: error.is_some(),
        })
    }
}
