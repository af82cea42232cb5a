//! Findings for a single resource: trend, patterns, bottleneck and anomalies.

use super::findings::{Bottleneck, Pattern, PatternKind, Trend};
use super::window::UtilizationPoint;
use crate::resources::ResourceKey;
use crate::resources::statistics::{center_and_scale, median, quantile, sorted};

/// The utilization above which a resource is a bottleneck.
pub(crate) const BOTTLENECK_THRESHOLD: f64 = 0.8;
/// The minimum number of points for a pattern or a trend.
const MIN_POINTS: usize = 12;
/// A trend reports the time until a resource is full only up to this limit.
const MAX_FORECAST_HOURS: f64 = 30.0 * 24.0;

/// Estimates the slope with Theil's incomplete method: the median over pairs of points half a window apart. The method
/// is robust to outliers.
pub(crate) fn trend(key: &ResourceKey, points: &[UtilizationPoint]) -> Option<Trend> {
    if points.len() < MIN_POINTS {
        return None;
    }
    let half = points.len() / 2;
    let pairs = points.iter().zip(&points[half..]);
    let slopes =
        sorted(pairs.map(|(from, to)| (to.utilization - from.utilization) / (to.hours - from.hours)));
    let per_hour = quantile(&slopes, 0.5);
    let rising = slopes.iter().filter(|slope| **slope > 0.0).count() as f64;
    let falling = slopes.iter().filter(|slope| **slope < 0.0).count() as f64;
    let confidence = (rising - falling).abs() / slopes.len() as f64;
    let now = recent_utilization(points);
    let hours = (1.0 - now).max(0.0) / per_hour;
    let fills_up = per_hour > 0.0 && confidence >= 0.5 && hours <= MAX_FORECAST_HOURS;
    Some(Trend { key: key.clone(), per_hour, confidence, hours_until_full: fills_up.then_some(hours) })
}

/// Returns the median utilization of the last five points.
pub(crate) fn recent_utilization(points: &[UtilizationPoint]) -> f64 {
    median(points.iter().rev().take(5).map(|point| point.utilization))
}

/// Returns the patterns whose confidence reaches `threshold`.
pub(crate) fn patterns(key: &ResourceKey, points: &[UtilizationPoint], threshold: f64) -> Vec<Pattern> {
    if points.len() < MIN_POINTS {
        return Vec::new();
    }
    let values: Vec<f64> = points.iter().map(|point| point.utilization).collect();
    let ordered = sorted(values.iter().copied());
    let [low, typical, peak] = [0.01, 0.5, 0.99].map(|level| quantile(&ordered, level));
    let pattern = |pattern_type, confidence: f64, period_minutes, reason| Pattern {
        key: key.clone(),
        pattern_type,
        confidence: confidence.clamp(0.0, 1.0),
        period_minutes,
        reason,
    };
    let mut patterns = Vec::new();

    let spread = peak - low;
    let reason = format!("{key} stays between {:.0} and {:.0} %", low * 100.0, peak * 100.0);
    patterns.push(pattern(PatternKind::Steady, 1.0 - spread / typical.max(0.1), None, reason));

    // A bursty series is mostly near its median and occasionally far above it.
    let near = quantile(&ordered, 0.8) - typical;
    let burst = if peak > typical + 0.05 { 1.0 - 2.0 * near / (peak - typical) } else { 0.0 };
    let reason = format!("{key} is usually at {:.0} %, with peaks of {:.0} %", typical * 100.0, peak * 100.0);
    patterns.push(pattern(PatternKind::Bursty, burst, None, reason));

    if let Some(trend) = trend(key, points).filter(|trend| trend.per_hour > 0.0) {
        let span = points[points.len() - 1].hours - points[0].hours;
        let growth = trend.per_hour * span;
        let confidence = if growth > 0.05 { trend.confidence } else { 0.0 };
        let reason = format!("{key} grows by {:.1} points per hour", trend.per_hour * 100.0);
        patterns.push(pattern(PatternKind::Growing, confidence, None, reason));
    }

    if let Some((lag, strength)) = period(&values).filter(|_| spread > 0.02) {
        let slot = (points[points.len() - 1].hours - points[0].hours) / (points.len() - 1) as f64;
        let minutes = lag as f64 * slot * 60.0;
        let reason = format!(
            "{key} repeats every {minutes:.1} minutes, between {:.0} and {:.0} %",
            low * 100.0,
            peak * 100.0
        );
        patterns.push(pattern(PatternKind::Periodic, strength, Some(minutes), reason));
    }
    patterns.retain(|pattern| pattern.confidence >= threshold);
    patterns
}

/// Returns the lag with the highest autocorrelation after the first negative one, and that correlation.
///
/// Without that condition, a smooth series would appear periodic at its shortest lag.
fn period(values: &[f64]) -> Option<(usize, f64)> {
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    let correlation = |lag: usize| {
        let early = &values[..values.len() - lag];
        let late = &values[lag..];
        let sum = |pairs: &[f64], other: &[f64]| -> f64 {
            pairs.iter().zip(other).map(|(left, right)| (left - mean) * (right - mean)).sum()
        };
        sum(early, late) / (sum(early, early) * sum(late, late)).sqrt()
    };
    let longest = values.len() / 2;
    let first_negative = (1..longest).find(|lag| correlation(*lag) < 0.0)?;
    let lags = (first_negative..=longest)
        .map(|lag| (lag, correlation(lag)))
        .filter(|(_, strength)| strength.is_finite());
    lags.max_by(|left, right| left.1.total_cmp(&right.1))
}

/// Returns a bottleneck if the current utilization is above [`BOTTLENECK_THRESHOLD`].
pub(crate) fn bottleneck(key: &ResourceKey, points: &[UtilizationPoint]) -> Option<Bottleneck> {
    let utilization = recent_utilization(points);
    if points.is_empty() || utilization < BOTTLENECK_THRESHOLD {
        return None;
    }
    let above = points.iter().filter(|point| point.utilization >= BOTTLENECK_THRESHOLD).count();
    let share_above = above as f64 / points.len() as f64;
    let hours_until_full = trend(key, points).and_then(|trend| trend.hours_until_full);
    let outlook =
        hours_until_full.map_or(String::new(), |hours| format!("; full in {hours:.1} hours at this rate"));
    Some(Bottleneck {
        key: key.clone(),
        utilization,
        share_above,
        severity: ((utilization - BOTTLENECK_THRESHOLD) / (1.0 - BOTTLENECK_THRESHOLD)).clamp(0.0, 1.0),
        hours_until_full,
        reason: format!(
            "{key} is {:.0} % used, and was above {:.0} % for {:.0} % of the time{outlook}",
            utilization * 100.0,
            BOTTLENECK_THRESHOLD * 100.0,
            share_above * 100.0
        ),
    })
}

/// Returns the points that are more than `threshold` deviations from the median, each with the median and its distance.
///
/// Returns at most five, newest first.
pub(crate) fn outliers(points: &[UtilizationPoint], threshold: f64) -> Vec<(UtilizationPoint, f64, f64)> {
    if points.len() < MIN_POINTS {
        return Vec::new();
    }
    let values: Vec<f64> = points.iter().map(|point| point.utilization).collect();
    let (typical, scale) = center_and_scale(&values);
    // A change below half a percentage point is not an anomaly, even in a very steady series.
    let scale = scale.max(0.005);
    let scored = points.iter().rev().map(|point| (*point, typical, (point.utilization - typical) / scale));
    scored.filter(|(_, _, deviations)| deviations.abs() > threshold).take(5).collect()
}
