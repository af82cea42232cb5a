//! What a scaler is told: thresholds, units and limits.

use serde::{Deserialize, Serialize};

use super::ScalingError;

/// Settings of a scaler.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ScalerSettings {
    /// Utilisation above which a resource is short. Capacity is planned so that the mean comes to this.
    pub scale_up_threshold: f64,
    /// Utilisation below which a resource is idle.
    pub scale_down_threshold: f64,
    /// How likely present capacity must suffice for the conservative strategy to leave it, from 0 to 1.
    pub confidence_threshold: f64,
    /// How far records must go back before forecasts are trusted, in steps of five minutes; until then the scaler only reacts.
    pub min_data_points: u32,
    /// For how long the newest record counts as current, in seconds.
    pub prediction_window: u32,
    /// How long after a change nothing is scaled down, in seconds. Scaling up never waits.
    pub cool_down: u32,
    /// The smallest amount of capacity that can be added, in the unit of the records.
    pub capacity_unit: f64,
    /// Whether a regression is fitted; without it forecasts are cheaper and worse.
    pub regression: bool,
    /// How many resources are followed at most; each costs up to 8 KiB and its fitted regression.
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
    /// Checks that the settings fit each other.
    ///
    /// # Errors
    /// [`ScalingError::Settings`] names the first that doesn't.
    pub fn validate(&self) -> Result<(), ScalingError> {
        let part = |value: f64| value > 0.0 && value <= 1.0;
        let checks = [
            ("scale_up_threshold", part(self.scale_up_threshold)),
            ("scale_down_threshold", part(self.scale_down_threshold)),
            ("scale_down_threshold", self.scale_down_threshold < self.scale_up_threshold),
            ("confidence_threshold", (0.0..=1.0).contains(&self.confidence_threshold)),
            ("capacity_unit", self.capacity_unit > 1e-12 && self.capacity_unit < 1e12),
            ("resource_limit", self.resource_limit > 0),
        ];
        match checks.into_iter().find(|(_, fits)| !fits) {
            Some((setting, _)) => Err(ScalingError::Settings { setting }),
            None => Ok(()),
        }
    }
}
