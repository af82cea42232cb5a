//! Statistics of Kailash hosts: monitoring, anomaly detection, forecasts, warming and costs.
//!
//! Log targets start with `kailash_edge`, the crate that re-exports this one.

pub mod anomaly;
pub mod monitor;
pub mod resources;
mod state_file;
pub mod warming;
