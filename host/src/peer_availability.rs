//! Records the availability of the other hosts in the monitor of the cluster's leader.
//!
//! Each host appears as an edge node with the host's name.
//!
//! A host that loses the leadership stops reporting. Its last values expire when the monitor considers these edge nodes
//! silent.

use std::{collections::BTreeMap, time::Duration};

use async_trait::async_trait;
use kailash_core::{Result, Text};
use kailash_edge::monitor::{Measurement, MetricType, Monitoring};
use kailash_host_base::{
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};
use kailash_host_runs::cluster::Cluster;
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

/// How often unchanged values are recorded again, so that the monitor never considers a host silent.
const REPORT_INTERVAL: Duration = Duration::from_secs(15);

/// Reports the other hosts to the monitor.
pub(crate) struct PeerAvailability {
    monitoring: Monitoring,
    reachability: watch::Receiver<BTreeMap<Text, bool>>,
}

impl PeerAvailability {
    /// Returns `None` if `cluster` has not started.
    pub(crate) fn of(cluster: &Cluster, monitoring: &Monitoring) -> Option<Self> {
        let reachability = cluster.coordination().if_started()?.peer_reachability();
        Some(Self { monitoring: monitoring.clone(), reachability })
    }
}

#[async_trait]
impl HostService for PeerAvailability {
    async fn start(&self, startup: &mut Startup<'_>) {
        let monitoring = self.monitoring.clone();
        let reachability = self.reachability.clone();
        let task = move |stop| report_until(monitoring.clone(), reachability.clone(), stop);
        startup.tasks.start("availability", FailurePolicy::Restart, task);
    }
}

async fn report_until(
    monitoring: Monitoring,
    mut reachability: watch::Receiver<BTreeMap<Text, bool>>,
    stop: CancellationToken,
) -> Result<()> {
    loop {
        let hosts = reachability.borrow_and_update().clone();
        record(&monitoring, &hosts);
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            changed = reachability.changed() => if changed.is_err() { return Ok(()) },
            () = sleep(REPORT_INTERVAL) => {}
        }
    }
}

fn record(monitoring: &Monitoring, hosts: &BTreeMap<Text, bool>) {
    let metric = MetricType::Availability.name();
    for (host, is_reachable) in hosts {
        let value = if *is_reachable { 1.0 } else { 0.0 };
        let measurement = Measurement { edge_node: host, metric, tags: &[], value, at: None };
        if let Err(error) = monitoring.with(|monitor, now| monitor.record_metric(now, &measurement)) {
            tracing::debug!(
                target: "kailash::host::peer_availability",
                %host,
                %error,
                "cannot record the availability of a peer"
            );
        }
    }
}
