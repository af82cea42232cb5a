//! Lets the monitor of the host that leads the cluster know of the others: each is an edge with the name of the host, and
//! available or not.
//!
//! Who leads no longer says nothing more. What it said last is over as soon as the monitor takes these edges for silent.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{Result, Text};
use kailash_edge::monitor::{Measurement, MetricType, Monitoring};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

use super::{
    Cluster,
    supervise::{Policy, Supervisor},
};

/// How often it is said again: the monitor takes nobody for silent in between.
const EVERY: Duration = Duration::from_secs(15);

/// Tells `monitoring` of the other hosts, if `cluster` has begun, until the supervisor stops.
pub(super) fn begin(monitoring: &Monitoring, cluster: &Cluster, supervisor: &mut Supervisor) {
    let Some(coordinator) = cluster.coordination().if_started() else { return };
    let (monitoring, hearing) = (monitoring.clone(), coordinator.peer_reachability());
    let telling = move |stop| tell(monitoring.clone(), hearing.clone(), stop);
    supervisor.start("availability", Policy::Restart, telling);
}

async fn tell(
    monitoring: Monitoring,
    mut hearing: watch::Receiver<BTreeMap<Text, bool>>,
    stop: CancellationToken,
) -> Result<()> {
    loop {
        let hosts = hearing.borrow_and_update().clone();
        record(&monitoring, &hosts);
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            changed = hearing.changed() => if changed.is_err() { return Ok(()) },
            () = sleep(EVERY) => {}
        }
    }
}

fn record(monitoring: &Monitoring, hosts: &BTreeMap<Text, bool>) {
    let metric = MetricType::Availability.name();
    for (host, is_heard) in hosts {
        let value = if *is_heard { 1.0 } else { 0.0 };
        let measured = Measurement { edge_node: host, metric, tags: &[], value, at: None };
        if let Err(error) = monitoring.with(|monitor, now| monitor.record_metric(now, &measured)) {
            tracing::debug!(%host, %error, "whether another host is heard is not kept");
        }
    }
}
