//! Tests that need a whole host, and more than its public interface.

mod conformance;
mod device;
mod durable_runs;
mod execution;
mod members;
mod metrics;
mod orders;
#[cfg(feature = "otlp")]
mod otlp;
mod rollouts;
