//! What the cost optimizer is told: strategy, tolerance, limits.

use serde::{Deserialize, Serialize};

use super::{CostError, prices::is_currency};

/// What matters when costs are cut.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CostStrategy {
    /// The cheapest machine that just fits.
    MinimizeCost,
    /// The cheapest machine with a quarter to spare.
    #[default]
    BalanceCostPerformance,
    /// Other terms, but no smaller machine.
    MaximizePerformance,
    /// As balanced, without prices that change.
    PredictableCost,
    /// Twice the size of the peaks, and nothing that can be taken away.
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

    pub(crate) fn keeps_size(self) -> bool {
        self == Self::MaximizePerformance
    }

    pub(crate) fn takes_spot(self) -> bool {
        !matches!(self, Self::PredictableCost | Self::RiskAverse)
    }
}

/// How likely an interruption may be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RiskTolerance {
    /// At most one machine in twenty a month.
    Low,
    /// At most three in twenty.
    #[default]
    Medium,
    /// Any, also an unknown one.
    High,
}

impl RiskTolerance {
    pub(crate) fn interruption(self) -> f64 {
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
    /// How many days of costs are kept for each resource.
    pub cost_history_days: u32,
    /// The smallest saving worth reporting, as a part of what is paid.
    pub savings_threshold: f64,
    /// How likely an interruption may be.
    pub risk_tolerance: RiskTolerance,
    /// The currency of all records, such as `USD`; sums over several would mean nothing.
    pub currency: String,
    /// How many resources have accounts at most; each takes up to 48 bytes a day.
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
    /// Checks that the settings fit.
    ///
    /// # Errors
    /// [`CostError::Settings`] names the first that doesn't.
    pub fn validate(&self) -> Result<(), CostError> {
        let checks = [
            ("cost_history_days", (1..=3660).contains(&self.cost_history_days)),
            ("savings_threshold", self.savings_threshold > 0.0 && self.savings_threshold < 1.0),
            ("currency", is_currency(&self.currency)),
            ("resource_limit", self.resource_limit > 0),
        ];
        match checks.into_iter().find(|(_, fits)| !fits) {
            Some((setting, _)) => Err(CostError::Settings { setting }),
            None => Ok(()),
        }
    }
}
