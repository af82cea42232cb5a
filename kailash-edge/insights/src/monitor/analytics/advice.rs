//! Recommendations derived from an analysis. Each states its evidence, so that an operator can verify it.

use super::{Change, Direction, Forecast, SeriesAnalysis, Statistics, text::format_duration};
use crate::monitor::{MetricType, Thresholds};

/// Smallest change that produces a recommendation, in percent.
const MIN_CHANGE_PERCENT: f64 = 20.0;

/// Returns the recommendation for the analysis of a series, if there is one.
pub(super) fn for_series(
    metric: Option<MetricType>,
    name: &str,
    analysis: &SeriesAnalysis,
) -> Option<String> {
    let metric = metric?;
    if let Some(forecast @ (Forecast::In { .. } | Forecast::Reached)) = &analysis.exhaustion {
        return Some(format!("{name} is used up {forecast}: free or add capacity"));
    }
    let worse = if metric.lower_is_worse() { Direction::Decreasing } else { Direction::Increasing };
    if let Some(change) = analysis.changes.last().filter(|change| is_worse(metric, change)) {
        let before = metric.show(change.before);
        let after = metric.show(change.after);
        let verb = if metric.lower_is_worse() { "fell" } else { "rose" };
        return Some(format!(
            "{name} {verb} abruptly from {before} to {after}: check what changed at {}",
            format_timestamp(change.at)
        ));
    }
    let trend = &analysis.trend;
    let is_large = trend.change_percent.is_none_or(|percent| percent.abs() >= MIN_CHANGE_PERCENT);
    (trend.direction == worse && is_large).then(|| {
        let span = format_duration(trend.seconds);
        format!(
            "{name} {trend} and is now at {}: find the cause before this continues for another {span}",
            metric.show(trend.level)
        )
    })
}

fn is_worse(metric: MetricType, change: &Change) -> bool {
    let delta = change.after - change.before;
    let worse = if metric.lower_is_worse() { delta < 0.0 } else { delta > 0.0 };
    worse && delta.abs() * 100.0 >= change.before.abs() * MIN_CHANGE_PERCENT
}

/// Returns a recommendation if more than one sample in twenty breaches a threshold.
pub(super) fn for_quantiles(
    metric: MetricType,
    statistics: &Statistics,
    thresholds: &Thresholds,
) -> Option<String> {
    // The statistics include only upper quantiles, so use the median where lower is worse.
    let (value, share) =
        if metric.lower_is_worse() { (statistics.median, "half") } else { (statistics.p95, "5 %") };
    let severity = thresholds.grade(metric, None, value)?;
    let threshold = thresholds.get(metric, severity)?;
    let side = if metric.lower_is_worse() { "below" } else { "above" };
    let action = match metric {
        MetricType::Latency | MetricType::Throughput | MetricType::ResourceUsage => {
            "add capacity or move work elsewhere"
        }
        MetricType::ErrorRate | MetricType::Availability => "investigate the failures",
        MetricType::CacheHitRate => "check whether the cache is too small or its keys are too specific",
    };
    let value = metric.show(value);
    let threshold = metric.show(threshold);
    Some(format!(
        "{metric}: {share} of the values are {side} {value}, the {severity} threshold is {threshold}: {action}"
    ))
}

/// Formats a timestamp as ISO 8601, to the second.
fn format_timestamp(at: i64) -> String {
    let timestamp = jiff::Timestamp::from_second(at.div_euclid(1_000_000));
    timestamp.map_or_else(|_| "an unknown time".to_owned(), |timestamp| timestamp.to_string())
}
