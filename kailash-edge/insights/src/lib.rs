//! Statistics of Kailash hosts: monitoring, anomaly detection, forecasts, warming and costs.
//!
//! Log targets start with `kailash_edge`, the crate that re-exports this one.

pub mod anomaly;
mod deprecated;
pub mod monitor;
pub mod resources;
mod state_file;
pub mod warming;

#[doc(hidden)]
pub use crate::deprecated::root::*;
