//! The usual time between the readings of a stream, and the place of each reading in time.
use serde::{Deserialize, Serialize};

use super::mean::MovingMean;

pub(super) const MINUTE: f64 = 60.0;
pub(super) const HOUR: f64 = 60.0 * MINUTE;
pub(super) const DAY: f64 = 24.0 * HOUR;
pub(super) const WEEK: f64 = 7.0 * DAY;
/// A pause of more than this many intervals is a gap.
const GAP_INTERVALS: f64 = 3.5;
const INTERVAL_WINDOW: f64 = 32.0;

/// The time of a reading. Durations are in seconds.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    pub(super) at_micros: i64,
    /// Seconds since 1970 on the local clock.
    pub(super) local: f64,
    /// The time since the previous reading; negative if the clock went back.
    pub(super) elapsed: f64,
    /// The usual time between readings; positive.
    pub(super) interval: f64,
}

impl Moment {
    pub(super) fn follows_gap(self) -> bool {
        self.elapsed.abs() > GAP_INTERVALS * self.interval
    }

    /// Returns the number of readings in `seconds`.
    pub(super) fn readings_in(self, seconds: f64) -> f64 {
        seconds / self.interval
    }

    /// Returns the time that lies `seconds` earlier, in microseconds since 1970.
    pub(super) fn micros_before(self, seconds: f64) -> i64 {
        self.at_micros.saturating_sub((seconds * 1e6).round() as i64)
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Cadence {
    previous_micros: Option<i64>,
    interval: MovingMean,
}

impl Cadence {
    pub(super) fn observe(&mut self, at_micros: i64, local: f64) -> Moment {
        let previous = self.previous_micros.replace(at_micros).unwrap_or(at_micros);
        let elapsed = at_micros.saturating_sub(previous) as f64 / 1e6;
        let interval = [self.interval.value, elapsed].into_iter().find(|time| *time > 0.0).unwrap_or(1.0);
        if elapsed > 0.0 {
            self.interval.update(elapsed.min(GAP_INTERVALS * interval), INTERVAL_WINDOW);
        }
        Moment { at_micros, local, elapsed, interval }
    }
}
