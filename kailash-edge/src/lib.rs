//! The edge platform of Kailash: [`kailash_cluster`] and [`kailash_insights`] under one name.
//!
//! Both log under targets that start with `kailash_edge`, so one log filter covers them.

#[cfg(feature = "testing")]
pub use kailash_cluster::testing;
pub use kailash_cluster::{
    coordination, data, desired, directory, fleet, lifecycle, orchestration, placement, sync, table,
};
pub use kailash_insights::{anomaly, forecast, resources, warming};
#[doc(hidden)]
pub use kailash_plant as plant;

/// Monitoring of edges: metrics, health, alerts, analytics, and failure detection.
pub mod monitor {
    pub use kailash_cluster::failure_detector;
    pub use kailash_insights::monitor::*;
}

#[doc(hidden)]
pub mod call_samples;
