//! Rollouts on an [`EdgeCluster`]. The state machine of real hosts decides; this driver reports and obeys.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kailash_core::{
    Result, Text,
    exec::{Monotonic, Timestamp},
};
use kailash_edge::{
    call_samples::function_sample,
    desired::{FleetRollout, HostReport, VersionRole},
    fleet,
};
use serde::Serialize;

use super::{
    EdgeCluster, EdgeFunction, RolloutOptions, RolloutState,
    member::{ClusterMember, selector_of, unknown_node},
};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The rollout of a function to a fixed list of nodes.
#[derive(Debug)]
pub struct DeploymentPlan {
    function: EdgeFunction,
    /// Its versions carry no data, because the previous function may differ from node to node.
    rollout: FleetRollout<()>,
    /// The result of loading the body, which all nodes share.
    warm_up: Option<Result<()>>,
    switched: BTreeMap<Text, NodeSwitch>,
}

/// When a node switched to the new function, and what it had before.
#[derive(Debug)]
struct NodeSwitch {
    time: Timestamp,
    previous: Option<EdgeFunction>,
}

impl DeploymentPlan {
    /// Returns how far the rollout has come.
    #[must_use]
    pub fn state(&self) -> RolloutState {
        self.rollout.state()
    }

    /// Returns the strategy and the gates.
    #[must_use]
    pub fn options(&self) -> &RolloutOptions {
        self.rollout.options()
    }

    /// Returns the nodes, in the order in which they switch.
    #[must_use]
    pub fn target_nodes(&self) -> &[Text] {
        self.rollout.targets()
    }

    /// Returns the nodes of the first step of a canary, or none with another strategy.
    #[must_use]
    pub fn canary_nodes(&self) -> &[Text] {
        self.rollout.canaries()
    }

    /// Returns the nodes that made the rollout fail.
    #[must_use]
    pub fn failed_nodes(&self) -> &[Text] {
        self.rollout.failed_hosts()
    }

    /// Returns why the rollout has failed or was undone.
    #[must_use]
    pub fn reason(&self) -> Option<&Text> {
        self.rollout.reason()
    }

    fn report(&self, node: &Text, member: Option<&ClusterMember>, now: Timestamp) -> HostReport {
        let switch = self.switched.get(node);
        let staged = match member {
            None => Err(unknown_node(node)),
            Some(_) if switch.is_some() => Ok(()),
            Some(member) => {
                self.warm_up.clone().unwrap_or(Ok(())).and(member.check_accepts(&self.function.spec))
            }
        };
        let sample = member.map(|member| function_sample(&member.runtime, &self.function.spec.id));
        HostReport {
            rollout: self.rollout.id(),
            serving: Some(if switch.is_some() { VersionRole::Candidate } else { VersionRole::Previous }),
            is_staged: staged.is_ok(),
            failure: staged.err().map(|error| error.message().into()),
            sample: sample.unwrap_or_default(),
            sampled_for: switch.map_or(Duration::ZERO, |switch| now.saturating_since(switch.time)),
            ..HostReport::default()
        }
    }

    /// Makes a node serve its assignment, and returns whether its function changed.
    fn follow(&mut self, node: &Text, member: Option<&ClusterMember>, now: Timestamp) -> Result<bool> {
        let is_candidate = self.rollout.assignment(node).serving == Some(VersionRole::Candidate);
        let switch = if is_candidate { None } else { self.switched.remove(node) };
        let Some(ClusterMember { runtime, .. }) = member else { return Ok(false) };
        let id = &self.function.spec.id;
        let current = runtime.get(id).map(|deployed| deployed.function().clone());
        if is_candidate && !self.switched.contains_key(node) {
            runtime.deploy(self.function.clone())?;
            self.switched.insert(node.clone(), NodeSwitch { time: now, previous: current });
            return Ok(true);
        }
        // A rollback must not remove what a later deployment has put on the node.
        let is_own = current.is_some_and(|current| Arc::ptr_eq(&current.spec, &self.function.spec));
        match switch.filter(|_| is_own).map(|switch| switch.previous) {
            Some(Some(previous)) => runtime.deploy(previous).map(|()| true),
            Some(None) => Ok(runtime.undeploy(id)),
            None => Ok(false),
        }
    }
}

/// Where a function is deployed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct FunctionDistribution {
    /// The function.
    pub function_id: Text,
    /// The number of nodes that have it.
    pub deployed_node_count: usize,
    /// These nodes.
    pub deployed_nodes: Vec<Text>,
    /// The number of nodes in the cluster.
    pub target_node_count: usize,
}

/// What one decision of a rollout did.
struct StepEffect {
    has_progressed: bool,
    changed_nodes: usize,
}

