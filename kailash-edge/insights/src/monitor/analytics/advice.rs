//! What a person can do about what was found. Each sentence says what was seen, so that it can be checked.

use super::{Change, Direction, Forecast, SeriesAnalysis, Statistics, text::duration};
use crate::monitor::{MetricType, Thresholds};

/// Smaller changes are not worth a sentence, in percent.
const WORTH: f64 = 20.0;

/// What to do about the past of a series, if anything.
pub(super) fn of_series(metric: Option<MetricType>, name: &str, analysis: &SeriesAnalysis) -> Option<String> {
    let metric = metric?;
    if let Some(forecast @ (Forecast::In { .. } | Forecast::Reached)) = &analysis.exhaustion {
        return Some(format!("{name} is used up {forecast}: free some or add more"));
    }
    let worse = if metric.lower_is_worse() { Direction::Decreasing } else { Direction::Increasing };
    if let Some(change) = analysis.changes.last().filter(|change| is_worse(metric, change)) {
        let (before, after) = (metric.show(change.before), metric.show(change.after));
        let verb = if metric.lower_is_worse() { "fell" } else { "rose" };
        return Some(format!(
            "{name} {verb} from {before} to {after} at once: see what changed at {}",
            time(change.at)
        ));
    }
    let trend = &analysis.trend;
    let much = trend.change_percent.is_none_or(|percent| percent.abs() >= WORTH);
    (trend.direction == worse && much).then(|| {
        let over = duration(trend.seconds);
        format!(
            "{name} {trend} and stands at {}: look for the cause before it goes on for another {over}",
            metric.show(trend.level)
        )
    })
}

fn is_worse(metric: MetricType, change: &Change) -> bool {
    let up = change.after - change.before;
    let worse = if metric.lower_is_worse() { up < 0.0 } else { up > 0.0 };
    worse && up.abs() * 100.0 >= change.before.abs() * WORTH
}

/// What to do if more than one sample in twenty is beyond a threshold.
pub(super) fn of_level(
    metric: MetricType,
    statistics: &Statistics,
    thresholds: &Thresholds,
) -> Option<String> {
    // The sketch knows the upper quantiles; of the lower ones the median is sure.
    let (value, share) =
        if metric.lower_is_worse() { (statistics.median, "half") } else { (statistics.p95, "5 %") };
    let severity = thresholds.grade(metric, None, value)?;
    let threshold = thresholds.get(metric, severity)?;
    let side = if metric.lower_is_worse() { "below" } else { "above" };
    let what = match metric {
        MetricType::Latency | MetricType::Throughput | MetricType::ResourceUsage => {
            "add capacity or move work elsewhere"
        }
        MetricType::ErrorRate | MetricType::Availability => "find out what fails",
        MetricType::CacheHitRate => "see whether the cache is too small or its keys too special",
    };
    let (value, threshold) = (metric.show(value), metric.show(threshold));
    Some(format!(
        "{metric}: {share} of the values are {side} {value}, the {severity} threshold is {threshold}: {what}"
    ))
}

/// A stamp as ISO 8601, to the second.
fn time(at: i64) -> String {
    let time = jiff::Timestamp::from_second(at.div_euclid(1_000_000));
    time.map_or_else(|_| "an unknown time".to_owned(), |time| time.to_string())
}
