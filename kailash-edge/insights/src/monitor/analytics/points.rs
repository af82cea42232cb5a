//! The points that analyses look at: few, finite and in order.

use crate::monitor::series::{Aggregate, steps};

/// The most points that an analysis looks at; comparing all pairs of these takes about a millisecond.
pub const MOST_POINTS: usize = 240;

/// A value at a time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Point {
    /// Microseconds since the epoch.
    pub at: i64,
    /// A finite number.
    pub value: f64,
}

/// The means of `rows`, which are in order, in at most [`MOST_POINTS`] steps of equal length.
#[must_use]
pub fn points(rows: &[Aggregate]) -> Vec<Point> {
    let (Some(first), Some(last)) = (rows.first(), rows.last()) else { return Vec::new() };
    let step =
        if rows.len() <= MOST_POINTS { 1 } else { last.at.saturating_sub(first.at) / MOST_POINTS as i64 + 1 };
    let steps = steps(rows, first.at, step);
    // A step stands for its middle.
    steps.iter().map(|row| Point { at: row.at.saturating_add(step / 2), value: row.mean() }).collect()
}

/// The largest size among `points`; 1 if all are 0. Values divided by it can be subtracted and squared without overflow.
pub(super) fn scale(points: &[Point]) -> f64 {
    let largest = points.iter().map(|point| point.value.abs()).fold(0.0, f64::max);
    if largest > 0.0 && largest.is_finite() { largest } else { 1.0 }
}

/// Seconds between two stamps.
pub(super) fn seconds(from: i64, to: i64) -> f64 {
    to.saturating_sub(from) as f64 / 1e6
}

/// The middle of `values`, which it reorders; 0 for none.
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
