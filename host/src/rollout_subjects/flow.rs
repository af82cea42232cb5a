//! Rolls out flows: each host runs the whole flow under its supervisor. A call is an item.
//!
//! Items count as running while they are queued or a node works on them, and a failure of the flow counts as an error.
//! The latency is the age of items at the node where it is highest or, from 60 s, the time that a node has left its
//! queue untouched. The age does not include the work of the last node, and dead letters that are sent again have none.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard},
    time::{Duration, Instant},
};

use async_trait::async_trait;
use kailash_core::{Error, Map, Result, Text, Value, locks::MutexExt};
use kailash_edge::desired::{CallSample, IdleNode};
use kailash_host_fleet::rollouts::{DocumentKind, RolloutSubject, SubjectVersion};
use kailash_host_runs::flows::{FlowCounts, FlowStatus, Flows, NodeIntake, SavedState};

use super::{
    document::DocumentVersions,
    idle_nodes::{IdleNodes, is_flow_working},
};

/// For how long a node may leave its queue untouched before that counts as latency. Some need many seconds for an item.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct FlowSubject {
    versions: DocumentVersions,
    flows: Flows,
    samplers: Mutex<HashMap<Text, VersionSampler>>,
}

/// Derives the samples of a flow's current version from the counts of the flow.
#[derive(Default)]
struct VersionSampler {
    at_switch: FlowCounts,
    /// For each node with a queue, the number of items that it has received, and since when that is known.
    last_intake: HashMap<usize, (u64, Instant)>,
    idle_nodes: IdleNodes,
}

impl VersionSampler {
    /// The latency is the age of the items at the node that gets them last.
    fn sample(&mut self, counts: &FlowCounts, now: Instant) -> CallSample {
        if counts.items < self.at_switch.items || counts.failures < self.at_switch.failures {
            // The flow was restarted on request, and counts from 0.
            *self = Self::default();
        }
        let mut latency = Duration::ZERO;
        for (index, node) in counts.nodes.iter().enumerate() {
            let recent = self.at_switch.nodes.get(index).map(|earlier| node.ages.since(&earlier.ages));
            latency = latency.max(recent.as_ref().unwrap_or(&node.ages).quantile(0.95));
            // An item has no age until it is received, which a node that hangs never does.
            let last = self.last_intake.remove(&index).filter(|(received, _)| *received == node.received);
            if node.queued > 0 {
                let since = last.map_or(now, |(_, since)| since);
                self.last_intake.insert(index, (node.received, since));
                if now - since >= STALL_TIMEOUT {
                    latency = latency.max(now - since);
                }
            }
        }
        let errors = counts.failures - self.at_switch.failures;
        CallSample {
            calls: (counts.items - self.at_switch.items).max(errors),
            errors,
            running: counts.nodes.iter().map(running_calls).sum(),
            p95_ms: latency.as_secs_f64() * 1e3,
            is_stream: true,
        }
    }
}

/// Returns the items on which `node` may still fail. A link in memory no longer holds those that the node works on.
fn running_calls(node: &NodeIntake) -> u64 {
    node.queued.max(u64::from(node.health.is_busy))
}

impl FlowSubject {
    pub(super) fn new(versions: DocumentVersions, flows: Flows) -> Self {
        Self { versions, flows, samplers: Mutex::default() }
    }

    /// Notes that the flow `name` was working before its switch, which a restart since then has made this host forget.
    pub(crate) fn recall_working(&self, name: &Text) {
        let restarted =
            || VersionSampler { idle_nodes: IdleNodes::after_restart(), ..VersionSampler::default() };
        self.samplers().entry(name.clone()).or_insert_with(restarted);
    }

    async fn release(&self, name: &str, state: SavedState) -> Result<()> {
        // The flow first: after a crash in between, it would refer to a deleted version.
        let is_released = self.flows.release_rollout(name, state).await?;
        self.flows.hold_failed_items(name, false).await?;
        self.samplers().remove(name);
        if is_released { self.versions.release(name).await } else { Ok(()) }
    }

    fn samplers(&self) -> MutexGuard<'_, HashMap<Text, VersionSampler>> {
        self.samplers.locked()
    }
}

#[async_trait]
impl RolloutSubject for FlowSubject {
    async fn stage(&self, name: &str, version: &SubjectVersion) -> Result<()> {
        let workflow = self.versions.stage(name, version).await?;
        self.flows.check_rollout(&workflow, parameters(version)).await.map(drop)
    }

