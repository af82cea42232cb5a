//! A cluster of nodes inside one process.

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kailash_core::{
    Result, Text, Value,
    exec::{Clock, Monotonic, SystemClock},
    locks::MutexExt,
};
use kailash_edge::fleet::{self, FleetHost, FunctionMove, HEARTBEAT_TIMEOUT, HostSelector};
use serde::Serialize;

use super::{
    CallMetrics, EdgeDeployment, EdgeFunction, EdgeNode, EdgeNodeStatus, FunctionRuntime,
    member::{ClusterMember, no_node, selector_of, unknown_node},
};

/// How long a moved function stays away from the node that it left.
const MOVE_COOLDOWN: Duration = Duration::from_secs(600);

/// The totals of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ClusterSummary {
    /// The number of nodes.
    pub total_nodes: usize,
    /// The number of nodes that are online.
    pub online: usize,
    /// The number of nodes that are draining.
    pub draining: usize,
    /// The number of deployments: a function counts once for each node.
    pub total_functions: usize,
    /// Their calls, including the failed ones.
    pub total_invocations: u64,
    /// The nodes, in order of registration.
    pub nodes: Vec<NodeLoad>,
}

/// A node in a [`ClusterSummary`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct NodeLoad {
    /// The id.
    pub id: Text,
    /// The status.
    pub status: EdgeNodeStatus,
    /// The number of its functions.
    pub functions: usize,
    /// Whether it takes nothing new.
    pub draining: bool,
    /// Whether it is [overloaded](super::ResourceUsage::is_overloaded).
    pub overloaded: bool,
}

#[derive(Default)]
pub(super) struct ClusterMembers {
    /// In order of registration, which decides ties.
    pub(super) members: Vec<ClusterMember>,
    recent_moves: Vec<(Monotonic, FunctionMove)>,
}

impl ClusterMembers {
    pub(super) fn get(&self, id: &str) -> Option<&ClusterMember> {
        self.members.iter().find(|member| member.node.id == id)
    }

    fn get_mut(&mut self, id: &str) -> Option<&mut ClusterMember> {
        self.members.iter_mut().find(|member| member.node.id == id)
    }

    pub(super) fn hosts(&self) -> Vec<FleetHost> {
        self.members.iter().map(ClusterMember::fleet_host).collect()
    }
}

/// Nodes in one process, each with its own [`FunctionRuntime`]. Clones share the cluster.
#[derive(Clone)]
pub struct EdgeCluster {
    clock: Arc<dyn Clock>,
    metrics: CallMetrics,
    members: Arc<Mutex<ClusterMembers>>,
}

impl Default for EdgeCluster {
    fn default() -> Self {
        Self::with_clock(Arc::new(SystemClock::default()))
    }
}

impl fmt::Debug for EdgeCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EdgeCluster").field("nodes", &self.list_nodes(None)).finish_non_exhaustive()
    }
}

impl EdgeCluster {
    /// Creates an empty cluster with the system clock.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty cluster that measures heartbeats and calls with `clock`.
    #[must_use]
    pub fn with_clock(clock: Arc<dyn Clock>) -> Self {
        Self { clock, metrics: CallMetrics::default(), members: Arc::default() }
    }

    /// Returns the clock.
    #[must_use]
    pub fn clock(&self) -> Arc<dyn Clock> {
        Arc::clone(&self.clock)
    }

    /// Returns the metrics in which all nodes count their calls.
    #[must_use]
    pub fn metrics(&self) -> &CallMetrics {
        &self.metrics
    }

    /// Adds a node, which counts as a heartbeat. A node that registers again keeps its functions.
    pub fn register_node(&self, mut node: EdgeNode) {
        node.use_clock(self.clock());
        let mut state = self.lock();
        if let Some(member) = state.get_mut(&node.id) {
            member.node = node;
        } else {
            let runtime = FunctionRuntime::with(&node.id, self.clock(), self.metrics.clone());
            state.members.push(ClusterMember { node, runtime, is_draining: false });
        }
    }

    /// Removes a node with its functions, and returns whether it was registered.
    pub fn deregister_node(&self, id: &str) -> bool {
        let mut state = self.lock();
        let Some(index) = state.members.iter().position(|member| member.node.id == id) else { return false };
        let member = state.members.remove(index);
        for function in member.function_ids() {
            member.runtime.undeploy(&function);
        }
        true
    }

