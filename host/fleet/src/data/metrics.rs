//! The metrics of the replicas that a host holds.

use std::{fmt, time::Duration};

use kailash_edge::data::{CollectionStatus, DataService};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, gauge::ConstGauge},
};

/// Collects the state of each replica at each scrape.
pub(super) struct DataMetrics(pub(super) DataService);

impl fmt::Debug for DataMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DataMetrics")
    }
}

impl Collector for DataMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let known = self.0.collections();
        let statuses: Vec<_> = known.iter().filter_map(|known| self.0.status(&known.name).ok()).collect();
        encode_sizes(&statuses, &mut encoder)?;
        encode_peers(&statuses, &mut encoder)
    }
}

fn encode_sizes(statuses: &[CollectionStatus], encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let sizes = statuses.iter().filter_map(|status| Some((status.collection.name.as_str(), status.size?)));
    let sizes: Vec<_> = sizes.collect();
    if sizes.is_empty() {
        return Ok(());
    }
    let help = "Keys in this host's replica, including deleted ones";
    let mut keys = encoder.encode_descriptor("data_keys", help, None, MetricType::Gauge)?;
    for (name, size) in &sizes {
        ConstGauge::new(size.keys).encode(keys.encode_family(&[("collection", *name)])?)?;
    }
    let help = "Estimated memory of this host's replica";
    let mut bytes = encoder.encode_descriptor("data_bytes", help, None, MetricType::Gauge)?;
    for (name, size) in &sizes {
        ConstGauge::new(size.bytes).encode(bytes.encode_family(&[("collection", *name)])?)?;
    }
    let help = "Keys with a conflict that is not settled";
    let mut conflicts = encoder.encode_descriptor("data_conflicts", help, None, MetricType::Gauge)?;
    for (name, size) in &sizes {
        ConstGauge::new(size.conflicts).encode(conflicts.encode_family(&[("collection", *name)])?)?;
    }
    Ok(())
}

/// A value that is not known yet has no series: zero would mean that the peer is up to date.
fn encode_peers(statuses: &[CollectionStatus], encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let links = statuses.iter().flat_map(|status| {
        status.peers.iter().map(|(peer, report)| (status.collection.name.as_str(), peer.as_str(), report))
    });
    let links: Vec<_> = links.collect();
    if links.is_empty() {
        return Ok(());
    }
    let help = "Whether the last round with a peer was complete";
    let mut up = encoder.encode_descriptor("data_peer_up", help, None, MetricType::Gauge)?;
    for (name, peer, report) in &links {
        let labels = [("collection", *name), ("peer", *peer)];
        let is_up = report.staleness_ms.is_some() && report.error.is_none();
        ConstGauge::new(i64::from(is_up)).encode(up.encode_family(&labels)?)?;
    }
    let help = "Changes that a peer has not acknowledged";
    let mut pending = encoder.encode_descriptor("data_pending_changes", help, None, MetricType::Gauge)?;
    for (name, peer, report) in &links {
        let Some(changes) = report.pending else { continue };
        let labels = [("collection", *name), ("peer", *peer)];
        ConstGauge::new(changes).encode(pending.encode_family(&labels)?)?;
    }
    let help = "Time since this host last had all changes of a peer";
    let mut staleness = encoder.encode_descriptor("data_staleness_seconds", help, None, MetricType::Gauge)?;
    for (name, peer, report) in &links {
        let Some(age) = report.staleness_ms.map(Duration::from_millis) else { continue };
        let labels = [("collection", *name), ("peer", *peer)];
        ConstGauge::new(age.as_secs_f64()).encode(staleness.encode_family(&labels)?)?;
    }
    Ok(())
}
