//! Change point detection: finds shifts in the level of a metric.
//!
//! Pettitt's test (1979) uses ranks, so outliers and the distribution do not matter. After each change point, the
//! search continues on both sides. A slope also shifts the ranks, so a step counts only if it fits the values better
//! than a line.

use kailash_core::exec::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    Point,
    points::{MAX_POINTS, median, scale},
    significance::{mean_deviation, variance_inflation},
    trend::trend,
};

/// Minimum number of points on each side of a change.
const MIN_SEGMENT_POINTS: usize = 8;

/// A change is significant only if its p-value is below this level.
const SIGNIFICANCE_LEVEL: f64 = 0.005;

/// A step from one level to another.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(title = "Step")]
pub struct Change {
    /// The first timestamp of the new level, in microseconds since the epoch.
    #[schemars(with = "Timestamp", description = "When the new level started.")]
    pub at: i64,
    /// The level before (the median).
    pub before: f64,
    /// The level after.
    pub after: f64,
    /// The p-value: the probability of such a step arising by chance.
    pub chance: f64,
}

impl std::fmt::Display for Change {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let verb = if self.after > self.before { "rose" } else { "fell" };
        write!(f, "{verb} from {:.3} to {:.3}", self.before, self.after)
    }
}

/// Returns the level changes in `points`, which must be sorted by time. Uses only the last [`MAX_POINTS`] points.
#[must_use]
pub fn changes(points: &[Point]) -> Vec<Change> {
    let points = &points[points.len().saturating_sub(MAX_POINTS)..];
    let scale = scale(points);
    let scaled: Vec<_> = points.iter().map(|point| Point { value: point.value / scale, ..*point }).collect();
    let mut cuts = Vec::new();
    let mut parts = vec![(0, scaled.len())];
    while let Some((from, to)) = parts.pop() {
        if let Some((cut, p_value)) = find_split(&scaled[from..to]) {
            cuts.push((from + cut, p_value));
            parts.extend([(from, from + cut), (from + cut, to)]);
        }
    }
    cuts.sort_by_key(|(cut, _)| *cut);
    let level = |from: usize, to: usize| {
        median(&mut points[from..to].iter().map(|point| point.value).collect::<Vec<_>>())
    };
    let boundary = |number: usize| cuts.get(number).map_or(points.len(), |(cut, _)| *cut);
    let before = |number: usize| number.checked_sub(1).map_or(0, &boundary);
    let change = |(number, (cut, p_value)): (usize, &(usize, f64))| Change {
        at: points[*cut].at,
        before: level(before(number), *cut),
        after: level(*cut, boundary(number + 1)),
        chance: *p_value,
    };
    cuts.iter().enumerate().map(change).collect()
}

/// Returns the index that splits `points` into two levels and its p-value, if the split is significant.
fn find_split(points: &[Point]) -> Option<(usize, f64)> {
    let count = points.len();
    if count < 2 * MIN_SEGMENT_POINTS {
        return None;
    }
    let values: Vec<f64> = points.iter().map(|point| point.value).collect();
    // Ranks are doubled, so that tied values can share their mean rank.
    let mut sorted = values.clone();
    sorted.sort_by(f64::total_cmp);
    let rank = |value: f64| {
        (sorted.partition_point(|other| *other < value) + sorted.partition_point(|other| *other <= value))
            as f64
    };
    let middle = count as f64;
    let mut sum = 0.0;
    let sums = values.iter().map(|value| {
        sum += rank(*value) - middle;
        f64::abs(sum)
    });
    // The first `cut` values are one side.
    let sides =
        (1..).zip(sums).filter(|(cut, _)| (MIN_SEGMENT_POINTS..=count - MIN_SEGMENT_POINTS).contains(cut));
    let (cut, largest) = sides.max_by(|a, b| a.1.total_cmp(&b.1))?;
    let (before, after) = values.split_at(cut);
    let deviations = |side: &[f64]| {
        let level = median(&mut side.to_vec());
        side.iter().map(|value| value - level).collect::<Vec<_>>()
    };
    let residuals = [deviations(before), deviations(after)].concat();
    let count = count as f64;
    let p_value = 2.0
        * (-6.0 * largest * largest / (count.powi(3) + count.powi(2)) / variance_inflation(&residuals)).exp();
    if p_value >= SIGNIFICANCE_LEVEL {
        return None;
    }
    let step_error =
        (mean_deviation(before) * before.len() as f64 + mean_deviation(after) * after.len() as f64) / count;
    let line_error = trend(points).map_or(f64::MAX, |trend| {
        let end = points.last().map_or(0, |last| last.at);
        let fit = |point: &Point| trend.level - trend.slope * super::points::seconds(point.at, end);
        points.iter().map(|point| (point.value - fit(point)).abs()).sum::<f64>() / count
    });
    (step_error < line_error).then_some((cut, p_value))
}

#[cfg(test)]
mod tests {
    use super::{
        super::trend::tests::{each_minute, noise},
        *,
    };

    #[test]
    fn steps_are_found_at_their_positions() {
        let mut noise = noise(3);
        let level = |at: f64| {
            if at < 40.0 {
                1.0
            } else if at < 90.0 {
                3.0
            } else {
                2.0
            }
        };
        let found = changes(&each_minute(140, |at| level(at) + noise()));
        let minutes: Vec<_> = found.iter().map(|change| change.at / 60_000_000).collect();
        assert_eq!(minutes, [40, 90], "{found:?}");
        assert!((found[0].before - 1.0).abs() < 0.2 && (found[0].after - 3.0).abs() < 0.2);
        assert!(found[0].to_string().starts_with("rose from "));
    }

    #[test]
    fn neither_noise_nor_a_slope_is_a_change() {
        let found = (0..100).filter(|seed| {
            let mut noise = noise(seed + 5);
            !changes(&each_minute(120, |_| noise())).is_empty()
        });
        let found = found.count();
        assert!(found <= 3, "{found} of 100");
        let mut noise = noise(4);
        assert_eq!(changes(&each_minute(120, |at| at * 0.05 + noise())), []);
    }

    #[test]
    fn huge_and_constant_values_are_handled() {
        assert_eq!(changes(&each_minute(100, |_| 0.0)), []);
        let step = changes(&each_minute(100, |at| if at < 50.0 { -1e308 } else { 1e308 }));
        assert_eq!(step.len(), 1);
        assert_eq!(changes(&[]), []);
    }
}
