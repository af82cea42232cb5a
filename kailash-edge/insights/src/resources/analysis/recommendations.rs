//! Derives recommendations from the findings of an analysis.

use super::findings::{Analysis, PatternKind, Recommendation, Trend};

/// A resource that will be full within this time gets a recommendation.
const WARNING_HORIZON_HOURS: f64 = 24.0;

pub(crate) fn recommendations(analysis: &Analysis, trends: &[Trend]) -> Vec<Recommendation> {
    let mut advice = Vec::new();
    let mut recommend = |action: &str, target: String, urgency: f64, reason: String| {
        advice.push(Recommendation {
            action: action.to_owned(),
            target,
            urgency: urgency.clamp(0.0, 1.0),
            reason,
        });
    };
    for finding in &analysis.bottlenecks {
        recommend(
            "add capacity or move work away",
            finding.key.to_string(),
            0.7 + 0.3 * finding.severity,
            finding.reason.clone(),
        );
    }
    for trend in
        trends.iter().filter(|trend| !analysis.bottlenecks.iter().any(|finding| finding.key == trend.key))
    {
        if let Some(hours) = trend.hours_until_full.filter(|hours| *hours <= WARNING_HORIZON_HOURS) {
            let reason = format!(
                "{} grows by {:.1} points per hour and will be full in {hours:.1} hours",
                trend.key,
                trend.per_hour * 100.0
            );
            recommend(
                "plan for more capacity",
                trend.key.to_string(),
                0.7 - 0.3 * hours / WARNING_HORIZON_HOURS,
                reason,
            );
        }
    }
    for finding in &analysis.fragmentation {
        recommend(
            "consolidate the free capacity on one edge node",
            finding.resource_type.clone(),
            0.6,
            finding.reason.clone(),
        );
    }
    for finding in &analysis.imbalance {
        let action = format!("move work from {} to {}", finding.busiest, finding.idlest);
        recommend(&action, finding.resource_type.clone(), finding.difference / 2.0, finding.reason.clone());
    }
    for finding in analysis.patterns.iter().filter(|finding| finding.pattern_type == PatternKind::Periodic) {
        recommend("scale on a schedule", finding.key.to_string(), 0.2, finding.reason.clone());
    }
    advice.sort_by(|left, right| right.urgency.total_cmp(&left.urgency));
    advice
}
