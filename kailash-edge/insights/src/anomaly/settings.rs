//! What a user may tell a detector.
use jiff::{Timestamp, tz::TimeZone};

use super::tuning::Tuning;

/// The settings of [`Detector::assess`](super::Detector::assess). They are not part of a detector's state, so many
/// detectors can share them.
#[derive(Debug, Clone)]
pub struct DetectorSettings {
    /// The zone of daily and weekly patterns, and of the times in explanations. Defaults to UTC.
    pub zone: TimeZone,
    /// The accepted number of false alarms a week; more make the detector more sensitive. Without a positive number,
    /// an ordinary stream has less than one in 10,000 readings.
    pub false_alarms_per_week: Option<f64>,
    pub(super) tuning: Tuning,
}

impl DetectorSettings {
    /// Creates settings.
    pub const fn new(zone: TimeZone, false_alarms_per_week: Option<f64>) -> Self {
        Self { zone, false_alarms_per_week, tuning: Tuning::CHOSEN }
    }

    /// Returns the seconds since 1970 on the local clock.
    pub(super) fn local_seconds(&self, at_micros: i64) -> f64 {
        let offset = Timestamp::from_microsecond(at_micros).map_or(0, |at| self.zone.to_offset(at).seconds());
        at_micros as f64 / 1e6 + f64::from(offset)
    }

    /// Returns the constants, for the example `detector-board` to replace.
    #[cfg(feature = "tune-detector")]
    #[doc(hidden)]
    pub fn tuning_mut(&mut self) -> &mut (impl serde::Serialize + serde::de::DeserializeOwned + use<>) {
        &mut self.tuning
    }
}

impl Default for DetectorSettings {
    fn default() -> Self {
        Self::new(TimeZone::UTC, None)
    }
}
