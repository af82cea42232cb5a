//! Predictive warming: when to load what is about to be used, and how long to keep it.
//!
//! [`Policy`] decides after each use, [`predict`] says what will be used soon, and [`Warming`] has the host act on both.

mod array;
mod auto;
mod bins;
mod clock;
mod config;
mod evidence;
mod gains;
mod habits;
mod host;
mod keys;
mod learner;
mod learnt;
mod ledger;
mod math;
mod model;
mod policy;
#[cfg(test)]
mod policy_tests;
mod pool;
mod port;
pub mod predict;
mod prior;
#[cfg(feature = "learn-prior")]
mod regression;
mod snapshot;
#[cfg(feature = "learn-prior")]
mod study;
#[cfg(test)]
mod tests;
mod trainer;
mod tuning;
mod window;

pub use auto::Auto;
pub use config::{Budget, Config, ConfigError};
pub use gains::Gains;
pub use host::{ResponseTimes, StrategyMetrics, Warming, WarmingMetrics};
pub use policy::{Decision, Forecast, Metrics, Policy};
pub use port::{Tended, Warm, Warmed};
pub use prior::Prior;
pub use snapshot::{RestoreError, Snapshot};
#[cfg(feature = "learn-prior")]
pub use study::{Use, Watched};
pub use tuning::Tuning;
