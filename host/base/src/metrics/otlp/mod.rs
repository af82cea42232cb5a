//! Exports the metrics of a host to an OTLP collector.
//!
//! ```text
//! Metrics ──text──> parse ──families──> encode ──protobuf──> send ──HTTP──> collector
//! ```
//!
//! The export starts from the text of `/metrics`. `prometheus_client` has no other output format that works without
//! `protoc`, and the OpenTelemetry SDK has no instrument for externally aggregated histograms. As a result, both
//! interfaces report the same values.

mod encode;
mod parse;
mod send;

pub use send::MetricsExporter;
