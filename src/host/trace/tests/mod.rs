//! Tests of spans, as a subscriber and an OTLP collector receive them, and of the metrics export.

#[cfg(feature = "otlp")]
mod otlp;
mod recorder;
mod remote_spans;
mod spans;
