//! Seasonality detection by autocorrelation.

use schemars::JsonSchema;
use serde::Serialize;

use super::{
    Point,
    points::{MAX_POINTS, scale, seconds},
    text::format_duration,
};

/// Minimum number of observed periods.
const MIN_CYCLES: usize = 3;

/// Minimum autocorrelation at the period.
const MIN_CORRELATION: f64 = 0.4;

/// A periodic pattern.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(title = "Season")]
pub struct Season {
    /// The period in seconds.
    pub period: f64,
    /// The correlation between consecutive periods, 0 to 1.
    pub strength: f64,
}

impl std::fmt::Display for Season {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "repeats every {}", format_duration(self.period))
    }
}

/// Finds the period of `points`, which must be sorted by time, from the first autocorrelation peak. Uses only the last
/// [`MAX_POINTS`] points.
///
/// Returns `None` if there is no pattern, it occurs fewer than three times, or a third of the time span has no points.
#[must_use]
pub fn season(points: &[Point]) -> Option<Season> {
    let points = &points[points.len().saturating_sub(MAX_POINTS)..];
    let first = points.first()?;
    let last = points.last()?;
    let length = seconds(first.at, last.at);
    if points.len() < 4 * MIN_CYCLES || length <= 0.0 {
        return None;
    }
    let grid = resample(points, length)?;
    let count = grid.len();
    let autocorrelation = |lag: usize| {
        let ahead = &grid[lag..];
        let behind = &grid[..count - lag];
        let size = |part: &[f64]| part.iter().map(|value| value * value).sum::<f64>();
        let product: f64 = ahead.iter().zip(behind).map(|(a, b)| a * b).sum();
        let sizes = (size(ahead) * size(behind)).sqrt();
        if sizes > 0.0 { product / sizes } else { 0.0 }
    };
    let lags: Vec<f64> = (0..=count / MIN_CYCLES + 1).map(autocorrelation).collect();
    // Short lags always correlate, so the search starts at the first negative correlation.
    let start = lags.iter().position(|correlation| *correlation < 0.0)?;
    let peaks = start.max(1)..lags.len() - 1;
    let peak = |lag: &usize| lags[*lag] >= lags[*lag - 1] && lags[*lag] >= lags[*lag + 1];
    let best = peaks.clone().filter(peak).map(|lag| lags[lag]).fold(0.0, f64::max);
    // Multiples of the period correlate as well as the period, so choose the first strong peak.
    let lag = peaks.filter(peak).find(|lag| lags[*lag] >= best * 0.9)?;
    if lags[lag] < MIN_CORRELATION
        || autocorrelation((lag * 2).min(count - MIN_CYCLES)) < MIN_CORRELATION / 2.0
    {
        return None;
    }
    Some(Season { period: length * lag as f64 / (count - 1) as f64, strength: lags[lag].min(1.0) })
}

/// Resamples the values to equal spacing and removes their linear trend; `None` if too many are missing.
fn resample(points: &[Point], length: f64) -> Option<Vec<f64>> {
    let start = points.first()?.at;
    let count = points.len();
    let scale = scale(points);
    let mut sums = vec![(0.0, 0_u32); count];
    for point in points {
        let index = (seconds(start, point.at) / length * (count - 1) as f64).round() as usize;
        let (sum, values) = &mut sums[index.min(count - 1)];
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
    // Least squares suffices, because outliers do not determine seasonality.
    let middle = (count - 1) as f64 / 2.0;
    let mean = filled.iter().sum::<f64>() / count as f64;
    let offsets = || (0..count).map(|index| index as f64 - middle);
    let slope = offsets().zip(&filled).map(|(at, value)| at * (value - mean)).sum::<f64>()
        / offsets().map(|at| at * at).sum::<f64>();
    Some(offsets().zip(&filled).map(|(at, value)| value - mean - slope * at).collect())
}

#[cfg(test)]
mod tests {
    use super::{
        super::trend::tests::{each_minute, noise},
        *,
    };

    #[test]
    fn period_is_found_despite_noise_and_slope() {
        let mut noise = noise(8);
        let wave = |at: f64| (at * std::f64::consts::TAU / 24.0).sin();
        let season = season(&each_minute(200, |at| wave(at) + at * 0.02 + noise())).unwrap();
        assert!((season.period - 24.0 * 60.0).abs() < 90.0, "{season:?}");
    }

    #[test]
    fn autocorrelated_noise_and_constants_have_no_period() {
        let found = (0..100).filter(|seed| {
            let mut noise = noise(seed + 31);
            let mut value = 0.0;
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
    fn two_clusters_years_apart_have_no_period() {
        let mut points = each_minute(100, |at| at.sin());
        points.iter_mut().skip(50).for_each(|point| point.at += 1 << 60);
        assert_eq!(season(&points), None);
    }
}
