//! Predictive warming: decides when to preload a workflow or other key, and how long it stays loaded.
//!
//! [`Policy`] makes a keep-alive decision after each use. [`predict`] predicts upcoming uses. [`Warming`] applies both
//! on a host.

mod auto_warm;
mod bins;
mod budget_ledger;
mod clock;
mod config;
mod default_prior;
mod evidence;
mod gains;
mod handle;
mod key_history;
mod learner;
mod math;
mod model;
mod policy;
#[cfg(test)]
mod policy_tests;
mod pool;
pub mod predict;
mod prior;
#[cfg(feature = "learn-prior")]
mod prior_training;
#[cfg(feature = "learn-prior")]
mod prior_trial;
mod refit;
#[cfg(feature = "learn-prior")]
mod regression;
mod serde_array;
mod snapshot;
mod target;
#[cfg(test)]
mod tests;
mod trainer;
mod tuning;
mod usage_history;
mod window;

pub use auto_warm::AutoWarmSettings;
pub use config::{Budget, Config, ConfigError};
pub use gains::Gains;
pub use handle::{ResponseTimes, StrategyMetrics, Warming, WarmingMetrics};
pub use policy::{Decision, Metrics, Policy, UseForecast};
pub use prior::Prior;
#[cfg(feature = "learn-prior")]
pub use prior_training::{UsageTrace, Use};
#[cfg(feature = "learn-prior")]
pub use prior_trial::{PriorTrial, TrialOutcome};
pub use refit::{ModelReport, PriorOrigin, RefitComparison};
pub use snapshot::{RestoreError, Snapshot};
pub use target::{Warm, WarmOutcome, WarmReport};
pub use tuning::Tuning;
