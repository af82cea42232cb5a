//! The input of analyses: a bounded, sorted list of finite points.

use crate::monitor::series::{Aggregate, steps};

/// Maximum number of points in an analysis. Comparing all their pairs takes about a millisecond.
pub const MAX_POINTS: usize = 240;

/// A value at a time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Point {
    /// Microseconds since the epoch.
    pub at: i64,
    /// A finite number.
    pub value: f64,
}

/// Downsamples `rows`, which must be sorted by time, to the means of at most [`MAX_POINTS`] equal steps.
#[must_use]
pub fn points(rows: &[Aggregate]) -> Vec<Point> {
    let (Some(first), Some(last)) = (rows.first(), rows.last()) else { return Vec::new() };
    let step =
        if rows.len() <= MAX_POINTS { 1 } else { last.at.saturating_sub(first.at) / MAX_POINTS as i64 + 1 };
    let steps = steps(rows, first.at, step);
    // Each step is represented by its midpoint.
    steps.iter().map(|row| Point { at: row.at.saturating_add(step / 2), value: row.mean() }).collect()
}

/// Returns the largest magnitude in `points`, or 1 if all are 0. Values divided by it can be subtracted and squared
/// without overflow.
pub(super) fn scale(points: &[Point]) -> f64 {
    let largest = points.iter().map(|point| point.value.abs()).fold(0.0, f64::max);
    if largest > 0.0 && largest.is_finite() { largest } else { 1.0 }
}

/// Returns the seconds between two timestamps.
pub(super) fn seconds(from: i64, to: i64) -> f64 {
    to.saturating_sub(from) as f64 / 1e6
}

/// Returns the median of `values`, or 0 if there are none. Reorders the slice.
pub(super) fn median(values: &mut [f64]) -> f64 {
    if values.is_empty() {
        return 0.0;
    }
    let middle = values.len() / 2;
    let (below, upper, _) = values.select_nth_unstable_by(middle, f64::total_cmp);
    let upper = *upper;
    if below.len() == middle && values.len().is_multiple_of(2) {
        let lower = values[..middle].iter().copied().max_by(f64::total_cmp).unwrap_or(upper);
        return lower / 2.0 + upper / 2.0;
    }
    upper
}
