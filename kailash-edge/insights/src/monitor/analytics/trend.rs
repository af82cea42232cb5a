//! Where a metric goes: a straight line that outliers can't bend, and whether there is one at all.
//!
//! The slope is the median of the slopes between all pairs of points (Theil 1950, Sen 1968), with its confidence interval;
//! the test is that of Mann and Kendall, made stricter where neighbours resemble each other.

use serde::Serialize;

use super::{
    Point,
    points::{MOST_POINTS, median, scale, seconds},
    significance::{inflation, two_sided},
    text::duration,
};

/// With fewer points nothing is said.
const LEAST: usize = 10;

/// Chance makes a trend of this probability no trend.
const CHANCE: f64 = 0.01;

/// A line through a metric's past.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Trend {
    /// Where it goes, if that is no chance.
    pub direction: Direction,
    /// By how much the line changes over the time looked at, in percent of where it begins; none if it begins at 0.
    pub change_percent: Option<f64>,
    /// The change per second.
    pub slope: f64,
    /// The slope is between these two with a probability of 95 %.
    pub slope_interval: [f64; 2],
    /// Where the line stands at the last point.
    pub level: f64,
    /// How far the values are from the line, on average.
    pub stray: f64,
    /// The probability that chance alone looks like this.
    pub chance: f64,
    /// The time looked at, in seconds.
    pub seconds: f64,
}

/// Where a metric goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// Up.
    Increasing,
    /// Down.
    Decreasing,
    /// Nowhere that one could be sure of.
    Stable,
}

/// The trend of `points`, which are in order; of more than [`MOST_POINTS`] the last. None for fewer than ten, or if they
/// all have one stamp.
#[must_use]
pub fn trend(points: &[Point]) -> Option<Trend> {
    let points = &points[points.len().saturating_sub(MOST_POINTS)..];
    let (first, last) = (points.first()?, points.last()?);
    let length = seconds(first.at, last.at);
    if points.len() < LEAST || length <= 0.0 {
        return None;
    }
    let scale = scale(points);
    // All between -1 and 1, in value and in time.
    let line: Vec<(f64, f64)> =
        points.iter().map(|point| (seconds(first.at, point.at) / length, point.value / scale)).collect();
    let mut slopes = Vec::with_capacity(line.len() * line.len() / 2);
    let mut score = 0_i64;
    for (place, (at, value)) in line.iter().enumerate() {
        for (later, after) in &line[place + 1..] {
            if later > at {
                slopes.push((after - value) / (later - at));
                score += i64::from(after > value) - i64::from(after < value);
            }
        }
    }
    let slope = median(&mut slopes);
    let start = median(&mut line.iter().map(|(at, value)| value - slope * at).collect::<Vec<_>>());
    let rest: Vec<f64> = line.iter().map(|(at, value)| value - slope * at - start).collect();
    let spread = (variance(&line) * inflation(&rest)).sqrt();
    let chance = if spread > 0.0 { two_sided((score.abs() - 1).max(0) as f64 / spread) } else { 1.0 };
    let direction = match slope {
        _ if chance >= CHANCE => Direction::Stable,
        up if up > 0.0 => Direction::Increasing,
        down if down < 0.0 => Direction::Decreasing,
        _ => Direction::Stable,
    };
    let finite = |value: f64| value.clamp(f64::MIN, f64::MAX);
    let real = |slope: f64| finite(slope / length * scale);
    Some(Trend {
        direction,
        change_percent: (start.abs() > 1e-9).then(|| slope / start.abs() * 100.0),
        slope: real(slope),
        slope_interval: interval(&mut slopes, spread).map(real),
        level: finite((start + slope) * scale),
        stray: finite(rest.iter().map(|value| value.abs()).sum::<f64>() / rest.len() as f64 * scale),
        chance,
        seconds: length,
    })
}

/// The variance of the score if there is no trend; equal values take some of it away.
fn variance(line: &[(f64, f64)]) -> f64 {
    let part = |count: f64| count * (count - 1.0) * (2.0 * count + 5.0);
    let mut values: Vec<f64> = line.iter().map(|(_, value)| *value).collect();
    values.sort_by(f64::total_cmp);
    let equal = values.chunk_by(|a, b| a == b).map(|same| part(same.len() as f64)).sum::<f64>();
    (part(values.len() as f64) - equal) / 18.0
}

/// The slopes at the ranks that `spread` puts around the median.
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
        let over = duration(self.seconds);
        let verb = match self.direction {
            Direction::Stable => return write!(f, "no trend over {over}"),
            Direction::Increasing => "rose",
            Direction::Decreasing => "fell",
        };
        match self.change_percent {
            Some(percent) => write!(f, "{verb} by {:.0} % over {over}", percent.abs()),
            None => write!(f, "{verb} to {:.3} over {over}", self.level),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Numbers between -0.5 and 0.5 that look like chance and are always the same.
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
    fn a_slope_is_found_through_noise_and_outliers() {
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
    fn noise_is_no_trend() {
        let found = (0..100).filter(|seed| {
            let mut noise = noise(seed + 7);
            trend(&each_minute(60, |_| noise())).unwrap().direction != Direction::Stable
        });
        let found = found.count();
        assert!(found <= 4, "{found} of 100, where 1 is to be expected");
    }

    #[test]
    fn wandering_is_rarely_a_trend() {
        let found = (0..100).filter(|seed| {
            let (mut noise, mut value) = (noise(seed + 99), 0.0);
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
    fn senseless_points_have_no_trend() {
        assert_eq!(trend(&[]), None);
        assert_eq!(trend(&[Point { at: 5, value: 1.0 }; 50]), None);
        let constant = trend(&each_minute(50, |_| 0.3)).unwrap();
        assert_eq!((constant.direction, constant.slope), (Direction::Stable, 0.0));
    }

    proptest! {
        #[test]
        fn any_values_give_finite_answers(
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
