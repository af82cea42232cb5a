//! What the regression sees of the past: lags, recent means and extremes, the same time a day earlier, and the hour.

use std::f64::consts::TAU;

use super::history::DAY;

/// How many features there are.
pub(crate) const FEATURES: usize = 18;
/// How many values before a step its features need.
pub(crate) const REACH: usize = DAY + 3;

/// The features at `values[now]` for a forecast `ahead` steps on; `hour` is the target's place in the day, from 0 to 1.
///
/// `now` must be at least [`REACH`], and `ahead` between one step and a day.
pub(crate) fn features(values: &[f64], now: usize, ahead: usize, hour: f64) -> [f64; FEATURES] {
    let mean = |from: usize, to: usize| values[from..=to].iter().sum::<f64>() / (to - from + 1) as f64;
    let same_time = now + ahead - DAY;
    let hourly = &values[now - 11..=now];
    let angle = hour * TAU;
    [
        values[now],
        values[now - 1],
        values[now - 2],
        values[now - 11],
        (values[now] - values[now - 1]).abs(),
        mean(now - 5, now),
        mean(now - 11, now),
        mean(now - 71, now),
        mean(now - (DAY - 1), now),
        hourly.iter().copied().fold(f64::INFINITY, f64::min),
        hourly.iter().copied().fold(f64::NEG_INFINITY, f64::max),
        values[same_time],
        mean(same_time - 3, (same_time + 3).min(now)),
        values[now - DAY],
        angle.sin(),
        angle.cos(),
        (2.0 * angle).sin(),
        (2.0 * angle).cos(),
    ]
}

/// The place in the day, from 0 to 1, of the step with this index since the Unix epoch.
pub(crate) fn hour_of(step: i64) -> f64 {
    step.rem_euclid(DAY as i64) as f64 / DAY as f64
}
