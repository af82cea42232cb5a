//! Quantiles of a forecast, from several point forecasts and how wrong each was lately.
//!
//! Each point forecast gets, for each level, an offset that follows the quantile of its residuals: the offset goes up
//! by `rate * level` when the residual was above it and down by `rate * (1 - level)` when not (online quantile
//! tracking, as in conformal PID control: Angelopoulos, Candes and Tibshirani, 2023). That keeps its coverage whatever
//! the series does, and costs one number instead of a window of residuals. The quantiles are then averaged with
//! weights from their recent pinball losses.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::history::JOINED;

/// How many point forecasts are mixed.
pub(crate) const FORECASTS: usize = 7;
/// The levels of the quantiles, in ascending order.
pub const LEVELS: [f64; 7] = [0.1, 0.25, 0.5, 0.75, 0.9, 0.95, 0.99];

/// How fast offsets follow, as a part of the usual size of a residual.
const RATE: f64 = 0.06;
/// How much of the old loss stays at each step.
const KEEP: f64 = 0.99;
/// How strongly a worse loss lowers the weight.
const SHARPNESS: f64 = 20.0;

/// The mixture for one horizon.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Mixture {
    offsets: [[f32; LEVELS.len()]; FORECASTS],
    losses: [[f32; LEVELS.len()]; FORECASTS],
    /// The usual size of each forecast's residuals.
    sizes: [f32; FORECASTS],
    /// Outcomes learnt from.
    learnt: u32,
    pending: VecDeque<Pending>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Pending {
    /// The step that the forecasts are for, counted as the caller counts.
    target: u32,
    points: [f32; FORECASTS],
}

/// The pinball loss of forecasting `quantile` for `level` when `actual` came.
#[must_use]
pub fn pinball(actual: f64, quantile: f64, level: f64) -> f64 {
    let above = actual - quantile;
    if above >= 0.0 { level * above } else { (level - 1.0) * above }
}

impl Mixture {
    /// Whether forecasts are wanted for the step `target`: the newest that wait are for `every` steps before or earlier.
    pub(crate) fn is_due(&self, target: u32, every: u32) -> bool {
        self.pending.back().is_none_or(|newest| target.saturating_sub(newest.target) >= every)
    }

    /// Keeps point forecasts until the step `target` comes; at most `limit` at a time.
    pub(crate) fn expect(&mut self, target: u32, points: &[f64; FORECASTS], limit: usize) {
        if self.pending.len() >= limit {
            self.pending.pop_front();
        }
        if self.pending.capacity() < limit {
            self.pending.reserve_exact(limit - self.pending.len());
        }
        self.pending.push_back(Pending { target, points: points.map(|point| point as f32) });
    }

    /// Learns from the value of `step`: judges the newest forecasts for it or, where records are further apart than the horizon,
    /// for shortly before.
    pub(crate) fn learn(&mut self, step: u32, actual: f64) {
        let due = self.pending.iter().take_while(|pending| pending.target <= step).count();
        let newest = self.pending.drain(..due).next_back();
        if let Some(pending) = newest.filter(|pending| step - pending.target < JOINED) {
            self.follow(&pending.points, actual);
        }
    }

    /// Moves offsets, losses and with them the weights by one more outcome.
    pub(crate) fn follow(&mut self, points: &[f32; FORECASTS], actual: f64) {
        // The first outcomes count as in a plain mean: intervals are right after some steps, not after hundreds.
        let share = (1.0 / (1.0 + f64::from(self.learnt))).max(1.0 - KEEP);
        let pace = RATE.max(share);
        self.learnt = self.learnt.saturating_add(1);
        for (forecast, point) in points.iter().enumerate() {
            let point = f64::from(*point);
            let residual = actual - point;
            let size = &mut self.sizes[forecast];
            *size = ((1.0 - share) * f64::from(*size) + share * residual.abs()) as f32;
            let rate = pace * f64::from(*size);
            for (place, level) in LEVELS.into_iter().enumerate() {
                let offset = &mut self.offsets[forecast][place];
                let loss = &mut self.losses[forecast][place];
                let lost = pinball(residual, f64::from(*offset), level);
                *loss = ((1.0 - share) * f64::from(*loss) + share * lost) as f32;
                let missed = if residual > f64::from(*offset) { level } else { level - 1.0 };
                *offset = (f64::from(*offset) + rate * missed) as f32;
            }
        }
    }

    /// The quantiles at [`LEVELS`] that follow from point forecasts, none below zero.
    pub(crate) fn quantiles(&self, points: &[f64; FORECASTS]) -> [f64; LEVELS.len()] {
        let mut quantiles = [0.0; LEVELS.len()];
        for (place, quantile) in quantiles.iter_mut().enumerate() {
            let best = self.losses.iter().map(|losses| losses[place]).fold(f32::INFINITY, f32::min);
            let best = f64::from(best.max(f32::MIN_POSITIVE));
            let (mut sum, mut weights) = (0.0, 0.0);
            for (forecast, point) in points.iter().enumerate() {
                let worse = f64::from(self.losses[forecast][place]) / best - 1.0;
                let weight = (-SHARPNESS * worse.max(0.0)).exp();
                sum += weight * (point + f64::from(self.offsets[forecast][place]));
                weights += weight;
            }
            *quantile = (sum / weights).max(0.0);
        }
        quantiles.sort_by(f64::total_cmp);
        quantiles
    }

    /// The quantiles that follow from one of the point forecasts alone.
    pub(crate) fn quantiles_of(&self, forecast: usize, point: f64) -> [f64; LEVELS.len()] {
        let mut quantiles = self.offsets[forecast].map(|offset| (point + f64::from(offset)).max(0.0));
        quantiles.sort_by(f64::total_cmp);
        quantiles
    }

    /// Whether what was read back is within the limits.
    pub(crate) fn is_sound(&self, limit: usize) -> bool {
        let tables = self.offsets.iter().chain(&self.losses).flatten().chain(&self.sizes);
        let points = self.pending.iter().flat_map(|pending| &pending.points);
        self.pending.len() <= limit && tables.chain(points).all(|value| value.is_finite())
    }

    /// The heap it holds, in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.pending.capacity() * size_of::<Pending>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fixed sequence that looks uniform between 0 and 1 (Weyl).
    fn noise(step: u32) -> f64 {
        (f64::from(step) * 0.618_033_988_749_895).fract()
    }

    #[test]
    fn quantiles_cover_what_they_promise() {
        let mut mixture = Mixture::default();
        let mut below = [0; LEVELS.len()];
        for step in 0..6000 {
            let points = [5.0; FORECASTS];
            mixture.expect(step, &points, 1);
            let actual = 5.0 + 4.0 * noise(step);
            if step >= 1000 {
                let quantiles = mixture.quantiles(&points);
                (0..LEVELS.len()).for_each(|place| below[place] += u32::from(actual <= quantiles[place]));
            }
            mixture.learn(step, actual);
        }
        for (place, level) in LEVELS.into_iter().enumerate() {
            assert!((f64::from(below[place]) / 5000.0 - level).abs() < 0.03, "{level}: {below:?}");
        }
    }

    #[test]
    fn the_better_forecast_gets_the_weight() {
        let mut mixture = Mixture::default();
        let points = |step: u32| {
            let mut points = [10.0 * noise(step + 7); FORECASTS];
            points[3] = 10.0 * noise(step);
            points
        };
        for step in 0..2000 {
            mixture.expect(step, &points(step), 1);
            mixture.learn(step, 10.0 * noise(step));
        }
        assert!((mixture.quantiles(&points(2000))[2] - 10.0 * noise(2000)).abs() < 0.2);
    }
}
