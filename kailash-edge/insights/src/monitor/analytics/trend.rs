//! Outlier-resistant trend estimation, with a significance test.
//!
//! The slope is the median of the slopes between all pairs of points (Theil 1950, Sen 1968), with its confidence
//! interval. The significance test is Mann-Kendall, corrected for autocorrelation.

use schemars::JsonSchema;
use serde::Serialize;

use super::{
    Point,
    points::{MAX_POINTS, median, scale, seconds},
    significance::{two_sided, variance_inflation},
    text::format_duration,
};

/// Minimum number of points for a trend.
const MIN_POINTS: usize = 10;

/// A trend is significant only if its p-value is below this level.
const SIGNIFICANCE_LEVEL: f64 = 0.01;

/// A line fitted to the history of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Trend {
    /// The direction; stable unless the trend is significant.
    pub direction: Direction,
    /// Change of the line over the analysed span, in percent of its initial value; `None` if that value is 0.
    pub change_percent: Option<f64>,
    /// The change per second.
    pub slope: f64,
    /// The 95 % confidence interval of the slope.
    pub slope_interval: [f64; 2],
    /// The value of the line at the last point.
    pub level: f64,
    /// The mean absolute distance of the values from the line.
    pub stray: f64,
    /// The p-value: the probability of such a trend arising by chance.
    pub chance: f64,
    /// The analysed time span, in seconds.
    pub seconds: f64,
}

/// The direction of a trend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// The metric is rising.
    Increasing,
    /// The metric is falling.
    Decreasing,
    /// There is no significant trend.
    Stable,
}

/// Fits a trend to `points`, which must be sorted by time. Uses only the last [`MAX_POINTS`] points. Returns `None` for
/// fewer than ten points, or if all have the same timestamp.
#[must_use]
pub fn trend(points: &[Point]) -> Option<Trend> {
    let points = &points[points.len().saturating_sub(MAX_POINTS)..];
    let first = points.first()?;
    let last = points.last()?;
    let length = seconds(first.at, last.at);
    if points.len() < MIN_POINTS || length <= 0.0 {
        return None;
    }
    let scale = scale(points);
    // Normalize times and values to the range -1 to 1.
    let line: Vec<(f64, f64)> =
        points.iter().map(|point| (seconds(first.at, point.at) / length, point.value / scale)).collect();
    let mut slopes = Vec::with_capacity(line.len() * line.len() / 2);
    let mut score = 0_i64;
    for (index, (at, value)) in line.iter().enumerate() {
        for (later, after) in &line[index + 1..] {
            if later > at {
                slopes.push((after - value) / (later - at));
                score += i64::from(after > value) - i64::from(after < value);
            }
        }
    }
    let slope = median(&mut slopes);
    let start = median(&mut line.iter().map(|(at, value)| value - slope * at).collect::<Vec<_>>());
    let residuals: Vec<f64> = line.iter().map(|(at, value)| value - slope * at - start).collect();
    let spread = (variance(&line) * variance_inflation(&residuals)).sqrt();
    let p_value = if spread > 0.0 { two_sided((score.abs() - 1).max(0) as f64 / spread) } else { 1.0 };
    let direction = match slope {
        _ if p_value >= SIGNIFICANCE_LEVEL => Direction::Stable,
        up if up > 0.0 => Direction::Increasing,
        down if down < 0.0 => Direction::Decreasing,
        _ => Direction::Stable,
    };
    let finite = |value: f64| value.clamp(f64::MIN, f64::MAX);
    let unscale = |slope: f64| finite(slope / length * scale);
    Some(Trend {
        direction,
        change_percent: (start.abs() > 1e-9).then(|| slope / start.abs() * 100.0),
        slope: unscale(slope),
        slope_interval: interval(&mut slopes, spread).map(unscale),
        level: finite((start + slope) * scale),
        stray: finite(
            residuals.iter().map(|value| value.abs()).sum::<f64>() / residuals.len() as f64 * scale,
        ),
        chance: p_value,
        seconds: length,
    })
}

/// Returns the variance of the score under the null hypothesis, corrected for ties.
fn variance(line: &[(f64, f64)]) -> f64 {
    let part = |count: f64| count * (count - 1.0) * (2.0 * count + 5.0);
    let mut values: Vec<f64> = line.iter().map(|(_, value)| *value).collect();
    values.sort_by(f64::total_cmp);
    let equal = values.chunk_by(|a, b| a == b).map(|same| part(same.len() as f64)).sum::<f64>();
    (part(values.len() as f64) - equal) / 18.0
}

