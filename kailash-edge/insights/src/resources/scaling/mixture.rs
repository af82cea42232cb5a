//! Combines several point forecasts into quantiles, based on their recent errors.
//!
//! Each point forecast has one offset per level, which tracks the quantile of its residuals. The offset rises by
//! `rate * level` when the residual exceeds it, and otherwise falls by `rate * (1 - level)`. This is online quantile
//! tracking, as in conformal PID control (Angelopoulos, Candes and Tibshirani, 2023). It maintains coverage for any
//! series and needs one number instead of a window of residuals. The quantiles are then averaged, with weights from
//! their recent pinball losses.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::history::MAX_INTERPOLATION_STEPS;

/// The number of point forecasts in the mixture.
pub(crate) const POINT_FORECASTS: usize = 7;
/// The levels of the quantiles, in ascending order.
pub const LEVELS: [f64; 7] = [0.1, 0.25, 0.5, 0.75, 0.9, 0.95, 0.99];

/// The step size of the offsets, as a fraction of the mean absolute residual.
const LEARNING_RATE: f64 = 0.06;
/// The fraction of the previous loss that remains after each step.
const LOSS_DECAY: f64 = 0.99;
/// How strongly a higher loss lowers the weight.
const SHARPNESS: f64 = 20.0;

/// The mixture for one horizon.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct QuantileMixture {
    offsets: [[f32; LEVELS.len()]; POINT_FORECASTS],
    losses: [[f32; LEVELS.len()]; POINT_FORECASTS],
    /// The mean absolute residual of each forecast.
    sizes: [f32; POINT_FORECASTS],
    /// The number of outcomes observed.
    #[serde(rename = "learnt")]
    outcomes: u32,
    pending: VecDeque<PendingForecast>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct PendingForecast {
    /// The step that the forecasts predict, in the caller's numbering.
    target: u32,
    points: [f32; POINT_FORECASTS],
}

/// Returns the pinball loss of the forecast `quantile` at `level` for the observed value `actual`.
#[must_use]
pub fn pinball(actual: f64, quantile: f64, level: f64) -> f64 {
    let above = actual - quantile;
    if above >= 0.0 { level * above } else { (level - 1.0) * above }
}

impl QuantileMixture {
    /// Returns whether to queue forecasts for the step `target`. That is the case if the newest pending ones are at
    /// least `interval` steps earlier.
    pub(crate) fn is_due(&self, target: u32, interval: u32) -> bool {
        self.pending.back().is_none_or(|newest| target.saturating_sub(newest.target) >= interval)
    }

    /// Queues point forecasts for scoring at the step `target`. The queue holds at most `limit` entries.
    pub(crate) fn enqueue(&mut self, target: u32, points: &[f64; POINT_FORECASTS], limit: usize) {
        if self.pending.len() >= limit {
            self.pending.pop_front();
        }
        if self.pending.capacity() < limit {
            self.pending.reserve_exact(limit - self.pending.len());
        }
        self.pending.push_back(PendingForecast { target, points: points.map(|point| point as f32) });
    }

    /// Scores the newest forecasts for `step` against its actual value. If records are further apart than the horizon,
    /// uses the forecasts for a slightly earlier step.
    pub(crate) fn score(&mut self, step: u32, actual: f64) {
        let due = self.pending.iter().take_while(|pending| pending.target <= step).count();
        let newest = self.pending.drain(..due).next_back();
        if let Some(pending) = newest.filter(|pending| step - pending.target < MAX_INTERPOLATION_STEPS) {
            self.update(&pending.points, actual);
        }
    }

