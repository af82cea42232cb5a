//! Predictive scaling: forecasts the capacity that each resource needs, from five minutes to a day ahead.
//!
//! ```text
//! record ──> history (five-minute steps) ──> point forecasts ──> mixture: quantiles ──> budget: capacity ──> decision
//!                                             │ averages, yesterday, elastic net  ^                            │
//!                                             └───────── errors ──────────────────┘ <──────── evaluation ──────┘
//! ```

mod budget;
mod daily_profile;
mod decision;
mod error;
mod features;
mod forecaster;
mod history;
mod horizon;
mod mixture;
mod regression;
mod resource;
mod scaler;
mod settings;

#[cfg(test)]
mod tests;

pub use decision::{Action, Decision, Evaluation, Outcome, Strategy};
pub use error::ScalingError;
pub use forecaster::{Forecast, Forecaster};
pub use history::MAX_INTERPOLATION_SECONDS;
pub use horizon::Horizon;
pub use mixture::{LEVELS, pinball};
pub use scaler::{SavedScaler, Scaler};
pub use settings::ScalerSettings;
