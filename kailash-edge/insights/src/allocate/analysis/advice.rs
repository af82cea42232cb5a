//! From findings to things to do.

use super::findings::{Analysis, PatternKind, Recommendation, Trend};

/// Hours within which a resource that fills up is worth a warning.
const SOON: f64 = 24.0;

pub(crate) fn recommendations(analysis: &Analysis, trends: &[Trend]) -> Vec<Recommendation> {
    let mut advice = Vec::new();
    let mut advise = |action: &str, target: String, urgency: f64, reason: String| {
        advice.push(Recommendation {
            action: action.to_owned(),
            target,
            urgency: urgency.clamp(0.0, 1.0),
            reason,
        });
    };
    for found in &analysis.bottlenecks {
        advise(
            "add capacity or move work away",
            found.key.to_string(),
            0.7 + 0.3 * found.severity,
            found.reason.clone(),
        );
    }
    for trend in
        trends.iter().filter(|trend| !analysis.bottlenecks.iter().any(|found| found.key == trend.key))
    {
        if let Some(hours) = trend.hours_until_full.filter(|hours| *hours <= SOON) {
            let reason = format!(
                "{} grows by {:.1} points an hour, and is full in {hours:.1} hours",
                trend.key,
                trend.per_hour * 100.0
            );
            advise("plan for more capacity", trend.key.to_string(), 0.7 - 0.3 * hours / SOON, reason);
        }
    }
    for found in &analysis.fragmentation {
        advise(
            "gather the free parts on one edge node",
            found.resource_type.clone(),
            0.6,
            found.reason.clone(),
        );
    }
    for found in &analysis.imbalance {
        let action = format!("move work from {} to {}", found.busiest, found.idlest);
        advise(&action, found.resource_type.clone(), found.difference / 2.0, found.reason.clone());
    }
    for found in analysis.patterns.iter().filter(|found| found.pattern_type == PatternKind::Periodic) {
        advise("scale on a schedule", found.key.to_string(), 0.2, found.reason.clone());
    }
    advice.sort_by(|left, right| right.urgency.total_cmp(&left.urgency));
    advice
}
