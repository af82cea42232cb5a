//! The health status of each edge, derived from its series.

mod flapping;
mod tracker;

pub use tracker::{HealthSettings, HealthStatus, HealthTracker};

#[doc(hidden)]
pub use crate::deprecated::monitor_health::*;
