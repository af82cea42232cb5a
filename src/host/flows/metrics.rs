//! What a host counts of its flows: the table in guides/operating.md.

use std::{
    fmt,
    sync::{Arc, Weak},
};

use kailash_core::Text;
use kailash_runtime::NodeStats;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
};

use super::{Flows, Inner};

/// How many nodes are told, of all flows together. Each has seven series, and a thousand flows may have any number of nodes.
pub(super) const MAX_NODES: usize = 2000;

/// How the flows of a host stand, looked up when it is asked for. Keeps nothing alive.
#[derive(Debug)]
pub(in crate::host) struct FlowMetrics(Weak<Inner>);

/// A flow in numbers.
pub(super) struct FlowFigures {
    pub(super) name: Text,
    pub(super) runs: bool,
    pub(super) restarts: u32,
    /// Its nodes, with what they counted in all of its starts.
    pub(super) nodes: Vec<NodeStats>,
}

/// Adds what the nodes of a flow had counted `before` it was started again: each start counts from 0, and counters never go back.
pub(super) fn added(mut nodes: Vec<NodeStats>, before: &[NodeStats]) -> Vec<NodeStats> {
    // Every start has the same nodes in the same order.
    for (node, before) in nodes.iter_mut().zip(before) {
        node.taken += before.taken;
        node.given += before.given;
        node.missed += before.missed;
        node.failed += before.failed;
    }
    nodes
}

impl Flows {
    /// Every flow in numbers, by name.
    pub(super) fn figures(&self) -> Vec<FlowFigures> {
        self.lock().values().map(|flow| flow.figures()).collect()
    }
}

impl FlowMetrics {
    pub(in crate::host) fn of(flows: &Flows) -> Self {
        Self(Arc::downgrade(&flows.0))
    }
}

impl Collector for FlowMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(host) = self.0.upgrade().map(Flows) else { return Ok(()) };
        let flows = host.figures();
        if flows.is_empty() {
            return Ok(());
        }
        let mut up = encoder.encode_descriptor("flow_up", "Whether a flow runs", None, MetricType::Gauge)?;
        for flow in &flows {
            let gauge = ConstGauge::new(i64::from(flow.runs));
            gauge.encode(up.encode_family(&[("flow", flow.name.as_str())])?)?;
        }
        let help = "How often a flow was started again after a failure";
        let mut restarts = encoder.encode_descriptor("flow_restarts", help, None, MetricType::Counter)?;
        for flow in &flows {
            let counter = ConstCounter::new(flow.restarts);
            counter.encode(restarts.encode_family(&[("flow", flow.name.as_str())])?)?;
        }
        let nodes =
            flows.iter().flat_map(|flow| flow.nodes.iter().map(move |node| (flow.name.as_str(), node)));
        let mut nodes: Vec<_> = nodes.collect();
        let help = "Nodes that are not told, because the flows have too many";
        let left_out = encoder.encode_descriptor("flow_nodes_left_out", help, None, MetricType::Gauge)?;
        ConstGauge::new(nodes.len().saturating_sub(MAX_NODES)).encode(left_out)?;
        nodes.truncate(MAX_NODES);
        encode_nodes(&nodes, encoder)
    }
}

/// Tells of nodes, each with the name of its flow.
fn encode_nodes(nodes: &[(&str, &NodeStats)], mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
    let help = "Items by what became of them at a node";
    let mut items = encoder.encode_descriptor("flow_items", help, None, MetricType::Counter)?;
    for (flow, node) in nodes {
        let counts =
            [("taken", node.taken), ("given", node.given), ("missed", node.missed), ("failed", node.failed)];
        for (what, count) in counts {
            let labels = [("flow", *flow), ("node", node.node.as_str()), ("what", what)];
            ConstCounter::new(count).encode(items.encode_family(&labels)?)?;
        }
    }
    let help = "Items that wait for a node";
    let mut waiting = encoder.encode_descriptor("flow_waiting", help, None, MetricType::Gauge)?;
    for (flow, node) in nodes {
        let labels = [("flow", *flow), ("node", node.node.as_str())];
        ConstGauge::new(node.waiting).encode(waiting.encode_family(&labels)?)?;
    }
    let help = "How old items were at most when a node took them, by their share";
    let mut ages = encoder.encode_descriptor("flow_item_age_seconds", help, None, MetricType::Gauge)?;
    for (flow, node) in nodes {
        for (quantile, age) in ["0.5", "0.99"].into_iter().zip(node.age) {
            let labels = [("flow", *flow), ("node", node.node.as_str()), ("quantile", quantile)];
            ConstGauge::new(age.as_secs_f64()).encode(ages.encode_family(&labels)?)?;
        }
    }
    Ok(())
}
