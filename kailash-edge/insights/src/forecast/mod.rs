//! Forecasts of a time series up to a week ahead, with 80 % prediction intervals.
//!
//! A [`SeriesHistory`] keeps a bounded sample of the values, and each forecast is fitted to it from the start.
//! Simple candidates continue a recent level, or repeat similar days of the [`Calendar`]. A backtest weights them for
//! each lead time, and its errors give the interval.
//!
//! ```
//! use std::time::Duration;
//!
//! use kailash_insights::forecast::{Calendar, SeriesHistory};
//!
//! let mut history = SeriesHistory::default();
//! for hour in 0..240 {
//!     history.record(hour * 3_600_000_000, if hour % 24 == 2 { 90.0 } else { 10.0 });
//! }
//! let day = history.forecast(&Calendar::default(), Duration::from_hours(24), Duration::from_hours(1))?;
//! assert!(day[2].expected > 80.0 && day[3].expected < 20.0);
//! # Ok::<(), kailash_insights::forecast::ForecastError>(())
//! ```

mod backtest;
mod calendar;
mod candidates;
mod history;
mod prediction;
#[cfg(test)]
mod tests;
mod training;

pub use calendar::Calendar;
pub use history::SeriesHistory;
pub use prediction::{ForecastError, ForecastPoint, MAX_HORIZON, MAX_POINTS, MIN_VALUES, point_count};

const SECOND: i64 = 1_000_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
const WEEK: i64 = 7 * DAY;

/// Returns the interpolated quantile of ascending values, or 0 if there are none.
fn quantile(sorted: &[f64], level: f64) -> f64 {
    let Some(last) = sorted.len().checked_sub(1) else { return 0.0 };
    let position = level * last as f64;
    let below = position as usize;
    sorted[below] + (position - below as f64) * (sorted[last.min(below + 1)] - sorted[below])
}

/// Sorts `values`, and returns their median.
fn median(values: &mut [f64]) -> f64 {
    values.sort_unstable_by(f64::total_cmp);
    quantile(values, 0.5)
}
