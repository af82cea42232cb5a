//! What a scaler decides, and how it turned out.

use serde::{Deserialize, Serialize};

use super::{Forecast, Horizon, ScalerSettings};
use crate::allocate::ResourceKey;

/// How capacity is found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Strategy {
    /// From present utilisation and the two thresholds.
    Reactive,
    /// From the forecast.
    Predictive,
    /// From the same time yesterday.
    Scheduled,
    /// From the forecast, and by reaction while too little is known.
    #[default]
    Hybrid,
    /// As hybrid, with more in reserve: utilisation half-way between the thresholds.
    Aggressive,
    /// As hybrid, but leaves capacity alone while it is in use and likely to suffice.
    Conservative,
}

impl Strategy {
    /// The mean utilisation aimed at.
    pub(crate) fn target(self, settings: &ScalerSettings) -> f64 {
        match self {
            Self::Reactive | Self::Aggressive => {
                f64::midpoint(settings.scale_up_threshold, settings.scale_down_threshold)
            }
            _ => settings.scale_up_threshold,
        }
    }
}

/// What to do with the capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Provide more.
    ScaleUp,
    /// Provide less.
    ScaleDown,
    /// Leave it.
    Maintain,
}

/// A decision about one resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Decision {
    /// Names the decision when it is evaluated.
    pub decision_id: u64,
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// For when it is meant.
    pub horizon: Horizon,
    /// What to do.
    pub action: Action,
    /// Capacity now, in the unit of the records.
    pub current_capacity: f64,
    /// Capacity to provide, in the unit of the records.
    pub recommended_capacity: f64,
    /// The chance that it suffices, from 0 to 1, by the forecast.
    pub confidence: f64,
    /// What is expected.
    pub forecast: Forecast,
    /// The figures behind it, in a sentence.
    pub reasoning: String,
}

/// How a decision turned out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// Demand was above the recommended capacity.
    TooLittle,
    /// Capacity sufficed, and was used.
    Right,
    /// Utilisation stayed below the lower threshold.
    TooMuch,
}

/// The evaluation of a past decision.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Evaluation {
    /// Which decision.
    pub decision_id: u64,
    /// How it turned out.
    pub outcome: Outcome,
    /// Demand against the recommended capacity.
    pub utilization: f64,
    /// Demand less the median that was expected, in the unit of the records.
    pub forecast_error: f64,
}
