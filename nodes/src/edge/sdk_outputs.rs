//! Outputs of the edge nodes as the Kailash SDK for Python shapes them: the same findings under its names.

use kailash_core::{Map, Text, Value, value};
use kailash_edge::{
    coordination::state::Hlc,
    resources::analysis::{Analysis, Trend},
};

/// From which severity a shortage counts as critical.
const CRITICAL: f64 = 0.8;

/// What an analysis says in a few figures. The score is the mean of three, each of which starts at 100 and falls with
/// every pattern, shortage and anomaly.
pub(super) fn analysis_summary(found: &Analysis) -> Value {
    let fall = |count: usize, each: f64| 100.0 - count as f64 * each;
    let shortage = 100.0 - found.bottlenecks.iter().map(|found| found.severity * 20.0).sum::<f64>();
    let scores = fall(found.patterns.len(), 10.0) + shortage + fall(found.anomalies.len(), 5.0);
    let score = (scores / 3.0).clamp(0.0, 100.0);
    let status = match score {
        90.0.. => "excellent",
        75.0.. => "good",
        60.0.. => "fair",
        40.0.. => "poor",
        _ => "critical",
    };
    let critical = found.bottlenecks.iter().filter(|found| found.severity > CRITICAL).count();
    let advice = found.bottlenecks.iter().take(2).map(|found| Value::from(found.reason.as_str()));
    value!({
        "health_score": score,
        "health_status": status,
        "total_patterns": (found.patterns.len()),
        "total_bottlenecks": (found.bottlenecks.len()),
        "total_anomalies": (found.anomalies.len()),
        "critical_issues": critical,
        "top_recommendations": (advice.collect::<Vec<_>>()),
    })
}

/// Trends by `edge:resource`; a slope is in percent a second.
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

/// What warming did. A prediction that came true counts as successful, one that did not as false positive.
pub(super) fn warming_metrics(metrics: &Value) -> Value {
    let number = |value: &Value, name: &str| value.get(name).and_then(Value::as_f64).unwrap_or_default();
    let strategies = metrics.get("strategies").and_then(Value::as_list).unwrap_or_default();
    // Every strategy is judged by the same predictions.
    let judged = strategies.iter().max_by(|a, b| number(a, "evaluated").total_cmp(&number(b, "evaluated")));
    let evaluated = judged.map_or(0.0, |strategy| number(strategy, "evaluated"));
    let successful = judged.map_or(0.0, |strategy| (number(strategy, "came_true") * evaluated).round());
    let missed = number(metrics, "cold_uses");
    let share = |part: f64, rest: f64| if part + rest > 0.0 { part / (part + rest) } else { 0.0 };
    let (precision, recall) = (share(successful, evaluated - successful), share(successful, missed));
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

/// Events in their order: each as it was given, with the point in hybrid time that it got.
pub(super) fn ordered_events(ordered: &Value, at: Hlc, host: &str) -> Value {
    let events = ordered.as_list().unwrap_or_default().iter().zip(0_u64..).map(|(told, place)| {
        let event = told.get("event").cloned().unwrap_or_default();
        let mut event = event.into_map().unwrap_or_else(|other| Map::from_iter([("event".into(), other)]));
        event.insert("hlc_timestamp", value!([(at.millis), place, host]));
        event.insert("hlc_time", at.millis);
        event.insert("hlc_counter", place);
        event.insert("hlc_node", host);
        Value::from(event)
    });
    events.collect()
}

/// `map` without some of its fields.
pub(super) fn without(map: Value, fields: &[&str]) -> Value {
    match map.into_map() {
        Ok(map) => {
            let kept = map.into_iter().filter(|(name, _)| !fields.contains(&name.as_str()));
            kept.collect::<Map>().into()
        }
        Err(other) => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_found_is_excellent() {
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
