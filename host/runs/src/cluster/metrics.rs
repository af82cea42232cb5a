//! The cluster metrics of a host.

use kailash_core::exec::{Clock, SystemClock};
use kailash_edge::coordination::{Coordination, GroupEvent, Role, Status};
use kailash_host_base::metrics::MetricList;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric},
    metrics::{counter::Counter, family::Family, gauge::ConstGauge, histogram::Histogram},
    registry::Unit,
};

/// The bucket bounds of disk and network latencies, in seconds.
const LATENCY_BUCKETS: [f64; 12] =
    [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.25, 1.0, 5.0];

/// The counters and histograms that cluster events update.
pub(super) struct ClusterCounters {
    pub(super) commit: Histogram,
    pub(super) sync: Histogram,
    events: Family<EventLabel, Counter>,
    elections: Counter,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct EventLabel {
    r#type: &'static str,
}

impl Default for ClusterCounters {
    fn default() -> Self {
        Self {
            commit: Histogram::new(LATENCY_BUCKETS),
            sync: Histogram::new(LATENCY_BUCKETS),
            events: Family::default(),
            elections: Counter::default(),
        }
    }
}

impl ClusterCounters {
    pub(super) fn record_event(&self, event: &GroupEvent) {
        self.events.get_or_create(&EventLabel { r#type: event.kind() }).inc();
        if matches!(event, GroupEvent::LeaderChanged { leader: Some(_), .. }) {
            self.elections.inc();
        }
    }

    /// Adds the metrics to `registry`.
    pub(super) fn register(&self, registry: &mut MetricList) {
        let commit = "Time from a proposal of this host to its response";
        registry.register_with_unit("cluster_commit_duration", commit, Unit::Seconds, self.commit.clone());
        let sync = "Time to sync the log to disk";
        registry.register_with_unit("cluster_sync_duration", sync, Unit::Seconds, self.sync.clone());
        registry.register("cluster_events", "Cluster events, by type", self.events.clone());
        registry.register(
            "cluster_elections",
            "Leader elections that this host has observed",
            self.elections.clone(),
        );
    }
}

/// Collects the status of the Raft group at each scrape.
pub(super) struct ClusterGauges(pub(super) Coordination);

impl std::fmt::Debug for ClusterGauges {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ClusterGauges")
    }
}

impl Collector for ClusterGauges {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let Some(coordinator) = self.0.if_started() else { return Ok(()) };
        let status = coordinator.status();
        for (name, help, value) in gauges(&status) {
            let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        let lags = status.members.iter().filter_map(|member| Some((member.host.as_str(), member.lag?)));
        let lags: Vec<_> = lags.collect();
        if let Some((_, first)) = lags.first() {
            let metric_type = ConstGauge::new(i64::try_from(*first).unwrap_or(i64::MAX)).metric_type();
            let help = "Entries by which a member lags behind the leader's log, as the leader reports";
            let mut family = encoder.encode_descriptor("cluster_lag_entries", help, None, metric_type)?;
            for (host, lag) in lags {
                let gauge = ConstGauge::new(i64::try_from(lag).unwrap_or(i64::MAX));
                gauge.encode(family.encode_family(&[("host", host)])?)?;
            }
        }
        Ok(())
    }
}

fn gauges(status: &Status) -> Vec<(&'static str, &'static str, u64)> {
    let votes = |voter| status.members.iter().filter(|member| member.voter == voter).count() as u64;
    let mut gauges = vec![
        ("cluster_term", "Current Raft term", status.term),
        ("cluster_leading", "Whether this host is the leader", u64::from(status.role == Role::Leader)),
        ("cluster_quorum", "Whether a majority of the members is reachable", u64::from(status.quorum)),
        ("cluster_voters", "Voting members", votes(true)),
        ("cluster_learners", "Non-voting members (learners)", votes(false)),
        ("cluster_disk_full", "Whether the log waits for free disk space", u64::from(status.disk_full)),
        ("cluster_log_bytes", "Size of the log on disk", status.log_bytes),
    ];
    let indexes = [
        ("cluster_last_log_index", "Index of the last log entry", status.last_log),
        ("cluster_committed_index", "Index of the last entry known to be committed", status.committed),
        ("cluster_applied_index", "Index of the last applied entry", status.applied),
    ];
    gauges.extend(indexes.into_iter().filter_map(|(name, help, index)| Some((name, help, index?))));
    if let Some(snapshot) = status.snapshot {
        let now = u64::try_from(SystemClock::default().now().unix_millis()).unwrap_or_default();
        let age = now.saturating_sub(snapshot.at) / 1000;
        gauges.push(("cluster_snapshot_bytes", "Size of the last snapshot", snapshot.bytes));
        gauges.push(("cluster_snapshot_age_seconds", "Age of the state in the last snapshot", age));
    }
    gauges
}
