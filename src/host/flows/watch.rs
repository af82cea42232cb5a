//! What the monitor of a host hears of its flows: how fast each node takes items, how many of them fail, and how many wait.
//!
//! The share that fails is told as if [`BEFORE`] items had come before, with the share that was told last (additive
//! smoothing). So one that fails alone is no trouble, and a few in a row are, also where items are rare.
//!
//! A node that has nothing to do says nothing. One that takes none of the items that wait for it does.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use kailash_core::Text;
use kailash_edge::monitor::{LOCAL, Measurement, MetricType, Monitoring};

use super::{
    Flows,
    metrics::{FlowFigures, MAX_NODES},
};

/// How many items those before count for: one in so many is less than the least threshold of `error_rate`.
const BEFORE: f64 = 20.0;

/// What a node had counted when it was last told of.
#[derive(Clone, Copy, Default)]
struct Seen {
    taken: u64,
    failed: u64,
    /// The share of items that failed, as it was told.
    error_rate: f64,
}

/// Looks at the flows of a host again and again.
pub(in crate::host) struct FlowWatch {
    looked: Instant,
    /// By the names of flow and node.
    nodes: BTreeMap<(Text, Text), Seen>,
}

impl FlowWatch {
    /// One that has seen nothing yet.
    pub(in crate::host) fn new() -> Self {
        Self { looked: Instant::now(), nodes: BTreeMap::new() }
    }

    /// Records what the nodes of `flows` did since the last look.
    pub(in crate::host) fn look(&mut self, flows: &Flows, monitoring: &Monitoring) {
        let passed = std::mem::replace(&mut self.looked, Instant::now()).elapsed();
        self.record(&flows.figures(), passed, monitoring);
    }

    fn record(&mut self, flows: &[FlowFigures], passed: Duration, monitoring: &Monitoring) {
        let mut before = std::mem::take(&mut self.nodes);
        let nodes = flows.iter().flat_map(|flow| flow.nodes.iter().map(move |node| (flow, node)));
        for (flow, node) in nodes.take(MAX_NODES) {
            let name = (flow.name.clone(), node.node.clone());
            let mut seen = before.remove(&name).unwrap_or_default();
            if node.taken < seen.taken || node.failed < seen.failed {
                // Another flow took its place, and counts from 0.
                seen = Seen::default();
            }
            let taken = (node.taken - seen.taken) as f64;
            if taken > 0.0 || (flow.runs && node.waiting > 0) {
                let failed = (node.failed - seen.failed) as f64;
                // Some may have been taken before the last look.
                let error_rate = ((seen.error_rate * BEFORE + failed) / (BEFORE + taken)).min(1.0);
                seen = Seen { taken: node.taken, failed: node.failed, error_rate };
                let values = [
                    (MetricType::Throughput.name(), taken / passed.as_secs_f64()),
                    (MetricType::ErrorRate.name(), error_rate),
                    ("flow_waiting", node.waiting as f64),
                ];
                tell(monitoring, &[("flow", flow.name.as_str()), ("node", node.node.as_str())], values);
            }
            self.nodes.insert(name, seen);
        }
    }
}

/// Records what was measured at one node.
fn tell(monitoring: &Monitoring, tags: &[(&str, &str)], values: [(&str, f64); 3]) {
    monitoring.with(|monitor, now| {
        for (metric, value) in values {
            let measured = Measurement { edge_node: LOCAL, metric, tags, value, at: None };
            if let Err(error) = monitor.record_metric(now, &measured) {
                tracing::debug!(metric, %error, "what a flow does is not kept");
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use kailash_edge::monitor::{MonitorSettings, Query, Severity, alerts::AlertFilter, series::Selector};
    use kailash_runtime::NodeStats;

    use super::*;

    struct Bench(FlowWatch, Monitoring);

    impl Bench {
        fn new() -> Self {
            Self(FlowWatch::new(), Monitoring::temporary(MonitorSettings::default(), None))
        }

        /// What is known after a look 10 s later: the latest throughput, and how bad the worst alert is.
        fn look(&mut self, taken: u64, failed: u64) -> (Option<f64>, Option<Severity>) {
            self.look_at(taken, failed, 0)
        }

        fn look_at(&mut self, taken: u64, failed: u64, waiting: usize) -> (Option<f64>, Option<Severity>) {
            let node = NodeStats {
                node: "scale".into(),
                taken,
                given: taken - failed,
                failed,
                missed: 0,
                waiting,
                age: [Duration::ZERO; 2],
                error: None,
                ended: false,
            };
            let flow = FlowFigures { name: "line".into(), runs: true, restarts: 0, nodes: vec![node] };
            self.0.record(&[flow], Duration::from_secs(10), &self.1);
            let series = Selector { metric: Some("throughput"), ..Selector::default() };
            let told = self.1.query(&Query { series, from: 0, to: i64::MAX, step: None, limit: 100 });
            let asked = AlertFilter { active_only: true, ..AlertFilter::default() };
            let worst =
                self.1.with(|monitor, _| monitor.get_alerts(&asked).iter().map(|alert| alert.severity).max());
            (told.metrics.last().map(|value| value.samples.last), worst)
        }
    }

    #[test]
    fn a_flow_whose_items_fail_raises_an_alert_but_not_for_one_of_one() {
        let mut bench = Bench::new();
        assert_eq!(bench.look(1, 1).1, None);
        assert_eq!(bench.look(2, 2).1, Some(Severity::Warning));
        assert_eq!(bench.look(100, 100).1, Some(Severity::Critical));
        assert_eq!(bench.look(10_000, 100).1, None);
    }

    #[test]
    fn a_flow_that_is_replaced_counts_anew_and_one_that_is_stuck_is_told_but_not_one_that_is_idle() {
        let mut bench = Bench::new();
        assert_eq!(bench.look(0, 0).0, None);
        assert_eq!(bench.look(500, 5).0, Some(50.0));
        assert_eq!(bench.look(20, 0).0, Some(2.0));
        assert_eq!(bench.look(20, 0).0, Some(2.0));
        assert_eq!(bench.look_at(20, 0, 7).0, Some(0.0));
    }
}