    async fn serve(&self, name: &str, version: Option<&SubjectVersion>) -> Result<()> {
        let Some(version) = version else { return self.release(name, SavedState::Keep).await };
        let registered = self.versions.serve(name, version).await?;
        let before = self.flows.counts(name);
        let served = self.flows.serve_rollout(registered, parameters(version)).await;
        if served.is_err() {
            // The supervisor may still start the flow, which then counts from 0.
            self.samplers().remove(name);
        }
        if let Some(at_switch) = served? {
            let idle_nodes = IdleNodes::after(&before, &at_switch);
            self.samplers()
                .insert(name.into(), VersionSampler { at_switch, idle_nodes, ..VersionSampler::default() });
        }
        Ok(())
    }

    fn has_state(&self, name: &str) -> bool {
        let workflows = &self.versions.workflows;
        workflows.owner(name).is_some_and(|kind| kind == DocumentKind::Flow.as_str())
            && workflows.set_of(name).is_none()
    }

    async fn delete_state(&self, name: &str) -> Result<()> {
        self.release(name, SavedState::Delete).await
    }

    fn serves_own_version(&self, name: &str) -> bool {
        self.flows.get(name).is_ok() && self.versions.workflows.owner(name).is_none()
    }

    fn observed(&self, name: &str) -> CallSample {
        let counts = self.flows.counts(name);
        let is_stopped =
            !counts.is_running && self.flows.get(name).is_ok_and(|flow| flow.standing == FlowStatus::Stopped);

        match self.samplers().get_mut(name) {
            Some(sampler) => sampler.sample(&counts, Instant::now()),
            // Its items have aged since it was released, so its former latency is no measure for the next version.
            None if is_stopped => CallSample::default(),
            None => VersionSampler::default().sample(&counts, Instant::now()),
        }
    }

    /// A node that cannot work takes no items, so their ages look good. Its repair must not be measured against those.
    fn baseline(&self, name: &str) -> CallSample {
        let mut sample = self.observed(name);
        let counts = self.flows.counts(name);
        if counts.is_running && !is_flow_working(&counts) {
            sample.p95_ms = sample.p95_ms.max(STALL_TIMEOUT.as_secs_f64() * 1e3);
        }
        sample
    }

    fn last_error(&self, name: &str) -> Option<Text> {
        let nodes = self.flows.counts(name).nodes;
        let latest = nodes.iter().filter(|node| node.error.is_some()).max_by_key(|node| node.health.error_at);
        match latest {
            Some(node) => Some(format!("node `{}`: {}", node.node, node.error.as_ref()?.message()).into()),
            None => {
                let flow = self.flows.get(name).ok().filter(|flow| flow.standing == FlowStatus::Failed)?;
                Some(format!("the flow, which has {}", flow.notes.last()?.what).into())
            }
        }
    }

    fn idle_node(&self, name: &str) -> Option<IdleNode> {
        let counts = self.flows.counts(name);
        self.samplers().get_mut(name)?.idle_nodes.find(&counts)
    }

    async fn hold_failed_items(&self, name: &str, holds: bool) -> Result<()> {
        self.flows.hold_failed_items(name, holds).await
    }

    fn held_failure(&self, name: &str) -> Option<Error> {
        self.flows.held_failure(name)
    }
}

fn parameters(version: &SubjectVersion) -> Map {
    version.payload.get("parameters").and_then(Value::as_map).cloned().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queue_that_a_node_leaves_untouched_becomes_latency() {
        let mut sampler = VersionSampler::default();
        let start = Instant::now();
        let mut sample = |seconds, received, queued| {
            let mut counts = FlowCounts {
                items: received + queued,
                nodes: vec![Default::default()],
                ..FlowCounts::default()
            };
            counts.nodes[0].received = received;
            counts.nodes[0].queued = queued;
            let sample = sampler.sample(&counts, start + Duration::from_secs(seconds));
            (sample.running, sample.p95_ms)
        };
        assert_eq!(sample(0, 1, 0), (0, 0.0));
        assert_eq!(sample(100, 1, 5), (5, 0.0), "an idle node has not stalled");
        assert_eq!(sample(159, 1, 9), (9, 0.0));
        assert_eq!(sample(160, 1, 9), (9, 60_000.0));
        assert_eq!(sample(161, 2, 9), (9, 0.0));
    }
}
