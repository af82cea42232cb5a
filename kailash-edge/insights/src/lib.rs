//! Statistics of Kailash hosts: monitoring, anomaly detection, forecasts, warming and costs.
//!
//! Log targets begin with `kailash_edge`, the crate that re-exports this one.

pub mod allocate;
pub mod anomaly;
mod kept;
pub mod monitor;
pub mod warm;