/// Returns the confidence interval: the slopes at the ranks that `spread` defines around the median.
fn interval(slopes: &mut [f64], spread: f64) -> [f64; 2] {
    let count = slopes.len() as f64;
    [-1.0, 1.0].map(|side| {
        let rank = (count + side * 1.96 * spread) / 2.0;
        let rank = (rank.max(0.0) as usize).min(slopes.len() - 1);
        *slopes.select_nth_unstable_by(rank, f64::total_cmp).1
    })
}

impl std::fmt::Display for Trend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let span = format_duration(self.seconds);
        let verb = match self.direction {
            Direction::Stable => return write!(f, "no trend over {span}"),
            Direction::Increasing => "rose",
            Direction::Decreasing => "fell",
        };
        match self.change_percent {
            Some(percent) => write!(f, "{verb} by {:.0} % over {span}", percent.abs()),
            None => write!(f, "{verb} to {:.3} over {span}", self.level),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns a deterministic generator of pseudo-random numbers between -0.5 and 0.5.
    pub(in crate::monitor::analytics) fn noise(seed: u64) -> impl FnMut() -> f64 {
        let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
        move || {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            (state >> 11) as f64 / (1_u64 << 53) as f64 - 0.5
        }
    }

    pub(in crate::monitor::analytics) fn each_minute(
        count: usize,
        mut value: impl FnMut(f64) -> f64,
    ) -> Vec<Point> {
        (0..count).map(|at| Point { at: at as i64 * 60_000_000, value: value(at as f64) }).collect()
    }

    #[test]
    fn slope_is_found_despite_noise_and_outliers() {
        let mut noise = noise(1);
        let mut points = each_minute(100, |at| 10.0 + at * 0.1 + noise());
        points[50].value = 1e6;
        points[51].value = -1e6;
        let trend = trend(&points).unwrap();
        assert_eq!(trend.direction, Direction::Increasing);
        let per_minute = trend.slope * 60.0;
        assert!((per_minute - 0.1).abs() < 0.005, "{per_minute}");
        assert!(trend.slope_interval[0] < 0.1 / 60.0 && trend.slope_interval[1] > 0.1 / 60.0);
        assert!((trend.level - 19.9).abs() < 0.3);
        assert_eq!(trend.to_string(), "rose by 101 % over 1 h 39 min");
    }

    #[test]
    fn noise_has_no_trend() {
        let found = (0..100).filter(|seed| {
            let mut noise = noise(seed + 7);
            trend(&each_minute(60, |_| noise())).unwrap().direction != Direction::Stable
        });
        let found = found.count();
        assert!(found <= 4, "{found} of 100, expected about 1");
    }

    #[test]
    fn autocorrelated_noise_rarely_has_a_trend() {
        let found = (0..100).filter(|seed| {
            let mut noise = noise(seed + 99);
            let mut value = 0.0;
            let wander = |_| {
                value = value * 0.7 + noise();
                value
            };
            trend(&each_minute(100, wander)).unwrap().direction != Direction::Stable
        });
        let found = found.count();
        assert!(found <= 6, "{found} of 100");
    }

    #[test]
    fn degenerate_points_have_no_trend() {
        assert_eq!(trend(&[]), None);
        assert_eq!(trend(&[Point { at: 5, value: 1.0 }; 50]), None);
        let constant = trend(&each_minute(50, |_| 0.3)).unwrap();
        assert_eq!((constant.direction, constant.slope), (Direction::Stable, 0.0));
    }

    proptest! {
        #[test]
        fn trend_is_finite_for_any_values(
            values in prop::collection::vec(prop_oneof![-1e300_f64..1e300, Just(f64::MAX), Just(0.0)], 10..40),
            spacing in 1_i64..1_000_000_000_000,
        ) {
            let points: Vec<_> =
                (0..).zip(&values).map(|(at, value)| Point { at: at * spacing, value: *value }).collect();
            let trend = trend(&points).unwrap();
            prop_assert!(trend.slope.is_finite() && trend.level.is_finite() && trend.chance <= 1.0);
            prop_assert!(trend.slope_interval[0] <= trend.slope && trend.slope <= trend.slope_interval[1]);
        }
    }
}