/// Creates and executes [`DeploymentPlan`]s.
#[derive(Clone, Debug)]
pub struct DeploymentManager {
    cluster: EdgeCluster,
}

impl DeploymentManager {
    /// Creates the manager of `cluster`.
    #[must_use]
    pub fn new(cluster: &EdgeCluster) -> Self {
        Self { cluster: cluster.clone() }
    }

    /// Plans a rollout without changing any node. The default targets are the nodes that can take the function: they
    /// are not draining, have its capabilities, and are online or already serve it.
    /// A named target that is missing or refuses the function fails the plan.
    ///
    /// # Errors
    /// `function.invalid` or `rollout.options`.
    pub fn create_plan(
        &self,
        function: EdgeFunction,
        options: RolloutOptions,
        target_nodes: Option<Vec<Text>>,
    ) -> Result<DeploymentPlan> {
        function.spec.validate()?;
        let targets = target_nodes.unwrap_or_else(|| {
            let mut hosts = self.cluster.lock().hosts();
            hosts.retain(|host| !host.is_draining);
            fleet::select(&hosts, &selector_of(&function.spec), &self.cluster.nodes_with(&function.spec.id))
        });
        let rollout = FleetRollout::new((), targets.clone(), options, self.now())?.with_previous((), targets);
        Ok(DeploymentPlan { function, rollout, warm_up: None, switched: BTreeMap::new() })
    }

    /// Runs a plan to its end. The gates judge the calls that other tasks make meanwhile, and an observation lasts
    /// until the cluster's clock has advanced by `observe_s`.
    ///
    /// # Errors
    /// If a runtime rejects the function. A rollout that fails is not an error: see the state.
    pub async fn execute(&self, plan: &mut DeploymentPlan) -> Result<RolloutState> {
        while !plan.state().has_ended() {
            if self.advance(plan).await?.has_progressed {
                tokio::task::yield_now().await;
            } else {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(plan.state())
    }

    /// Takes one step of a plan. Calls that are made before the next step reach the gates.
    ///
    /// # Errors
    /// As for [`execute`](Self::execute).
    pub async fn step(&self, plan: &mut DeploymentPlan) -> Result<RolloutState> {
        self.advance(plan).await?;
        Ok(plan.state())
    }

    /// Returns each node of a plan to the function that it had before, and returns how many changed.
    /// This also works after the plan has completed.
    ///
    /// # Errors
    /// If a runtime rejects the previous function.
    pub fn rollback(&self, plan: &mut DeploymentPlan) -> Result<usize> {
        plan.rollout.undo(self.now());
        let changed_nodes = self.decide(plan)?.changed_nodes;
        // The second decision receives the nodes' confirmation.
        self.decide(plan)?;
        Ok(changed_nodes)
    }

    /// Returns the nodes that have a function, in any version.
    #[must_use]
    pub fn deployment_status(&self, function: &str) -> FunctionDistribution {
        let hosts = self.cluster.lock().hosts();
        let deployed = hosts.iter().filter(|host| host.functions.contains(function));
        let deployed_nodes: Vec<_> = deployed.map(|host| host.id.clone()).collect();
        FunctionDistribution {
            function_id: function.into(),
            deployed_node_count: deployed_nodes.len(),
            deployed_nodes,
            target_node_count: hosts.len(),
        }
    }

    async fn advance(&self, plan: &mut DeploymentPlan) -> Result<StepEffect> {
        if plan.warm_up.is_none() {
            plan.warm_up = Some(plan.function.body.warm_up().await);
        }
        self.decide(plan)
    }

    /// Holds the cluster's lock throughout, so that callers see all nodes of a step switch together.
    fn decide(&self, plan: &mut DeploymentPlan) -> Result<StepEffect> {
        let members = self.cluster.lock();
        let now = self.now();
        let nodes = plan.target_nodes().to_vec();
        let reports =
            nodes.iter().map(|node| (node.clone(), plan.report(node, members.get(node), now))).collect();
        let mut effect = StepEffect { has_progressed: plan.rollout.step(&reports, now), changed_nodes: 0 };
        for node in &nodes {
            effect.changed_nodes += usize::from(plan.follow(node, members.get(node), now)?);
        }
        effect.has_progressed |= effect.changed_nodes > 0;
        Ok(effect)
    }

    /// Returns the monotonic time as a timestamp, because a rollout needs a clock that does not jump.
    fn now(&self) -> Timestamp {
        let elapsed = self.cluster.clock().monotonic().saturating_since(Monotonic::default());
        Timestamp::from_unix_millis(0).after(elapsed)
    }
}
