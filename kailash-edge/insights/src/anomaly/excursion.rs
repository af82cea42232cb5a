//! Finds excursions: peaks and dips that leave the recent level and return to it.
use serde::{Deserialize, Serialize};

use super::{
    baseline::Baseline,
    cadence::{HOUR, MINUTE, Moment},
    mean::MovingMean,
    tuning::Tuning,
};

/// An excursion ends below this share of its height.
const END_SHARE: f64 = 0.25;
/// It may fall below that for a few readings, and at most for this time.
const MAX_LULL: f64 = 10.0 * MINUTE;
const LULL_READINGS: f64 = 4.5;
/// A longer one is a new level, or a part of the daily profile.
const MAX_DURATION: f64 = 4.0 * HOUR;
/// The time over which the recent level is averaged.
const LEVEL_TIME: f64 = 20.0 * MINUTE;
const SPREAD_WINDOW: f64 = 100.0;

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Excursion {
    /// In seconds since 1970 on the local clock.
    pub(super) start: f64,
    pub(super) duration: f64,
    /// The largest distance from the level; negative for a dip.
    pub(super) height: f64,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct ExcursionTracker {
    /// The recent level, which an excursion does not move.
    pub(super) level: MovingMean,
    noise: MovingMean,
    pub(super) open: Option<Excursion>,
}

impl ExcursionTracker {
    /// Returns the distance from the level that noise can reach.
    pub(super) fn noise(&self) -> f64 {
        self.noise.value
    }

    /// Adds a reading. Returns the excursion that it ends.
    pub(super) fn observe(
        &mut self,
        moment: Moment,
        value: f64,
        baseline: &Baseline,
        tuning: &Tuning,
    ) -> Option<Excursion> {
        if self.level.count == 0 {
            self.level = baseline.level;
            self.noise =
                MovingMean { value: tuning.excursion_spreads * baseline.spread.value, ..baseline.spread };
        }
        let deviation = value - self.level.value;
        if let Some(open) = &mut self.open {
            let age = moment.local - open.start;
            if !(0.0..=MAX_DURATION).contains(&age) || moment.follows_gap() {
                // The noise may have grown, and is learned only between excursions.
                self.noise.value = self.noise.value.max(baseline.spread.value.min(open.height.abs()));
                self.level.value = value;
                self.open = None;
            } else if deviation / open.height < END_SHARE {
                if age - open.duration + moment.interval > MAX_LULL.min(LULL_READINGS * moment.interval) {
                    return self.open.take();
                }
            } else {
                open.duration = age + moment.interval;
                open.height = deviation.abs().max(open.height.abs()).copysign(open.height);
            }
            return None;
        }
        let noise = self.noise();
        self.noise.update(
            tuning.excursion_spreads * deviation.abs().min(noise + baseline.resolution()),
            SPREAD_WINDOW,
        );
        if deviation.abs() > noise {
            self.open = Some(Excursion { start: moment.local, duration: moment.interval, height: deviation });
        } else {
            self.level.update(value, moment.readings_in(LEVEL_TIME).clamp(2.0, SPREAD_WINDOW));
        }
        None
    }
}
