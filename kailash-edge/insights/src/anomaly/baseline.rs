//! The slow level of a stream, its spread and its resolution. A single reading moves them only a little.
use serde::{Deserialize, Serialize};

use super::{
    mean::MovingMean,
    median_filter::{MedianFilter, WINDOW_LEN},
    tuning::Tuning,
};

/// The first steps may be far smaller than the usual one. Their mean is doubled after this many, and less so later.
const UNCERTAIN_STEPS: f64 = 12.0;
/// After this many equal readings, those few steps were an incident in a constant stream.
const CONSTANT_READINGS: u16 = 1000;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Baseline {
    recent: MedianFilter,
    pub(super) level: MovingMean,
    /// The mean distance of the readings from the level.
    pub(super) spread: MovingMean,
    previous: f64,
    equal_readings: u16,
    /// The logarithm of the changes from one reading to the next, without those of zero.
    log_step: MovingMean,
    /// The share of readings that equal their predecessor.
    unchanged: MovingMean,
}

impl Baseline {
    /// Takes `value` as one of the first readings, any of which may be a glitch. Returns false once it has enough.
    pub(super) fn start_with(&mut self, value: f64) -> bool {
        if self.level.count as usize >= WINDOW_LEN {
            return false;
        }
        let median = self.recent.update(value);
        self.previous = median;
        self.level.update(median, 1.0);
        self.spread.update(self.recent.median_of(|value| (value - median).abs()), 1.0);
        true
    }

    /// Adds a reading, and returns it without glitches: clipped to the usual range, unless the last readings agree.
    pub(super) fn update(&mut self, value: f64, tuning: &Tuning) -> f64 {
        let window = tuning.baseline_window;
        let reach = tuning.clip_spreads * self.spread.value + self.resolution();
        let deviation = (value - self.level.value).max(-reach).min(reach);
        let clipped = self.level.value + deviation;
        self.level.update(clipped, window);
        self.spread.update(deviation.abs(), window);
        let step = (value - self.previous).abs();
        self.previous = value;
        self.unchanged.update(f64::from(step == 0.0), window);
        self.equal_readings = if step > 0.0 { 0 } else { self.equal_readings.saturating_add(1) };
        if step > 0.0 {
            self.log_step.update(step.ln(), window);
        } else if self.equal_readings >= CONSTANT_READINGS && f64::from(self.log_step.count) < UNCERTAIN_STEPS
        {
            self.forget_steps();
        }
        let median = self.recent.update(value);
        value.max(clipped.min(median - reach)).min(clipped.max(median + reach))
    }

    /// Returns whether the first readings were a placeholder such as 4294967295, beside which `f32` loses the real ones.
    pub(super) fn has_false_start(&self, origin: f64) -> bool {
        if self.level.count > CONSTANT_READINGS.into() {
            return false;
        }
        let median = self.recent.median_of(|value| value);
        let spread = self.recent.median_of(|value| (value - median).abs());
        spread > 0.0 && spread < f64::from(f32::EPSILON) * (origin.abs() - median.abs())
    }

    pub(super) fn forget_steps(&mut self) {
        self.log_step = MovingMean::default();
    }

    pub(super) fn has_changed(&self) -> bool {
        self.log_step.count > 0
    }

    /// Returns the size of a change that means nothing: the usual step of a quantised or mostly constant stream, and a
    /// rounding error otherwise.
    pub(super) fn resolution(&self) -> f64 {
        let step = if self.has_changed() {
            self.log_step.value.exp() * (1.0 + UNCERTAIN_STEPS / f64::from(self.log_step.count))
        } else {
            0.0
        };
        step * self.unchanged.value.powi(2)
            + 1e-6 * self.spread.value
            + 1e-12 * self.level.value.abs()
            + 1e-30
    }
}
