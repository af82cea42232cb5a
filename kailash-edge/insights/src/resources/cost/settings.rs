//! Settings of the cost optimizer: strategy, risk tolerance and limits.

use serde::{Deserialize, Serialize};

use super::{CostError, prices::is_currency};

/// The goal of a cost optimization.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CostStrategy {
    /// The cheapest machine that fits the peaks, without headroom.
    MinimizeCost,
    /// The cheapest machine with 25 % headroom.
    #[default]
    BalanceCostPerformance,
    /// A different pricing model, but never a smaller machine.
    MaximizePerformance,
    /// Like the balanced strategy, but without variable (spot) prices.
    PredictableCost,
    /// A machine twice the size of the peaks, and no spot machines.
    RiskAverse,
}

impl CostStrategy {
    pub(crate) fn headroom(self) -> f64 {
        match self {
            Self::MinimizeCost => 1.0,
            Self::RiskAverse => 2.0,
            _ => 1.25,
        }
    }

    pub(crate) fn forbids_downsizing(self) -> bool {
        self == Self::MaximizePerformance
    }

    pub(crate) fn allows_spot(self) -> bool {
        !matches!(self, Self::PredictableCost | Self::RiskAverse)
    }
}

/// The acceptable probability of an interruption.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RiskTolerance {
    /// At most 5 % per month.
    Low,
    /// At most 15 % per month.
    #[default]
    Medium,
    /// Any probability, including an unknown one.
    High,
}

impl RiskTolerance {
    pub(crate) fn max_interruption_risk(self) -> f64 {
        match self {
            Self::Low => 0.05,
            Self::Medium => 0.15,
            Self::High => 1.0,
        }
    }
}

/// Settings of a cost optimizer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct OptimizerSettings {
    /// The number of days of costs that are stored per resource.
    pub cost_history_days: u32,
    /// The smallest saving to report, as a fraction of the current cost.
    pub savings_threshold: f64,
    /// The acceptable probability of an interruption.
    pub risk_tolerance: RiskTolerance,
    /// The currency of all records, such as `USD`. Amounts in different currencies cannot be summed.
    pub currency: String,
    /// The maximum number of tracked resources. Each uses up to 48 bytes per day.
    pub resource_limit: usize,
}

impl Default for OptimizerSettings {
    fn default() -> Self {
        Self {
            cost_history_days: 30,
            savings_threshold: 0.1,
            risk_tolerance: RiskTolerance::Medium,
            currency: "USD".to_owned(),
            resource_limit: 16_384,
        }
    }
}

impl OptimizerSettings {
    /// Validates the settings.
    ///
    /// # Errors
    /// [`CostError::Settings`] with the first invalid setting.
    pub fn validate(&self) -> Result<(), CostError> {
        let checks = [
            ("cost_history_days", (1..=3660).contains(&self.cost_history_days)),
            ("savings_threshold", self.savings_threshold > 0.0 && self.savings_threshold < 1.0),
            ("currency", is_currency(&self.currency)),
            ("resource_limit", self.resource_limit > 0),
        ];
        match checks.into_iter().find(|(_, valid)| !valid) {
            Some((setting, _)) => Err(CostError::Settings { setting }),
            None => Ok(()),
        }
    }
}
