//! What repeats: the time after which a metric looks like itself again.

use serde::Serialize;

use super::{
    Point,
    points::{MOST_POINTS, scale, seconds},
    text::duration,
};

/// How often a pattern must have been seen.
const CYCLES: usize = 3;

/// How much a metric must resemble itself.
const ALIKE: f64 = 0.4;

/// A pattern that repeats.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Season {
    /// After how many seconds.
    pub period: f64,
    /// How much one period resembles the next (their correlation), 0 to 1.
    pub strength: f64,
}

impl std::fmt::Display for Season {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "repeats every {}", duration(self.period))
    }
}

/// The period of `points`, which are in order, by the first peak of their correlation with themselves; of more than
/// [`MOST_POINTS`] the last count. None if nothing repeats, was seen less than three times, or a third of the time has no
/// points.
#[must_use]
pub fn season(points: &[Point]) -> Option<Season> {
    let points = &points[points.len().saturating_sub(MOST_POINTS)..];
    let (first, last) = (points.first()?, points.last()?);
    let length = seconds(first.at, last.at);
    if points.len() < 4 * CYCLES || length <= 0.0 {
        return None;
    }
    let grid = grid(points, length)?;
    let count = grid.len();
    let alike = |lag: usize| {
        let (ahead, behind) = (&grid[lag..], &grid[..count - lag]);
        let size = |part: &[f64]| part.iter().map(|value| value * value).sum::<f64>();
        let product: f64 = ahead.iter().zip(behind).map(|(a, b)| a * b).sum();
        let sizes = (size(ahead) * size(behind)).sqrt();
        if sizes > 0.0 { product / sizes } else { 0.0 }
    };
    let lags: Vec<f64> = (0..=count / CYCLES + 1).map(alike).collect();
    // Neighbours always resemble each other: the search begins where that is over.
    let start = lags.iter().position(|alike| *alike < 0.0)?;
    let peaks = start.max(1)..lags.len() - 1;
    let peak = |lag: &usize| lags[*lag] >= lags[*lag - 1] && lags[*lag] >= lags[*lag + 1];
    let best = peaks.clone().filter(peak).map(|lag| lags[lag]).fold(0.0, f64::max);
    // Two periods resemble each other as much as one.
    let lag = peaks.filter(peak).find(|lag| lags[*lag] >= best * 0.9)?;
    if lags[lag] < ALIKE || alike((lag * 2).min(count - CYCLES)) < ALIKE / 2.0 {
        return None;
    }
    Some(Season { period: length * lag as f64 / (count - 1) as f64, strength: lags[lag].min(1.0) })
}

/// The values at equal distances, without their straight line; none if too much is missing.
fn grid(points: &[Point], length: f64) -> Option<Vec<f64>> {
    let start = points.first()?.at;
    let count = points.len();
    let scale = scale(points);
    let mut sums = vec![(0.0, 0_u32); count];
    for point in points {
        let place = (seconds(start, point.at) / length * (count - 1) as f64).round() as usize;
        let (sum, values) = &mut sums[place.min(count - 1)];
        *sum += point.value / scale;
        *values += 1;
    }
    if sums.iter().filter(|(_, values)| *values == 0).count() > count / 3 {
        return None;
    }
    let mut before = 0.0;
    let filled = sums.into_iter().map(|(sum, values)| {
        if values > 0 {
            before = sum / f64::from(values);
        }
        before
    });
    let filled: Vec<f64> = filled.collect();
    // Least squares: a season is nothing that outliers decide.
    let middle = (count - 1) as f64 / 2.0;
    let mean = filled.iter().sum::<f64>() / count as f64;
    let places = || (0..count).map(|place| place as f64 - middle);
    let slope = places().zip(&filled).map(|(at, value)| at * (value - mean)).sum::<f64>()
        / places().map(|at| at * at).sum::<f64>();
    Some(places().zip(&filled).map(|(at, value)| value - mean - slope * at).collect())
}

#[cfg(test)]
mod tests {
    use super::{
        super::trend::tests::{each_minute, noise},
        *,
    };

    #[test]
    fn a_period_is_found_through_noise_and_a_slope() {
        let mut noise = noise(8);
        let wave = |at: f64| (at * std::f64::consts::TAU / 24.0).sin();
        let season = season(&each_minute(200, |at| wave(at) + at * 0.02 + noise())).unwrap();
        assert!((season.period - 24.0 * 60.0).abs() < 90.0, "{season:?}");
    }

    #[test]
    fn noise_wandering_and_constants_have_no_period() {
        let found = (0..100).filter(|seed| {
            let (mut noise, mut value) = (noise(seed + 31), 0.0);
            let wander = |_| {
                value = value * 0.8 + noise();
                value
            };
            season(&each_minute(150, wander)).is_some()
        });
        let found = found.count();
        assert!(found <= 5, "{found} of 100");
        assert_eq!(season(&each_minute(100, |_| 5.0)), None);
        assert_eq!(season(&each_minute(100, |at| at)), None);
        assert_eq!(season(&[Point { at: 1, value: 1.0 }; 100]), None);
    }

    #[test]
    fn points_in_two_heaps_years_apart_cost_nothing_and_say_nothing() {
        let mut points = each_minute(100, |at| at.sin());
        points.iter_mut().skip(50).for_each(|point| point.at += 1 << 60);
        assert_eq!(season(&points), None);
    }
}
