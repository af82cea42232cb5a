//! The flow metrics of a host.

use std::fmt;

use kailash_runtime::NodeStats;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
};

use super::{Flows, MAX_NODES, WeakFlows};

/// Collects the flow metrics at each scrape. Holds only a weak reference to the flows.
#[derive(Debug)]
pub(super) struct FlowMetrics(WeakFlows);

impl FlowMetrics {
    pub(super) fn new(flows: &Flows) -> Self {
        Self(flows.downgrade())
    }
}

impl Collector for FlowMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(flows) = self.0.stats() else { return Ok(()) };
        if flows.is_empty() {
            return Ok(());
        }
        let mut up =
            encoder.encode_descriptor("flow_up", "Whether a flow is running", None, MetricType::Gauge)?;
        for flow in &flows {
            let gauge = ConstGauge::new(i64::from(flow.is_running));
            gauge.encode(up.encode_family(&[("flow", flow.name.as_str())])?)?;
        }
        let help = "Restarts of a flow after a failure";
        let mut restarts = encoder.encode_descriptor("flow_restarts", help, None, MetricType::Counter)?;
        for flow in &flows {
            let counter = ConstCounter::new(flow.restarts);
            counter.encode(restarts.encode_family(&[("flow", flow.name.as_str())])?)?;
        }
        let nodes =
            flows.iter().flat_map(|flow| flow.nodes.iter().map(move |node| (flow.name.as_str(), node)));
        let mut nodes: Vec<_> = nodes.collect();
        let omitted = ConstGauge::new(nodes.len().saturating_sub(MAX_NODES));
        for (name, help) in [
            ("flow_nodes_omitted", "Nodes omitted from these metrics because the flows have too many"),
            ("flow_nodes_left_out", "Former name of kailash_flow_nodes_omitted"),
        ] {
            omitted.encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)?;
        }
        nodes.truncate(MAX_NODES);
        encode_nodes(&nodes, encoder)
    }
}

/// Encodes the metrics of `nodes`, each paired with the name of its flow.
fn encode_nodes(nodes: &[(&str, &NodeStats)], mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
    let help = "Items at a node, by outcome: taken (received), given (emitted), missed (dropped) or failed";
    let mut items = encoder.encode_descriptor("flow_items", help, None, MetricType::Counter)?;
    for (flow, node) in nodes {
        let counts =
            [("taken", node.taken), ("given", node.given), ("missed", node.missed), ("failed", node.failed)];
        for (outcome, count) in counts {
            let labels = [("flow", *flow), ("node", node.node.as_str()), ("what", outcome)];
            ConstCounter::new(count).encode(items.encode_family(&labels)?)?;
        }
    }
    let help = "Items that wait for a node";
    let mut waiting = encoder.encode_descriptor("flow_waiting", help, None, MetricType::Gauge)?;
    for (flow, node) in nodes {
        let labels = [("flow", *flow), ("node", node.node.as_str())];
        ConstGauge::new(node.waiting).encode(waiting.encode_family(&labels)?)?;
    }
    let help = "Upper bound of the age of items when a node received them, by quantile";
    let mut ages = encoder.encode_descriptor("flow_item_age_seconds", help, None, MetricType::Gauge)?;
    for (flow, node) in nodes {
        for (quantile, age) in ["0.5", "0.99"].into_iter().zip(node.age) {
            let labels = [("flow", *flow), ("node", node.node.as_str()), ("quantile", quantile)];
            ConstGauge::new(age.as_secs_f64()).encode(ages.encode_family(&labels)?)?;
        }
    }
    Ok(())
}
