//! Converts the outputs of edge nodes to the names and shapes of the Kailash SDK for Python.

use kailash_core::{Map, Text, Value, value};
use kailash_edge::{
    coordination::state::Hlc,
    resources::analysis::{Analysis, Trend},
};

/// The severity above which a bottleneck counts as critical.
const CRITICAL_SEVERITY: f64 = 0.8;

/// Summarizes an analysis. The health score is the mean of three scores that start at 100 and fall with each pattern,
/// bottleneck and anomaly respectively.
pub(super) fn analysis_summary(analysis: &Analysis) -> Value {
    let penalized = |count: usize, penalty: f64| 100.0 - count as f64 * penalty;
    let bottleneck_score =
        100.0 - analysis.bottlenecks.iter().map(|bottleneck| bottleneck.severity * 20.0).sum::<f64>();
    let scores = penalized(analysis.patterns.len(), 10.0)
        + bottleneck_score
        + penalized(analysis.anomalies.len(), 5.0);
    let score = (scores / 3.0).clamp(0.0, 100.0);
    let status = match score {
        90.0.. => "excellent",
        75.0.. => "good",
        60.0.. => "fair",
        40.0.. => "poor",
        _ => "critical",
    };
    let critical =
        analysis.bottlenecks.iter().filter(|bottleneck| bottleneck.severity > CRITICAL_SEVERITY).count();
    let recommendations =
        analysis.bottlenecks.iter().take(2).map(|bottleneck| Value::from(bottleneck.reason.as_str()));
    value!({
        "health_score": score,
        "health_status": status,
        "total_patterns": (analysis.patterns.len()),
        "total_bottlenecks": (analysis.bottlenecks.len()),
        "total_anomalies": (analysis.anomalies.len()),
        "critical_issues": critical,
        "top_recommendations": (recommendations.collect::<Vec<_>>()),
    })
}

/// Returns the trends keyed by `edge:resource`. Slopes are in percent per second.
pub(super) fn trends(trends: &[Trend]) -> Value {
    let trends = trends.iter().map(|trend| {
        let slope = trend.per_hour * 100.0 / 3600.0;
        let direction = match slope {
            0.1.. => "increasing",
            ..=-0.1 => "decreasing",
            _ => "stable",
        };
        let key = Text::from(format!("{}:{}", trend.key.edge_node(), trend.key.resource_type()));
        (key, value!({"trend_slope": slope, "trend_direction": direction, "confidence": (trend.confidence)}))
    });
    trends.collect::<Map>().into()
}

/// Converts the warming metrics. A correct prediction counts as successful, an incorrect one as a false positive.
pub(super) fn warming_metrics(metrics: &Value) -> Value {
    let number = |value: &Value, name: &str| value.get(name).and_then(Value::as_f64).unwrap_or_default();
    let strategies = metrics.get("strategies").and_then(Value::as_list).unwrap_or_default();
    // All strategies are evaluated on the same predictions.
    let reference =
        strategies.iter().max_by(|a, b| number(a, "evaluated").total_cmp(&number(b, "evaluated")));
    let evaluated = reference.map_or(0.0, |strategy| number(strategy, "evaluated"));
    let successful = reference.map_or(0.0, |strategy| (number(strategy, "came_true") * evaluated).round());
    let missed = number(metrics, "cold_uses");
    let ratio = |part: f64, rest: f64| if part + rest > 0.0 { part / (part + rest) } else { 0.0 };
    let precision = ratio(successful, evaluated - successful);
    let recall = ratio(successful, missed);
    let f1 = if precision + recall > 0.0 { 2.0 * precision * recall / (precision + recall) } else { 0.0 };
    value!({
        "predictions_made": evaluated,
        "successful_predictions": successful,
        "false_positives": (evaluated - successful),
        "missed_predictions": missed,
        "precision": precision,
        "recall": recall,
        "f1_score": f1,
        "warmed_nodes": [],
        "current_decisions": [],
    })
}

/// Returns the original events in order, each extended with its hybrid timestamp.
pub(super) fn ordered_events(ordered: &Value, at: Hlc, host: &str) -> Value {
    let events = ordered.as_list().unwrap_or_default().iter().zip(0_u64..).map(|(entry, position)| {
        let event = entry.get("event").cloned().unwrap_or_default();
        let mut event = event.into_map().unwrap_or_else(|other| Map::from_iter([("event".into(), other)]));
        event.insert("hlc_timestamp", value!([(at.millis), position, host]));
        event.insert("hlc_time", at.millis);
        event.insert("hlc_counter", position);
        event.insert("hlc_node", host);
        Value::from(event)
    });
    events.collect()
}

/// Returns `map` without `fields`.
pub(super) fn without_fields(map: Value, fields: &[&str]) -> Value {
    match map.into_map() {
        Ok(map) => {
            let remaining = map.into_iter().filter(|(name, _)| !fields.contains(&name.as_str()));
            remaining.collect::<Map>().into()
        }
        Err(other) => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_analysis_is_excellent() {
        let summary = analysis_summary(&Analysis::default());
        assert_eq!(summary.get("health_score"), Some(&value!(100.0)));
        assert_eq!(summary.get("health_status"), Some(&value!("excellent")));
    }

    #[test]
    fn events_keep_their_fields() {
        let ordered = value!([{"id": "a", "position": 0, "duplicate": false, "event": {"id": "a", "v": 1}}]);
        let at = Hlc { millis: 5, ..Hlc::default() };
        let expected = value!([{
            "id": "a", "v": 1, "hlc_timestamp": [5, 0, "h"], "hlc_time": 5, "hlc_counter": 0, "hlc_node": "h"
        }]);
        assert_eq!(ordered_events(&ordered, at, "h"), expected);
    }
}
