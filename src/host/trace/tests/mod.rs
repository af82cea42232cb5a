//! Tests of spans, as a subscriber and an OTLP collector receive them, and of the metrics export.

#[cfg(feature = "otlp")]
mod collector;
#[cfg(feature = "otlp")]
mod export;
#[cfg(feature = "otlp")]
mod metrics;
#[cfg(feature = "otlp")]
mod peers;
mod recorder;
mod remote_spans;
mod spans;
