//! Tests that need a whole host, and more than its public interface.

mod device;
mod metrics;
#[cfg(feature = "otlp")]
mod otlp;
mod rollouts;
