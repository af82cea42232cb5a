//! When a metric changed its level.
//!
//! The test is Pettitt's (1979): it goes by ranks, so that neither outliers nor the kind of distribution matter. Where it
//! finds a change, both sides are searched on. A slope also moves the ranks; so a step counts only where it fits the values
//! better than a line.

use serde::Serialize;

use super::{
    Point,
    points::{MOST_POINTS, median, scale},
    significance::{inflation, spread},
    trend::trend,
};

/// Fewer points on a side are no level.
const LEAST: usize = 8;

/// Chance makes a change of this probability no change.
const CHANCE: f64 = 0.005;

/// A step from one level to another.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Change {
    /// The first stamp of the new level, in microseconds since the epoch.
    pub at: i64,
    /// The level before (the median).
    pub before: f64,
    /// The level after.
    pub after: f64,
    /// The probability that chance alone looks like this.
    pub chance: f64,
}

impl std::fmt::Display for Change {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let verb = if self.after > self.before { "rose" } else { "fell" };
        write!(f, "{verb} from {:.3} to {:.3}", self.before, self.after)
    }
}

/// The changes of level in `points`, which are in order; of more than [`MOST_POINTS`] the last count.
#[must_use]
pub fn changes(points: &[Point]) -> Vec<Change> {
    let points = &points[points.len().saturating_sub(MOST_POINTS)..];
    let scale = scale(points);
    let scaled: Vec<_> = points.iter().map(|point| Point { value: point.value / scale, ..*point }).collect();
    let mut cuts = Vec::new();
    let mut parts = vec![(0, scaled.len())];
    while let Some((from, to)) = parts.pop() {
        if let Some((cut, chance)) = cut(&scaled[from..to]) {
            cuts.push((from + cut, chance));
            parts.extend([(from, from + cut), (from + cut, to)]);
        }
    }
    cuts.sort_by_key(|(cut, _)| *cut);
    let level = |from: usize, to: usize| {
        median(&mut points[from..to].iter().map(|point| point.value).collect::<Vec<_>>())
    };
    let place = |number: usize| cuts.get(number).map_or(points.len(), |(cut, _)| *cut);
    let before = |number: usize| number.checked_sub(1).map_or(0, &place);
    let change = |(number, (cut, chance)): (usize, &(usize, f64))| Change {
        at: points[*cut].at,
        before: level(before(number), *cut),
        after: level(*cut, place(number + 1)),
        chance: *chance,
    };
    cuts.iter().enumerate().map(change).collect()
}

/// Where `points` fall apart into two levels, if they do, and the probability of chance.
fn cut(points: &[Point]) -> Option<(usize, f64)> {
    let count = points.len();
    if count < 2 * LEAST {
        return None;
    }
    let values: Vec<f64> = points.iter().map(|point| point.value).collect();
    // The rank of each value, counted in halves so that equal values share theirs.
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
    let sides = (1..).zip(sums).filter(|(cut, _)| (LEAST..=count - LEAST).contains(cut));
    let (cut, largest) = sides.max_by(|a, b| a.1.total_cmp(&b.1))?;
    let (before, after) = values.split_at(cut);
    let apart = |side: &[f64]| {
        let level = median(&mut side.to_vec());
        side.iter().map(|value| value - level).collect::<Vec<_>>()
    };
    let rest = [apart(before), apart(after)].concat();
    let count = count as f64;
    let chance = 2.0 * (-6.0 * largest * largest / (count.powi(3) + count.powi(2)) / inflation(&rest)).exp();
    if chance >= CHANCE {
        return None;
    }
    let steps = (spread(before) * before.len() as f64 + spread(after) * after.len() as f64) / count;
    let line = trend(points).map_or(f64::MAX, |trend| {
        let end = points.last().map_or(0, |last| last.at);
        let fit = |point: &Point| trend.level - trend.slope * super::points::seconds(point.at, end);
        points.iter().map(|point| (point.value - fit(point)).abs()).sum::<f64>() / count
    });
    (steps < line).then_some((cut, chance))
}

#[cfg(test)]
mod tests {
    use super::{
        super::trend::tests::{each_minute, noise},
        *,
    };

    #[test]
    fn steps_are_found_where_they_are() {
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
        let places: Vec<_> = found.iter().map(|change| change.at / 60_000_000).collect();
        assert_eq!(places, [40, 90], "{found:?}");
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
    fn huge_and_constant_values_are_no_trouble() {
        assert_eq!(changes(&each_minute(100, |_| 0.0)), []);
        let step = changes(&each_minute(100, |at| if at < 50.0 { -1e308 } else { 1e308 }));
        assert_eq!(step.len(), 1);
        assert_eq!(changes(&[]), []);
    }
}
