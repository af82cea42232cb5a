//! Tests of the export to an OTLP collector.

mod export;
mod metrics;
mod peers;
