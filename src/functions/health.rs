//! Checks the nodes of a cluster, and keeps the recent results.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::Text;
use kailash_edge::fleet::{FLAPPING_WINDOW, HEARTBEAT_TIMEOUT, HealthHistory};
use serde::Serialize;

use super::{EdgeCluster, EdgeNode, HealthAdvice, HealthCheck};

/// The result of checking all nodes of a cluster.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct ClusterCheck {
    /// The number of nodes.
    pub total_nodes: usize,
    /// The number of healthy nodes.
    pub healthy_nodes: usize,
    /// The number of other nodes.
    pub unhealthy_nodes: usize,
    /// The share of healthy nodes, which is 100 without nodes.
    pub health_percent: f64,
}

/// The totals of a [`HealthMonitor`].
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct HealthMonitorSummary {
    /// The number of nodes that have a history.
    pub monitored_nodes: usize,
    /// The number of checks so far.
    pub total_checks: u64,
    /// The age at which a heartbeat is too old.
    pub timeout_seconds: f64,
}

/// Keeps the last 100 checks of each node, and derives flapping and advice from them.
#[derive(Clone, Debug)]
pub struct HealthMonitor {
    timeout: Duration,
    histories: BTreeMap<Text, HealthHistory>,
    total_checks: u64,
}

impl Default for HealthMonitor {
    fn default() -> Self {
        Self::new(HEARTBEAT_TIMEOUT)
    }
}

impl HealthMonitor {
    /// Creates a monitor for which a heartbeat is too old at `heartbeat_timeout`. The default is 60 seconds.
    #[must_use]
    pub fn new(heartbeat_timeout: Duration) -> Self {
        Self { timeout: heartbeat_timeout, histories: BTreeMap::new(), total_checks: 0 }
    }

    /// Checks a node and records the result.
    pub fn check_node(&mut self, node: &EdgeNode) -> HealthCheck {
        self.total_checks += 1;
        let history = self.histories.entry(node.id.clone()).or_default();
        history.check(node.status, node.heartbeat_age(), self.timeout)
    }

    /// Checks each node of a cluster.
    pub fn check_cluster(&mut self, cluster: &EdgeCluster) -> ClusterCheck {
        let nodes = cluster.list_nodes(None);
        let total_nodes = nodes.len();
        let healthy_nodes = nodes.iter().filter(|node| self.check_node(node).healthy).count();
        let health_percent =
            if nodes.is_empty() { 100.0 } else { 100.0 * healthy_nodes as f64 / total_nodes as f64 };
        ClusterCheck {
            total_nodes,
            healthy_nodes,
            unhealthy_nodes: total_nodes - healthy_nodes,
            health_percent,
        }
    }

    /// Returns the last `limit` checks of a node, oldest first.
    #[must_use]
    pub fn history(&self, node: &str, limit: usize) -> Vec<HealthCheck> {
        self.histories.get(node).map(|history| history.latest(limit).copied().collect()).unwrap_or_default()
    }

    /// Returns whether a node's health changed at least three times in its last `window` checks, by default 10.
    #[must_use]
    pub fn detect_flapping(&self, node: &str, window: Option<usize>) -> bool {
        self.histories.get(node).is_some_and(|history| history.is_flapping(window.unwrap_or(FLAPPING_WINDOW)))
    }

    /// Returns what an operator should do about a node.
    /// The first advice that applies wins: no data, decommission, reboot, investigate connectivity,
    /// investigate the node, normal.
    #[must_use]
    pub fn recommendation(&self, node: &str) -> HealthAdvice {
        self.histories.get(node).map_or(HealthAdvice::NoData, HealthHistory::advice)
    }

    /// Discards the history of a node that has left, and returns whether it had one.
    pub fn forget(&mut self, node: &str) -> bool {
        self.histories.remove(node).is_some()
    }

    /// Returns the totals.
    #[must_use]
    pub fn summary(&self) -> HealthMonitorSummary {
        HealthMonitorSummary {
            monitored_nodes: self.histories.len(),
            total_checks: self.total_checks,
            timeout_seconds: self.timeout.as_secs_f64(),
        }
    }
}
