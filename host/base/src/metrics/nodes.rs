//! Exports the metrics that nodes define together with the host's metrics.

use kailash_nodes_kit::metrics::{Family, MetricKind, NodeMetrics, Sample};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet},
    metrics::MetricType,
};

/// Collects the values of `MetricsCollector` nodes, under the names in their documents.
#[derive(Debug)]
pub(super) struct NodeMetricsCollector(pub(super) NodeMetrics);

impl Collector for NodeMetricsCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let families = self.0.snapshot();
        for family in &families {
            let kind = match family.kind {
                MetricKind::Counter => MetricType::Counter,
                MetricKind::Gauge => MetricType::Gauge,
                MetricKind::Histogram => MetricType::Histogram,
            };
            let help = if family.help.is_empty() { "Recorded by nodes" } else { &family.help };
            let name = family_name(family, &families);
            let mut metric = encoder.encode_descriptor(name, &escape_help(help), None, kind)?;
            for series in &family.series {
                match series.labels.as_slice() {
                    [] => encode(&mut metric, family.kind, &series.sample)?,
                    labels => encode(&mut metric.encode_family(&labels)?, family.kind, &series.sample)?,
                }
            }
        }
        Ok(())
    }
}

/// Escapes a help text for OpenMetrics. `prometheus_client` writes it unescaped, and a line break would corrupt the
/// response.
fn escape_help(help: &str) -> String {
    help.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n")
}

/// Returns the name of a family. A counter loses its `_total` suffix, unless another family has the resulting name.
fn family_name<'f>(family: &'f Family, all: &[Family]) -> &'f str {
    match family.name.strip_suffix("_total") {
        Some(name) if family.kind == MetricKind::Counter && all.iter().all(|other| other.name != name) => {
            name
        }
        _ => &family.name,
    }
}

fn encode(metric: &mut MetricEncoder<'_>, kind: MetricKind, sample: &Sample) -> std::fmt::Result {
    match sample {
        Sample::Number(number) if kind == MetricKind::Counter => {
            metric.encode_counter::<NoLabelSet, f64, f64>(number, None)
        }
        Sample::Number(number) => metric.encode_gauge(number),
        Sample::Histogram { buckets, sum, count } => {
            let mut previous = 0;
            let counts = buckets.iter().map(|(bound, cumulative)| {
                (*bound, cumulative - std::mem::replace(&mut previous, *cumulative))
            });
            metric.encode_histogram::<NoLabelSet>(*sum, *count, &counts.collect::<Vec<_>>(), None)
        }
    }
}
