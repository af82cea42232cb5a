//! The node type that records counters, gauges and histograms.

mod names;
mod node;

pub use node::MetricsCollector;
