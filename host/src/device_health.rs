//! Tells the uplink of a device how its flows are.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::Text;
use kailash_host_base::{
    service::{HostPurpose, HostService, Startup},
    supervisor::FailurePolicy,
};
use kailash_host_devices::{
    device::{Device, FlowHealthSource, SETTLING_TIME},
    uplink::{FailingNode, FlowReport},
};
use kailash_host_runs::flows::{FlowState, FlowStatus, Flows};
use kailash_runtime::{NodeHealth, NodeStats};
use tokio::time::{Instant, sleep_until};

use crate::sets::Sets;

/// Owns the source that the device asks at each upload.
pub(crate) struct DeviceHealthService {
    device: Device,
    source: Arc<LocalFlows>,
}

impl DeviceHealthService {
    pub(crate) fn new(device: &Device, flows: &Flows, sets: &Sets) -> Self {
        let mut settled_at = Instant::now();
        if flows.all().iter().any(|flow| flow.standing == FlowStatus::Running) {
            settled_at += SETTLING_TIME;
        }

        let source = Arc::new(LocalFlows { flows: flows.clone(), sets: sets.clone(), settled_at });
        Self { device: device.clone(), source }
    }
}

#[async_trait]
impl HostService for DeviceHealthService {
    async fn start(&self, startup: &mut Startup<'_>) {
        // A command loads no flows, so it would report a sick device as healthy.
        if startup.purpose != HostPurpose::Serve {
            return;
        }
        self.device.report_flows(&(Arc::clone(&self.source) as _));

        // The first sync comes too early for a report, and the next may be hours away.
        let device = self.device.clone();
        let settled_at = self.source.settled_at;
        startup.tasks.start("first health report", FailurePolicy::Restart, move |stop| {
            let device = device.clone();
            async move {
                if stop.run_until_cancelled(sleep_until(settled_at)).await.is_some() {
                    device.sync_soon();
                }
                stop.cancelled().await;
                Ok(())
            }
        });
    }
}

struct LocalFlows {
    flows: Flows,
    sets: Sets,
    /// When the flows that have started with the host have had time to fail.
    settled_at: Instant,
}

impl FlowHealthSource for LocalFlows {
    fn flow_reports(&self) -> Option<Vec<FlowReport>> {
        let was_changing = self.flows.is_changing();
        let flows = self.flows.all();

        // A restart or a new version stops a flow for a moment, which must raise no alert.
        let has_stopped_flow = flows.iter().any(|flow| flow.standing == FlowStatus::Stopped);
        if has_stopped_flow && (was_changing || self.flows.is_changing()) {
            return None;
        }

        // A reboot must not pass for a recovery.
        let reports: Vec<_> = flows.iter().map(|flow| self.report(flow)).collect();
        if Instant::now() < self.settled_at && reports.iter().all(|report| report.failure().is_none()) {
            return None;
        }
        Some(reports)
    }
}

impl LocalFlows {
    fn report(&self, flow: &FlowState) -> FlowReport {
        let name = &flow.name;
        let mut report = FlowReport {
            name: name.clone(),
            status: flow.standing.as_str().into(),
            should_run: flow.standing == FlowStatus::Stopped && self.sets.holding_document(name).is_some(),
            backlog: flow.nodes.iter().map(|node| node.waiting as u64).sum(),
            ..FlowReport::default()
        };

        // The flow may have been removed in the meantime.
        let health = self.flows.health(name).unwrap_or_default();
        report.dead_letters = health.values().map(|node| node.dead_letters).sum();

        // Only running nodes count their letters, and they take a moment to notice that some were removed.
        let is_counted =
            flow.standing == FlowStatus::Running && health.values().all(|node| !node.is_starting);
        if (!is_counted || health.is_empty() || report.dead_letters > 0)
            && let Ok(ids) = self.flows.dead_letters(name).and_then(|letters| letters.ids())
        {
            report.dead_letters = ids.len() as u64;
        }

        if matches!(flow.standing, FlowStatus::Running | FlowStatus::Failed) {
            for stats in &flow.nodes {
                if let Some(node) = health.get(&stats.node).filter(|node| !node.is_ok()) {
                    report
                        .failing_nodes
                        .push(FailingNode { node: stats.node.clone(), cause: cause(stats, node) });
                }
            }
        }
        report
    }
}

fn cause(stats: &NodeStats, health: &NodeHealth) -> Text {
    if health.is_disconnected() {
        return "not connected".into();
    }
    if health.is_blocked {
        return "its dead letters are full".into();
    }

    match &stats.error {
        Some(error) if health.is_failing => error.code().into(),
        _ => "it makes no progress".into(),
    }
}