    /// Returns a copy of a node.
    #[must_use]
    pub fn node(&self, id: &str) -> Option<EdgeNode> {
        self.lock().get(id).map(ClusterMember::snapshot)
    }

    /// Changes a node except for its id, and returns whether it is registered. `change` must not use the cluster.
    pub fn update_node(&self, id: &str, change: impl FnOnce(&mut EdgeNode)) -> bool {
        let mut state = self.lock();
        let Some(member) = state.get_mut(id) else { return false };
        change(&mut member.node);
        member.node.id = id.into();
        true
    }

    /// Returns the nodes that have `status`, or all nodes, in order of registration.
    #[must_use]
    pub fn list_nodes(&self, status: Option<EdgeNodeStatus>) -> Vec<EdgeNode> {
        let is_listed = |member: &&ClusterMember| status.is_none_or(|status| member.node.status == status);
        self.lock().members.iter().filter(is_listed).map(ClusterMember::snapshot).collect()
    }

    /// Returns the runtime of a node, with its statistics and logs. Deploying to it directly skips the node's checks.
    #[must_use]
    pub fn runtime(&self, id: &str) -> Option<FunctionRuntime> {
        self.lock().get(id).map(|member| member.runtime.clone())
    }

    /// Records a [heartbeat](EdgeNode::heartbeat). That of an unknown node is ignored.
    pub fn heartbeat(&self, id: &str, status: Option<EdgeNodeStatus>) {
        self.update_node(id, |node| node.heartbeat(status));
    }

    /// Returns the nodes whose last heartbeat is older than `timeout`, by default 60 seconds.
    #[must_use]
    pub fn detect_stale_nodes(&self, timeout: Option<Duration>) -> Vec<Text> {
        let state = self.lock();
        let stale = state.members.iter().filter(|member| is_stale(&member.node, timeout));
        stale.map(|member| member.node.id.clone()).collect()
    }

    /// Marks [stale](Self::detect_stale_nodes) nodes as offline, and returns how many changed.
    pub fn auto_heal(&self, timeout: Option<Duration>) -> usize {
        let mut changed = 0;
        for ClusterMember { node, .. } in &mut self.lock().members {
            if node.status != EdgeNodeStatus::Offline && is_stale(node, timeout) {
                node.status = EdgeNodeStatus::Offline;
                changed += 1;
            }
        }
        changed
    }

    /// Stops deployments to a node, and returns whether it is registered. It still serves its functions.
    pub fn drain(&self, id: &str) -> bool {
        self.lock().get_mut(id).map(|member| member.is_draining = true).is_some()
    }

    /// Allows deployments to a node again, and returns whether it was draining.
    pub fn undrain(&self, id: &str) -> bool {
        self.lock().get_mut(id).is_some_and(|member| std::mem::take(&mut member.is_draining))
    }

    /// Returns whether a node is draining.
    #[must_use]
    pub fn is_draining(&self, id: &str) -> bool {
        self.lock().get(id).is_some_and(|member| member.is_draining)
    }

    /// Deploys a function to one node, where it replaces the function with the same id.
    ///
    /// # Errors
    /// `function.invalid`, `fleet.node_missing`, or `fleet.node_refuses` if the node is offline, in maintenance,
    /// draining or full, or lacks a capability.
    pub fn deploy(&self, node: &str, function: &EdgeFunction) -> Result<EdgeDeployment> {
        self.deploy_to(self.lock().get(node).ok_or_else(|| unknown_node(node))?, function)
    }

    /// Deploys a function to each node that [accepts it](Self::deploy), and returns their number.
    ///
    /// # Errors
    /// `function.invalid`.
    pub fn deploy_to_all(&self, function: &EdgeFunction) -> Result<usize> {
        function.spec.validate()?;
        Ok(self.lock().members.iter().filter_map(|member| self.deploy_to(member, function).ok()).count())
    }

    /// Deploys a function to the online node with the fewest functions. Overloaded nodes come last.
    ///
    /// # Errors
    /// `function.invalid`, or `fleet.no_node` if no node accepts it.
    pub fn deploy_least_loaded(&self, function: &EdgeFunction) -> Result<EdgeDeployment> {
        let selector = HostSelector { replicas: Some(1), ..selector_of(&function.spec) };
        let state = self.lock();
        let chosen = fleet::select(&state.hosts(), &selector, &[]);
        self.deploy_to(chosen.first().and_then(|id| state.get(id)).ok_or_else(no_node)?, function)
    }

