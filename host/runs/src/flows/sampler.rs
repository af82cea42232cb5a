//! Samples the flows for the monitor: the throughput, error rate and queue length of each node.
//!
//! The error rate uses additive smoothing, with a prior of [`PRIOR_ITEMS`] items at the last reported rate. A single
//! failure therefore raises no alert, but a few consecutive failures do, even if items are rare.
//!
//! An idle node is not reported. A node that receives none of its waiting items is. One that has lost its peer,
//! has stalled, or waits for room for a dead letter has the error rate 1, and is reported once more when that is over.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use kailash_core::Text;
use kailash_edge::monitor::{LOCAL, Measurement, MetricType, Monitoring};

use super::{
    Flows,
    stats::{FlowStats, MAX_NODES},
};

/// The weight of the previous error rate, in items. One failure in this many is below the lowest threshold of
/// `error_rate`.
const PRIOR_ITEMS: f64 = 20.0;

/// The counters of a node at its last report.
#[derive(Clone, Copy, Default)]
struct NodeSample {
    received: u64,
    failed: u64,
    /// The last reported error rate.
    error_rate: f64,
    is_unwell: bool,
}

/// Samples the flows of a host periodically.
pub struct FlowSampler {
    sampled_at: Instant,
    /// The last samples, by flow name and node name.
    nodes: BTreeMap<(Text, Text), NodeSample>,
}

impl FlowSampler {
    /// Creates a sampler without previous samples.
    pub fn start() -> Self {
        Self { sampled_at: Instant::now(), nodes: BTreeMap::new() }
    }

    /// Records the activity of the nodes of `flows` since the last sample.
    pub fn sample(&mut self, flows: &Flows, monitoring: &Monitoring) {
        let elapsed = std::mem::replace(&mut self.sampled_at, Instant::now()).elapsed();
        self.record(&flows.stats(), elapsed, monitoring);
    }

    fn record(&mut self, flows: &[FlowStats], elapsed: Duration, monitoring: &Monitoring) {
        let mut previous = std::mem::take(&mut self.nodes);
        let nodes = flows.iter().flat_map(|flow| flow.nodes.iter().map(move |node| (flow, node)));
        for (flow, node) in nodes.take(MAX_NODES) {
            let name = (flow.name.clone(), node.node.clone());
            let mut last = previous.remove(&name).unwrap_or_default();
            if node.taken < last.received || node.failed < last.failed {
                // The flow was replaced, and the new one counts from 0.
                last = NodeSample::default();
            }
            let received = (node.taken - last.received) as f64;
            let is_unwell = flow.unwell.contains(&node.node);
            if received > 0.0 || is_unwell || last.is_unwell || (flow.is_running && node.waiting > 0) {
                let failed = (node.failed - last.failed) as f64;
                // Some failed items may have been received before the last sample.
                let error_rate =
                    ((last.error_rate * PRIOR_ITEMS + failed) / (PRIOR_ITEMS + received)).min(1.0);
                last = NodeSample { received: node.taken, failed: node.failed, error_rate, is_unwell };
                let values = [
                    (MetricType::Throughput.name(), received / elapsed.as_secs_f64()),
                    (MetricType::ErrorRate.name(), if is_unwell { 1.0 } else { error_rate }),
                    ("flow_waiting", node.waiting as f64),
                ];
                record_node(
                    monitoring,
                    &[("flow", flow.name.as_str()), ("node", node.node.as_str())],
                    values,
                );
            }
            self.nodes.insert(name, last);
        }
    }
}

/// Records the measurements of one node.
fn record_node(monitoring: &Monitoring, tags: &[(&str, &str)], values: [(&str, f64); 3]) {
    monitoring.with(|monitor, now| {
        for (metric, value) in values {
            let measurement = Measurement { edge_node: LOCAL, metric, tags, value, at: None };
            if let Err(error) = monitor.record_metric(now, &measurement) {
                tracing::debug!(
                    target: "kailash::host::flows::sampler",
                    metric,
                    %error,
                    "cannot record a metric of a flow"
                );
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use kailash_edge::monitor::{MonitorSettings, Query, Severity, alerts::AlertFilter, series::Selector};
    use kailash_runtime::NodeStats;

    use super::*;

    /// The last field holds the nodes that count as unwell.
    struct SamplerHarness(FlowSampler, Monitoring, Vec<Text>);

    impl SamplerHarness {
        fn new() -> Self {
            Self(FlowSampler::start(), Monitoring::temporary(MonitorSettings::default(), None), Vec::new())
        }

        /// Samples 10 s later. Returns the latest throughput and the highest alert severity.
        fn sample(&mut self, taken: u64, failed: u64) -> (Option<f64>, Option<Severity>) {
            self.sample_with_waiting(taken, failed, 0)
        }

        fn sample_with_waiting(
            &mut self,
            taken: u64,
            failed: u64,
            waiting: usize,
        ) -> (Option<f64>, Option<Severity>) {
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
            let unwell = self.2.iter().cloned().collect();
            let flow =
                FlowStats { name: "line".into(), is_running: true, restarts: 0, nodes: vec![node], unwell };
            self.0.record(&[flow], Duration::from_secs(10), &self.1);
            let series = Selector { metric: Some("throughput"), ..Selector::default() };
            let response = self.1.query(&Query { series, from: 0, to: i64::MAX, step: None, limit: 100 });
            let filter = AlertFilter { active_only: true, ..AlertFilter::default() };
            let worst = self
                .1
                .with(|monitor, _| monitor.get_alerts(&filter).iter().map(|alert| alert.severity).max());
            (response.metrics.last().map(|value| value.samples.last), worst)
        }
    }

    #[test]
    fn failing_items_raise_an_alert_but_a_single_failure_does_not() {
        let mut harness = SamplerHarness::new();
        assert_eq!(harness.sample(1, 1).1, None);
        assert_eq!(harness.sample(2, 2).1, Some(Severity::Warning));
        assert_eq!(harness.sample(100, 100).1, Some(Severity::Critical));
        assert_eq!(harness.sample(10_000, 100).1, None);
    }

    #[test]
    fn node_that_can_do_no_work_has_an_alert_until_it_recovers_although_no_item_passes() {
        let mut harness = SamplerHarness::new();
        harness.2.push("scale".into());
        assert_eq!(harness.sample(0, 0).1, Some(Severity::Critical));

        harness.2.clear();
        assert_eq!(harness.sample(0, 0).1, None);
    }

    #[test]
    fn replaced_flow_counts_from_zero_and_stuck_flow_is_reported_but_idle_flow_is_not() {
        let mut harness = SamplerHarness::new();
        assert_eq!(harness.sample(0, 0).0, None);
        assert_eq!(harness.sample(500, 5).0, Some(50.0));
        assert_eq!(harness.sample(20, 0).0, Some(2.0));
        assert_eq!(harness.sample(20, 0).0, Some(2.0));
        assert_eq!(harness.sample_with_waiting(20, 0, 7).0, Some(0.0));
    }
}
