//! Scaling strategies, decisions and their evaluations.

use serde::{Deserialize, Serialize};

use super::{Forecast, Horizon, ScalerSettings};
use crate::resources::ResourceKey;

/// The method that determines the capacity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Strategy {
    /// Uses the current utilization and the two thresholds.
    Reactive,
    /// Uses the forecast.
    Predictive,
    /// Uses the demand at the same time yesterday.
    Scheduled,
    /// Uses the forecast, but is reactive until there is enough history.
    #[default]
    Hybrid,
    /// Like hybrid, with more headroom: targets a utilization halfway between the thresholds.
    Aggressive,
    /// Like hybrid, but does not change a capacity that is in use and likely to suffice.
    Conservative,
}

impl Strategy {
    /// Returns the mean utilization that the strategy targets.
    pub(crate) fn target_utilization(self, settings: &ScalerSettings) -> f64 {
        match self {
            Self::Reactive | Self::Aggressive => {
                f64::midpoint(settings.scale_up_threshold, settings.scale_down_threshold)
            }
            _ => settings.scale_up_threshold,
        }
    }
}

/// The recommended change of capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Add capacity.
    ScaleUp,
    /// Remove capacity.
    ScaleDown,
    /// Leave the capacity unchanged.
    Maintain,
}

/// A scaling decision for one resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Decision {
    /// The id to use for evaluating the decision.
    pub decision_id: u64,
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// The horizon that the decision applies to.
    pub horizon: Horizon,
    /// The recommended change.
    pub action: Action,
    /// The current capacity, in the unit of the records.
    pub current_capacity: f64,
    /// The capacity to provide, in the unit of the records.
    pub recommended_capacity: f64,
    /// The forecast probability that the recommended capacity suffices, from 0 to 1.
    pub confidence: f64,
    /// The demand forecast.
    pub forecast: Forecast,
    /// A one-sentence explanation with the forecast values.
    pub reasoning: String,
}

/// The outcome of a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// Demand exceeded the recommended capacity.
    TooLittle,
    /// The capacity was sufficient and not idle.
    Right,
    /// Utilization stayed below the lower threshold.
    TooMuch,
}

/// The evaluation of a past decision.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Evaluation {
    /// The id of the decision.
    pub decision_id: u64,
    /// The outcome.
    pub outcome: Outcome,
    /// The actual demand divided by the recommended capacity.
    pub utilization: f64,
    /// The actual demand minus the forecast median, in the unit of the records.
    pub forecast_error: f64,
}
