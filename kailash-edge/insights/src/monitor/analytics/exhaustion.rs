//! Forecasts when a resource is exhausted, with a confidence interval or the reason why there is no forecast.

use schemars::JsonSchema;
use serde::Serialize;

use super::{
    Point,
    points::{median, scale},
    text::format_duration,
    trend::{Direction, trend},
};

/// Maximum forecast horizon, as a multiple of the observed time span.
const MAX_HORIZON_FACTOR: f64 = 5.0;

/// When a metric reaches its limit. Times are in seconds from the last point.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(title = "Forecast")]
pub enum Forecast {
    /// The metric reaches the limit if its trend continues.
    In {
        /// The most likely time.
        seconds: f64,
        /// Lower bound, with a confidence of about 97 %.
        earliest: f64,
        /// Upper bound, with the same confidence; `None` if the limit may never be reached.
        latest: Option<f64>,
    },
    /// The metric has already reached the limit.
    Reached,
    /// No forecast is possible.
    None(NoForecast),
}

/// Why there is no forecast.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NoForecast {
    /// There are fewer than ten points since the last jump.
    TooFewPoints,
    /// The trend is not statistically significant.
    NoTrend,
    /// The metric is moving away from the limit.
    GoesAway,
    /// The limit is beyond the forecast horizon.
    TooFarAhead,
}

/// Forecasts when `points`, which must be sorted by time, reach `limit` from below. Uses only the points after the last
/// jump, such as a disk cleanup.
#[must_use]
pub fn exhaustion(points: &[Point], limit: f64) -> Forecast {
    let recent = &points[last_jump(points)..];
    let Some(trend) = trend(recent) else { return Forecast::None(NoForecast::TooFewPoints) };
    if trend.level >= limit {
        return Forecast::Reached;
    }
    match trend.direction {
        Direction::Stable => return Forecast::None(NoForecast::NoTrend),
        Direction::Decreasing => return Forecast::None(NoForecast::GoesAway),
        Direction::Increasing => {}
    }
    let time_to_limit = |slope: f64, distance: f64| {
        (slope > 0.0).then(|| distance.max(0.0) / slope).filter(|time| time.is_finite())
    };
    let distance = limit - trend.level;
    match time_to_limit(trend.slope, distance) {
        Some(seconds) if seconds <= trend.seconds * MAX_HORIZON_FACTOR => {
            let [slow, fast] = trend.slope_interval;
            // Values scatter around the line, so one may reach the limit earlier or later.
            let earliest = time_to_limit(fast, distance - trend.stray).unwrap_or(0.0);
            Forecast::In { seconds, earliest, latest: time_to_limit(slow, distance + trend.stray) }
        }
        _ => Forecast::None(NoForecast::TooFarAhead),
    }
}

/// Returns the index of the first point after the last jump: a lasting step that is far larger than the others.
fn last_jump(points: &[Point]) -> usize {
    let scale = scale(points);
    let values: Vec<f64> = points.iter().map(|point| point.value / scale).collect();
    let steps: Vec<f64> = values.windows(2).map(|pair| pair[1] - pair[0]).collect();
    let median_step = median(&mut steps.clone());
    let deviation = median(&mut steps.iter().map(|step| (step - median_step).abs()).collect::<Vec<_>>());
    let persists = |index: usize, step: f64| {
        let before = median(&mut values[index.saturating_sub(4)..=index].to_vec());
        let after = median(&mut values[index + 1..values.len().min(index + 6)].to_vec());
        (after - before) / step > 0.5
    };
    let jump = |(index, step): (usize, &f64)| {
        (step - median_step).abs() > (deviation * 10.0).max(0.02) && persists(index, *step)
    };
    steps.iter().enumerate().rfind(|step| jump(*step)).map_or(0, |(index, _)| index + 1)
}

impl std::fmt::Display for Forecast {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::In { seconds, earliest, latest: Some(latest) } => {
                let between = (format_duration(*earliest), format_duration(*latest));
                write!(f, "in {} (between {} and {})", format_duration(*seconds), between.0, between.1)
            }
            Self::In { seconds, earliest, latest: None } => {
                write!(
                    f,
                    "in {} (not before {}, maybe never)",
                    format_duration(*seconds),
                    format_duration(*earliest)
                )
            }
            Self::Reached => f.write_str("now"),
            Self::None(reason) => write!(f, "no forecast: {reason}"),
        }
    }
}

impl std::fmt::Display for NoForecast {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::TooFewPoints => "too few points since the last jump",
            Self::NoTrend => "no trend that is statistically significant",
            Self::GoesAway => "the metric is moving away from the limit",
            Self::TooFarAhead => "the limit is too far ahead for the observed period",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::trend::tests::{each_minute, noise},
        *,
    };

    #[test]
    fn forecast_matches_the_time_at_which_a_disk_fills() {
        let mut noise = noise(2);
        let points = each_minute(120, |at| 0.4 + at * 0.002 + noise() * 0.01);
        let Forecast::In { seconds, earliest, latest: Some(latest) } = exhaustion(&points, 1.0) else {
            panic!("{:?}", exhaustion(&points, 1.0))
        };
        let expected = (1.0 - 0.4 - 119.0 * 0.002) / 0.002 * 60.0;
        assert!((seconds - expected).abs() < expected * 0.05, "{seconds} for {expected}");
        assert!(earliest < expected && expected < latest && latest < expected * 1.2);
    }

    #[test]
    fn forecast_displays_its_interval() {
        let forecast = Forecast::In { seconds: 10_800.0, earliest: 9000.0, latest: Some(14_400.0) };
        assert_eq!(forecast.to_string(), "in 3 h (between 2 h 30 min and 4 h)");
        let forecast = Forecast::In { seconds: 10_800.0, earliest: 9000.0, latest: None };
        assert_eq!(forecast.to_string(), "in 3 h (not before 2 h 30 min, maybe never)");
        assert!(Forecast::None(NoForecast::NoTrend).to_string().starts_with("no forecast: no trend"));
    }

    #[test]
    fn forecast_uses_only_points_after_the_last_cleanup() {
        let mut noise = noise(6);
        let used = |at: f64| if at < 100.0 { 0.5 + at * 0.004 } else { 0.1 + (at - 100.0) * 0.004 };
        let points = each_minute(200, |at| used(at) + noise() * 0.005);
        let Forecast::In { seconds, .. } = exhaustion(&points, 1.0) else { panic!("there is a trend") };
        let expected = (0.9 - 99.0 * 0.004) / 0.004 * 60.0;
        assert!((seconds - expected).abs() < expected * 0.1, "{seconds} for {expected}");
    }

    #[test]
    fn missing_forecast_has_a_reason() {
        let mut noise = noise(9);
        let reason_for = |points: &[Point]| match exhaustion(points, 1.0) {
            Forecast::None(reason) => reason,
            other => panic!("{other}"),
        };
        assert_eq!(reason_for(&[]), NoForecast::TooFewPoints);
        assert_eq!(reason_for(&each_minute(100, |_| 0.5 + noise() * 0.1)), NoForecast::NoTrend);
        assert_eq!(reason_for(&each_minute(100, |at| 0.9 - at * 0.001)), NoForecast::GoesAway);
        assert_eq!(reason_for(&each_minute(100, |at| 0.1 + at * 1e-5)), NoForecast::TooFarAhead);
        assert_eq!(exhaustion(&each_minute(100, |at| 0.1 + at * 0.01), 1.0), Forecast::Reached);
    }
}
