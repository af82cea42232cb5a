//! The adaptive threshold that the surprise of a reading must reach to raise an alarm.
//!
//! An incident is reported once, at its onset: an alarm raises the threshold, which then decays. Readings shortly after
//! an alarm belong to the same incident, unless they are far more surprising.
use serde::{Deserialize, Serialize};

/// Threshold without recent alarms, as a surprise: the negative natural logarithm of a probability.
const BASE_THRESHOLD: f64 = 7.5;
/// Amount that each alarm adds to the threshold.
const ALARM_INCREMENT: f64 = 15.0;
/// Number of readings over which an increment decays to 1/e.
const DECAY_READINGS: f64 = 40.0;

/// The alarm threshold, stored as the remainder of its increments.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct AlarmThreshold {
    raised: f64,
}

impl AlarmThreshold {
    /// Returns the ratio of `surprise` to the threshold. A ratio of 1 or more is an alarm and raises the threshold.
    pub(super) fn ratio(&mut self, surprise: f64) -> f64 {
        self.raised *= 1.0 - 1.0 / DECAY_READINGS;
        let ratio = surprise / (BASE_THRESHOLD + self.raised);
        if ratio >= 1.0 {
            self.raised += ALARM_INCREMENT;
        }
        ratio
    }

    /// Checks that deserialized state is usable.
    pub(super) fn is_valid(self) -> bool {
        self.raised.is_finite() && self.raised >= 0.0
    }
}
