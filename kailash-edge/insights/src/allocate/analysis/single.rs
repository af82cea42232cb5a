//! What the window of one resource shows: trend, patterns, shortage, anomalies.

use super::findings::{Bottleneck, Pattern, PatternKind, Trend};
use super::window::Point;
use crate::allocate::ResourceKey;
use crate::allocate::statistics::{centre_and_scale, median, quantile, sorted};

/// Utilisation above this is a shortage.
pub(crate) const SHORT: f64 = 0.8;
/// Fewer points than this show no pattern and no trend.
const FEWEST: usize = 12;
/// A trend that fills a resource later than this is no news, in hours.
const FORESEEABLE: f64 = 30.0 * 24.0;

/// The slope by Theil's incomplete method: the median over pairs half a window apart. It ignores outliers.
pub(crate) fn trend(key: &ResourceKey, points: &[Point]) -> Option<Trend> {
    if points.len() < FEWEST {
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
    let now = recent(points);
    let hours = (1.0 - now).max(0.0) / per_hour;
    let foreseeable = per_hour > 0.0 && confidence >= 0.5 && hours <= FORESEEABLE;
    Some(Trend { key: key.clone(), per_hour, confidence, hours_until_full: foreseeable.then_some(hours) })
}

/// The median utilisation of the last five points.
pub(crate) fn recent(points: &[Point]) -> f64 {
    median(points.iter().rev().take(5).map(|point| point.utilization))
}

/// The patterns that reach `threshold`.
pub(crate) fn patterns(key: &ResourceKey, points: &[Point], threshold: f64) -> Vec<Pattern> {
    if points.len() < FEWEST {
        return Vec::new();
    }
    let values: Vec<f64> = points.iter().map(|point| point.utilization).collect();
    let ordered = sorted(values.iter().copied());
    let [low, usual, peak] = [0.01, 0.5, 0.99].map(|level| quantile(&ordered, level));
    let pattern = |pattern_type, confidence: f64, period_minutes, reason| Pattern {
        key: key.clone(),
        pattern_type,
        confidence: confidence.clamp(0.0, 1.0),
        period_minutes,
        reason,
    };
    let mut found = Vec::new();

    let spread = peak - low;
    let reason = format!("{key} stays between {:.0} and {:.0} %", low * 100.0, peak * 100.0);
    found.push(pattern(PatternKind::Steady, 1.0 - spread / usual.max(0.1), None, reason));

    // Most of the time near the usual, and now and then far above.
    let near = quantile(&ordered, 0.8) - usual;
    let burst = if peak > usual + 0.05 { 1.0 - 2.0 * near / (peak - usual) } else { 0.0 };
    let reason = format!("{key} is usually at {:.0} %, with peaks of {:.0} %", usual * 100.0, peak * 100.0);
    found.push(pattern(PatternKind::Bursty, burst, None, reason));

    if let Some(trend) = trend(key, points).filter(|trend| trend.per_hour > 0.0) {
        let span = points[points.len() - 1].hours - points[0].hours;
        let grown = trend.per_hour * span;
        let confidence = if grown > 0.05 { trend.confidence } else { 0.0 };
        let reason = format!("{key} grows by {:.1} points an hour", trend.per_hour * 100.0);
        found.push(pattern(PatternKind::Growing, confidence, None, reason));
    }

    if let Some((lag, strength)) = period(&values).filter(|_| spread > 0.02) {
        let slot = (points[points.len() - 1].hours - points[0].hours) / (points.len() - 1) as f64;
        let minutes = lag as f64 * slot * 60.0;
        let reason = format!(
            "{key} repeats every {minutes:.1} minutes, between {:.0} and {:.0} %",
            low * 100.0,
            peak * 100.0
        );
        found.push(pattern(PatternKind::Periodic, strength, Some(minutes), reason));
    }
    found.retain(|pattern| pattern.confidence >= threshold);
    found
}

/// The lag with the highest autocorrelation after it first falls below zero, and that correlation.
///
/// Without the fall, a smooth series would look periodic at its shortest lag.
fn period(values: &[f64]) -> Option<(usize, f64)> {
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    let correlation = |lag: usize| {
        let (early, late) = (&values[..values.len() - lag], &values[lag..]);
        let sum = |pairs: &[f64], other: &[f64]| -> f64 {
            pairs.iter().zip(other).map(|(left, right)| (left - mean) * (right - mean)).sum()
        };
        sum(early, late) / (sum(early, early) * sum(late, late)).sqrt()
    };
    let longest = values.len() / 2;
    let fall = (1..longest).find(|lag| correlation(*lag) < 0.0)?;
    let lags =
        (fall..=longest).map(|lag| (lag, correlation(lag))).filter(|(_, strength)| strength.is_finite());
    lags.max_by(|left, right| left.1.total_cmp(&right.1))
}

/// The shortage, if utilisation is above [`SHORT`] now.
pub(crate) fn bottleneck(key: &ResourceKey, points: &[Point]) -> Option<Bottleneck> {
    let utilization = recent(points);
    if points.is_empty() || utilization < SHORT {
        return None;
    }
    let above = points.iter().filter(|point| point.utilization >= SHORT).count();
    let share_above = above as f64 / points.len() as f64;
    let hours_until_full = trend(key, points).and_then(|trend| trend.hours_until_full);
    let until =
        hours_until_full.map_or(String::new(), |hours| format!("; full in {hours:.1} hours if it goes on"));
    Some(Bottleneck {
        key: key.clone(),
        utilization,
        share_above,
        severity: ((utilization - SHORT) / (1.0 - SHORT)).clamp(0.0, 1.0),
        hours_until_full,
        reason: format!(
            "{key} is {:.0} % used, and was above {:.0} % for {:.0} % of the time{until}",
            utilization * 100.0,
            SHORT * 100.0,
            share_above * 100.0
        ),
    })
}

/// Points further than `threshold` deviations from the usual, with that and the deviations.
///
/// The newest first, at most five.
pub(crate) fn outliers(points: &[Point], threshold: f64) -> Vec<(Point, f64, f64)> {
    if points.len() < FEWEST {
        return Vec::new();
    }
    let values: Vec<f64> = points.iter().map(|point| point.utilization).collect();
    let (usual, scale) = centre_and_scale(&values);
    // A change of less than half a point of utilisation is nobody's anomaly, however steady the rest.
    let scale = scale.max(0.005);
    let judged = points.iter().rev().map(|point| (*point, usual, (point.utilization - usual) / scale));
    judged.filter(|(_, _, deviations)| deviations.abs() > threshold).take(5).collect()
}
