//! Settings of the scaler: thresholds, units and limits.

use serde::{Deserialize, Serialize};

use super::ScalingError;

/// Settings of a scaler.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ScalerSettings {
    /// The utilization above which a resource needs more capacity. The scaler plans capacity so that the mean
    /// utilization reaches this value.
    pub scale_up_threshold: f64,
    /// The utilization below which a resource is idle.
    pub scale_down_threshold: f64,
    /// The conservative strategy leaves the capacity unchanged if it suffices with at least this probability, from 0 to
    /// 1.
    pub confidence_threshold: f64,
    /// The length of history that forecasts need, in five-minute steps. With less history, the scaler is only reactive.
    pub min_data_points: u32,
    /// How long the newest record counts as current, in seconds.
    pub prediction_window: u32,
    /// The time after a capacity change in which the scaler does not scale down, in seconds. Scaling up is never
    /// delayed.
    pub cool_down: u32,
    /// The smallest increment of capacity, in the unit of the records.
    pub capacity_unit: f64,
    /// Whether to fit a regression. Without it, forecasts are cheaper and less accurate.
    pub regression: bool,
    /// The maximum number of tracked resources. Each uses up to 8 KiB, plus its fitted regression.
    pub resource_limit: usize,
}

impl Default for ScalerSettings {
    fn default() -> Self {
        Self {
            scale_up_threshold: 0.8,
            scale_down_threshold: 0.3,
            confidence_threshold: 0.7,
            min_data_points: 30,
            prediction_window: 3600,
            cool_down: 300,
            capacity_unit: 1.0,
            regression: true,
            resource_limit: 4096,
        }
    }
}

impl ScalerSettings {
    /// Validates the settings and their consistency.
    ///
    /// # Errors
    /// [`ScalingError::Settings`] with the first invalid setting.
    pub fn validate(&self) -> Result<(), ScalingError> {
        let is_fraction = |value: f64| value > 0.0 && value <= 1.0;
        let checks = [
            ("scale_up_threshold", is_fraction(self.scale_up_threshold)),
            ("scale_down_threshold", is_fraction(self.scale_down_threshold)),
            ("scale_down_threshold", self.scale_down_threshold < self.scale_up_threshold),
            ("confidence_threshold", (0.0..=1.0).contains(&self.confidence_threshold)),
            ("capacity_unit", self.capacity_unit > 1e-12 && self.capacity_unit < 1e12),
            ("resource_limit", self.resource_limit > 0),
        ];
        match checks.into_iter().find(|(_, valid)| !valid) {
            Some((setting, _)) => Err(ScalingError::Settings { setting }),
            None => Ok(()),
        }
    }
}
