//! The regression features: lags, recent means and extremes, yesterday's values and the time of day.

use std::f64::consts::TAU;

use super::history::STEPS_PER_DAY;

/// The number of features.
pub(crate) const FEATURE_COUNT: usize = 18;
/// The number of earlier values that the features of a step need.
pub(crate) const LOOKBACK_STEPS: usize = STEPS_PER_DAY + 3;

/// Returns the features at `values[now]` for a forecast `ahead` steps into the future. `time_of_day` is that of the
/// target, from 0 to 1.
///
/// `now` must be at least [`LOOKBACK_STEPS`], and `ahead` between one step and a day.
pub(crate) fn features(values: &[f64], now: usize, ahead: usize, time_of_day: f64) -> [f64; FEATURE_COUNT] {
    let mean = |from: usize, to: usize| values[from..=to].iter().sum::<f64>() / (to - from + 1) as f64;
    let same_time = now + ahead - STEPS_PER_DAY;
    let last_hour = &values[now - 11..=now];
    let angle = time_of_day * TAU;
    [
        values[now],
        values[now - 1],
        values[now - 2],
        values[now - 11],
        (values[now] - values[now - 1]).abs(),
        mean(now - 5, now),
        mean(now - 11, now),
        mean(now - 71, now),
        mean(now - (STEPS_PER_DAY - 1), now),
        last_hour.iter().copied().fold(f64::INFINITY, f64::min),
        last_hour.iter().copied().fold(f64::NEG_INFINITY, f64::max),
        values[same_time],
        mean(same_time - 3, (same_time + 3).min(now)),
        values[now - STEPS_PER_DAY],
        angle.sin(),
        angle.cos(),
        (2.0 * angle).sin(),
        (2.0 * angle).cos(),
    ]
}

/// Returns the time of day, from 0 to 1, of a step that is counted from the Unix epoch.
pub(crate) fn day_fraction(step: i64) -> f64 {
    step.rem_euclid(STEPS_PER_DAY as i64) as f64 / STEPS_PER_DAY as f64
}
