//! What lies between the horizons: there are forecasts for four times ahead, and days have a course.
//!
//! ```text
//! value   * . . . . . . . . . *     a line between two horizons
//!           .  .         .  .
//!                . . . .            the same times of the day before, as far as the last two days were alike
//! ```

use super::history::{DAY, History};

/// So many steps around a time are averaged.
const AROUND: usize = 2;

/// The course of the last day.
pub(super) struct Course<'h> {
    history: &'h History,
    /// The correlation of the last day with the one before; 0 if that is not known, or if they have nothing in common.
    likeness: f64,
}

impl<'h> Course<'h> {
    pub(super) fn of(history: &'h History) -> Self {
        let pairs: Vec<_> = (0..DAY).filter_map(|lag| history.lag(lag).zip(history.lag(lag + DAY))).collect();
        let likeness = if pairs.len() == DAY { correlation(&pairs) } else { 0.0 };
        Self { history, likeness }
    }

    /// What was usual `ahead` steps ahead, at the same time of the last day.
    fn usual(&self, ahead: usize) -> f64 {
        let lag = DAY - ahead.min(DAY);
        let around = (lag.saturating_sub(AROUND)..=lag + AROUND).filter_map(|lag| self.history.lag(lag));
        let (sum, count) = around.fold((0.0, 0.0), |(sum, count), value| (sum + value, count + 1.0));
        if count > 0.0 { sum / count } else { 0.0 }
    }

    /// How far a day lies above the line between the steps `low` and `high` ahead, `ahead` steps ahead.
    pub(super) fn above(&self, ahead: usize, [low, high]: [usize; 2]) -> f64 {
        let part = (ahead - low) as f64 / (high - low) as f64;
        let line = (1.0 - part) * self.usual(low) + part * self.usual(high);
        self.likeness * (self.usual(ahead) - line)
    }
}

/// The correlation of `pairs` (Pearson), 0 if it is not positive or if one side never changes.
fn correlation(pairs: &[(f64, f64)]) -> f64 {
    let count = pairs.len() as f64;
    let mean = |side: fn(&(f64, f64)) -> f64| pairs.iter().map(side).sum::<f64>() / count;
    let (left, right) = (mean(|pair| pair.0), mean(|pair| pair.1));
    let sums = pairs.iter().fold([0.0; 3], |[both, ours, theirs], (one, other)| {
        let (one, other) = (one - left, other - right);
        [both + one * other, ours + one * one, theirs + other * other]
    });
    let likeness = sums[0] / (sums[1] * sums[2]).sqrt();
    if likeness.is_finite() { likeness.clamp(0.0, 1.0) } else { 0.0 }
}
