//! Turns failing flows, schedules and rollouts into alerts of the monitor. A failed run raises its own.

use std::{collections::BTreeMap, time::Duration};

use async_trait::async_trait;
use kailash_core::{Result, Text};
use kailash_edge::{
    desired::RolloutState,
    monitor::{FaultKind, Monitoring},
};
use kailash_host_base::{
    run_usage::RUN_FAILED,
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};
use kailash_host_fleet::{
    rollouts::Rollouts,
    schedules::{ListedSchedule, Schedules},
};
use kailash_host_runs::{
    flows::{FlowState, FlowStatus, Flows},
    workflows::Workflows,
};
use kailash_runtime::task;
use tokio_util::sync::CancellationToken;

const FLOW_FAILED: FaultKind = FaultKind { name: "flow_failed", tag: "flow" };
const SCHEDULE_FAILED: FaultKind = FaultKind { name: "schedule_failed", tag: "schedule" };
const ROLLOUT_FAILED: FaultKind = FaultKind { name: "rollout_failed", tag: "rollout" };

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The message of each faulty subject. It names only codes, because every key that reads may list alerts.
pub(crate) type Faults = BTreeMap<Text, String>;

/// Makes `faults` the active alerts of `kind`.
pub(crate) fn set_faults(monitoring: &Monitoring, kind: FaultKind, faults: Faults) {
    monitoring.with(|monitor, now| {
        monitor.retain_faults(now, kind, |subject| faults.contains_key(subject));
        for (subject, message) in faults {
            monitor.raise_fault(now, kind, &subject, message);
        }
    });
}

/// Keeps one alert active for each flow, schedule and rollout that fails.
#[derive(Clone)]
pub(crate) struct FaultWatcher {
    monitoring: Monitoring,
    workflows: Workflows,
    flows: Flows,
    schedules: Schedules,
    rollouts: Rollouts,
}

#[async_trait]
impl HostService for FaultWatcher {
    async fn start(&self, startup: &mut Startup<'_>) {
        let watcher = self.clone();
        startup.tasks.start("faults", FailurePolicy::Restart, move |stop| watcher.clone().watch_until(stop));
    }
}

impl FaultWatcher {
    pub(crate) fn new(
        monitoring: &Monitoring,
        workflows: &Workflows,
        flows: &Flows,
        schedules: &Schedules,
        rollouts: &Rollouts,
    ) -> Self {
        Self {
            monitoring: monitoring.clone(),
            workflows: workflows.clone(),
            flows: flows.clone(),
            schedules: schedules.clone(),
            rollouts: rollouts.clone(),
        }
    }

    async fn watch_until(self, stop: CancellationToken) -> Result<()> {
        while stop.run_until_cancelled(task::next_tick(CHECK_INTERVAL)).await.is_some() {
            set_faults(
                &self.monitoring,
                FLOW_FAILED,
                self.flows.all().iter().filter_map(|flow| self.flow_fault(flow)).collect(),
            );
            set_faults(
                &self.monitoring,
                ROLLOUT_FAILED,
                self.rollouts.failures().into_iter().map(rollout_fault).collect(),
            );
            // While the schedules cannot be read, their alerts stay as they are.
            if let Some(Ok(schedules)) = stop.run_until_cancelled(self.schedules.list(None)).await {
                let faults =
                    schedules.into_iter().filter_map(|(name, schedule)| self.schedule_fault(name, schedule));
                set_faults(&self.monitoring, SCHEDULE_FAILED, faults.collect());
            }
            // No later run can clear the alert of a workflow that was removed.
            let exists = |workflow: &str| self.workflows.newest(workflow).is_ok();
            self.monitoring.with(|monitor, now| monitor.retain_faults(now, RUN_FAILED, exists));
        }
        Ok(())
    }

    fn flow_fault(&self, flow: &FlowState) -> Option<(Text, String)> {
        let name = &flow.name;
        let message = match flow.standing {
            FlowStatus::Failed => format!("flow `{name}` has failed"),
            FlowStatus::Running => {
                let health = self.flows.health(name).ok()?;
                let failing = flow
                    .nodes
                    .iter()
                    .find(|node| health.get(&node.node).is_some_and(|node| !node.is_ok()))?;
                let cause = failing.error.as_ref().map(|error| format!(" with {}", error.code()));
                format!("node `{}` of flow `{name}` is failing{}", failing.node, cause.unwrap_or_default())
            }
            FlowStatus::Ended | FlowStatus::Stopped => return None,
        };
        Some((name.clone(), message))
    }

    fn schedule_fault(&self, name: Text, schedule: Result<ListedSchedule>) -> Option<(Text, String)> {
        let message = match schedule {
            Err(_) => format!("schedule `{name}` cannot be read"),
            Ok(schedule) => format!(
                "the last run of schedule `{name}` failed with {}",
                self.schedules.open_error(&schedule)?.code
            ),
        };
        Some((name, message))
    }
}

pub(crate) fn rollout_fault((name, state): (Text, RolloutState)) -> (Text, String) {
    let outcome = match state {
        RolloutState::RolledBack => "was rolled back",
        RolloutState::Paused => "waits for a silent canary",
        _ => "has failed",
    };
    let message = format!("the rollout `{name}` {outcome}");
    (name, message)
}