    /// Updates the offsets and losses, and thereby the weights, with one outcome.
    pub(crate) fn update(&mut self, points: &[f32; POINT_FORECASTS], actual: f64) {
        // The first outcomes are weighted as in a plain mean, so the intervals converge within a few steps instead of
        // hundreds.
        let share = (1.0 / (1.0 + f64::from(self.outcomes))).max(1.0 - LOSS_DECAY);
        let learning_rate = LEARNING_RATE.max(share);
        self.outcomes = self.outcomes.saturating_add(1);
        for (forecast, point) in points.iter().enumerate() {
            let point = f64::from(*point);
            let residual = actual - point;
            let size = &mut self.sizes[forecast];
            *size = ((1.0 - share) * f64::from(*size) + share * residual.abs()) as f32;
            let rate = learning_rate * f64::from(*size);
            for (index, level) in LEVELS.into_iter().enumerate() {
                let offset = &mut self.offsets[forecast][index];
                let loss = &mut self.losses[forecast][index];
                let step_loss = pinball(residual, f64::from(*offset), level);
                *loss = ((1.0 - share) * f64::from(*loss) + share * step_loss) as f32;
                let direction = if residual > f64::from(*offset) { level } else { level - 1.0 };
                *offset = (f64::from(*offset) + rate * direction) as f32;
            }
        }
    }

    /// Returns the non-negative quantiles at [`LEVELS`] for these point forecasts.
    pub(crate) fn quantiles(&self, points: &[f64; POINT_FORECASTS]) -> [f64; LEVELS.len()] {
        let mut quantiles = [0.0; LEVELS.len()];
        for (index, quantile) in quantiles.iter_mut().enumerate() {
            let best = self.losses.iter().map(|losses| losses[index]).fold(f32::INFINITY, f32::min);
            let best = f64::from(best.max(f32::MIN_POSITIVE));
            let mut sum = 0.0;
            let mut weights = 0.0;
            for (forecast, point) in points.iter().enumerate() {
                let excess_loss = f64::from(self.losses[forecast][index]) / best - 1.0;
                let weight = (-SHARPNESS * excess_loss.max(0.0)).exp();
                sum += weight * (point + f64::from(self.offsets[forecast][index]));
                weights += weight;
            }
            *quantile = (sum / weights).max(0.0);
        }
        quantiles.sort_by(f64::total_cmp);
        quantiles
    }

    /// Returns the quantiles of a single point forecast.
    pub(crate) fn quantiles_of(&self, forecast: usize, point: f64) -> [f64; LEVELS.len()] {
        let mut quantiles = self.offsets[forecast].map(|offset| (point + f64::from(offset)).max(0.0));
        quantiles.sort_by(f64::total_cmp);
        quantiles
    }

    /// Returns whether a deserialized mixture is within the limits.
    pub(crate) fn is_valid(&self, limit: usize) -> bool {
        let tables = self.offsets.iter().chain(&self.losses).flatten().chain(&self.sizes);
        let points = self.pending.iter().flat_map(|pending| &pending.points);
        self.pending.len() <= limit && tables.chain(points).all(|value| value.is_finite())
    }

    /// Returns the heap usage, in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.pending.capacity() * size_of::<PendingForecast>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A deterministic Weyl sequence, uniform between 0 and 1.
    fn noise(step: u32) -> f64 {
        (f64::from(step) * 0.618_033_988_749_895).fract()
    }

    #[test]
    fn quantiles_reach_their_nominal_coverage() {
        let mut mixture = QuantileMixture::default();
        let mut below = [0; LEVELS.len()];
        for step in 0..6000 {
            let points = [5.0; POINT_FORECASTS];
            mixture.enqueue(step, &points, 1);
            let actual = 5.0 + 4.0 * noise(step);
            if step >= 1000 {
                let quantiles = mixture.quantiles(&points);
                (0..LEVELS.len()).for_each(|index| below[index] += u32::from(actual <= quantiles[index]));
            }
            mixture.score(step, actual);
        }
        for (index, level) in LEVELS.into_iter().enumerate() {
            assert!((f64::from(below[index]) / 5000.0 - level).abs() < 0.03, "{level}: {below:?}");
        }
    }

    #[test]
    fn best_forecast_dominates_the_mixture() {
        let mut mixture = QuantileMixture::default();
        let points = |step: u32| {
            let mut points = [10.0 * noise(step + 7); POINT_FORECASTS];
            points[3] = 10.0 * noise(step);
            points
        };
        for step in 0..2000 {
            mixture.enqueue(step, &points(step), 1);
            mixture.score(step, 10.0 * noise(step));
        }
        assert!((mixture.quantiles(&points(2000))[2] - 10.0 * noise(2000)).abs() < 0.2);
    }
}
