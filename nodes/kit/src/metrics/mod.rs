//! The counters, gauges and histograms that nodes record, and that a host exports.

mod family;
mod registry;
mod text;

pub use family::{Family, MetricKind, Sample, Series};
pub use registry::{MetricChange, MetricUpdate, MetricsLimits, NodeMetrics};
