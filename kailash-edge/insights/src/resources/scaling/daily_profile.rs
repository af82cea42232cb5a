//! The daily demand profile, which shapes the forecast between the four horizons.
//!
//! ```text
//! value   * . . . . . . . . . *     linear interpolation between two horizons
//!           .  .         .  .
//!                . . . .            yesterday's profile, weighted by the similarity of the last two days
//! ```

use super::history::{DemandHistory, STEPS_PER_DAY};

/// The number of steps on each side of a time that are averaged.
const SMOOTHING_RADIUS: usize = 2;

/// The demand profile of the last day.
pub(super) struct DailyProfile<'h> {
    history: &'h DemandHistory,
    /// The correlation of the last day with the day before; 0 if it is unknown or not positive.
    similarity: f64,
}

impl<'h> DailyProfile<'h> {
    pub(super) fn from_history(history: &'h DemandHistory) -> Self {
        let pairs: Vec<_> = (0..STEPS_PER_DAY)
            .filter_map(|lag| history.lag(lag).zip(history.lag(lag + STEPS_PER_DAY)))
            .collect();
        let similarity = if pairs.len() == STEPS_PER_DAY { correlation(&pairs) } else { 0.0 };
        Self { history, similarity }
    }

    /// Returns yesterday's smoothed demand for the time `ahead` steps from now.
    fn yesterday_mean(&self, ahead: usize) -> f64 {
        let lag = STEPS_PER_DAY - ahead.min(STEPS_PER_DAY);
        let neighbors = (lag.saturating_sub(SMOOTHING_RADIUS)..=lag + SMOOTHING_RADIUS)
            .filter_map(|lag| self.history.lag(lag));
        let (sum, count) = neighbors.fold((0.0, 0.0), |(sum, count), value| (sum + value, count + 1.0));
        if count > 0.0 { sum / count } else { 0.0 }
    }

    /// Returns how far the profile at `ahead` steps is above the straight line between the steps `low` and `high`.
    pub(super) fn deviation(&self, ahead: usize, [low, high]: [usize; 2]) -> f64 {
        let fraction = (ahead - low) as f64 / (high - low) as f64;
        let line = (1.0 - fraction) * self.yesterday_mean(low) + fraction * self.yesterday_mean(high);
        self.similarity * (self.yesterday_mean(ahead) - line)
    }
}

/// Returns the Pearson correlation of `pairs`, or 0 if it is not positive or one side is constant.
fn correlation(pairs: &[(f64, f64)]) -> f64 {
    let count = pairs.len() as f64;
    let mean = |side: fn(&(f64, f64)) -> f64| pairs.iter().map(side).sum::<f64>() / count;
    let left = mean(|pair| pair.0);
    let right = mean(|pair| pair.1);
    let sums = pairs.iter().fold([0.0; 3], |[covariance, left_variance, right_variance], (x, y)| {
        let x = x - left;
        let y = y - right;
        [covariance + x * y, left_variance + x * x, right_variance + y * y]
    });
    let similarity = sums[0] / (sums[1] * sums[2]).sqrt();
    if similarity.is_finite() { similarity.clamp(0.0, 1.0) } else { 0.0 }
}
