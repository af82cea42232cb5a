//! The health status of each edge, derived from its series.

mod flapping;
mod tracker;

pub use tracker::{HealthSettings, HealthStatus, HealthTracker};