    /// Removes a function from one node, and returns whether the node had it.
    pub fn undeploy(&self, node: &str, function: &str) -> bool {
        self.lock().get(node).is_some_and(|member| member.runtime.undeploy(function))
    }

    /// Removes a function from all nodes, and returns how many had it.
    pub fn undeploy_from_all(&self, function: &str) -> usize {
        self.lock().members.iter().filter(|member| member.runtime.undeploy(function)).count()
    }

    /// Returns the ids of a node's functions, or `None` for an unknown node.
    #[must_use]
    pub fn list_functions(&self, node: &str) -> Option<Vec<Text>> {
        self.lock().get(node).map(|member| member.function_ids().collect())
    }

    /// Returns the nodes that have a function and are in service, in order of registration.
    #[must_use]
    pub fn nodes_with(&self, function: &str) -> Vec<Text> {
        let serves = |member: &&ClusterMember| {
            member.node.status.is_in_service() && member.runtime.get(function).is_some()
        };
        self.lock().members.iter().filter(serves).map(|member| member.node.id.clone()).collect()
    }

    /// Calls a function on a node.
    ///
    /// # Errors
    /// `fleet.node_missing`, or an error of [`FunctionRuntime::invoke`].
    pub async fn invoke(&self, node: &str, function: &str, input: Value) -> Result<Value> {
        self.runtime(node).ok_or_else(|| unknown_node(node))?.invoke(function, input).await
    }

    /// Moves functions from overloaded nodes to others that can run them, and returns the moves.
    ///
    /// For ten minutes, a function does not move back to a node that it has left.
    pub fn rebalance(&self) -> Vec<FunctionMove> {
        let mut state = self.lock();
        let now = self.clock.monotonic();
        state.recent_moves.retain(|(time, _)| now.saturating_since(*time) < MOVE_COOLDOWN);
        let recent: Vec<_> = state.recent_moves.iter().map(|(_, moved)| moved.clone()).collect();
        let overloaded = state.members.iter().filter(|member| member.node.resources.is_overloaded());
        let functions = overloaded.flat_map(|member| member.runtime.list());
        let selectors = functions.map(|function| (function.spec.id.clone(), selector_of(&function.spec)));
        let mut moves = fleet::rebalance(&state.hosts(), &selectors.collect(), &recent);
        moves.retain(|planned| self.apply(&state, planned).is_some());
        state.recent_moves.extend(moves.iter().map(|moved| (now, moved.clone())));
        moves
    }

    /// Returns the totals of the cluster and the load of each node.
    #[must_use]
    pub fn health(&self) -> ClusterSummary {
        let state = self.lock();
        let load = |host: FleetHost| NodeLoad {
            status: host.status,
            functions: host.functions.len(),
            draining: host.is_draining,
            overloaded: host.is_overloaded,
            id: host.id,
        };
        let nodes: Vec<_> = state.hosts().into_iter().map(load).collect();
        ClusterSummary {
            total_nodes: nodes.len(),
            online: nodes.iter().filter(|node| node.status == EdgeNodeStatus::Online).count(),
            draining: nodes.iter().filter(|node| node.draining).count(),
            total_functions: nodes.iter().map(|node| node.functions).sum(),
            total_invocations: state
                .members
                .iter()
                .map(|member| member.runtime.summary().total_invocations)
                .sum(),
            nodes,
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, ClusterMembers> {
        self.members.locked()
    }

    fn deploy_to(&self, member: &ClusterMember, function: &EdgeFunction) -> Result<EdgeDeployment> {
        member.check_accepts(&function.spec)?;
        member.runtime.deploy(function.clone())?;
        Ok(EdgeDeployment::new(&function.spec.id, &member.node.id, self.clock.now()))
    }

    /// Deploys before it undeploys, so that a node serves the function throughout.
    fn apply(&self, state: &ClusterMembers, planned: &FunctionMove) -> Option<()> {
        let source = &state.get(&planned.from)?.runtime;
        self.deploy_to(state.get(&planned.to)?, source.get(&planned.function)?.function()).ok()?;
        source.undeploy(&planned.function);
        Some(())
    }
}

fn is_stale(node: &EdgeNode, timeout: Option<Duration>) -> bool {
    node.heartbeat_age() > timeout.unwrap_or(HEARTBEAT_TIMEOUT)
}
