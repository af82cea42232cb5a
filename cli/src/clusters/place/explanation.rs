//! Formats the response of `POST /placement`: the host of each part, and the verdict on every host.

use kailash_edge::placement::ScorePart;
use kailash_host_api::placement::{PartPlacement, PlacementResponse};

use crate::terminal::term::aligned;

/// Returns whether some host is eligible for every part.
pub(super) fn is_complete(placement: &PlacementResponse) -> bool {
    placement.parts.iter().all(|part| part.chosen.is_some())
}

/// Returns a line for each part. The verdicts follow it with `explains`, and always if no host is eligible.
pub(super) fn lines(placements: &[PlacementResponse], explains: bool) -> Vec<String> {
    let parts = || placements.iter().flat_map(|flow| flow.parts.iter().map(move |part| (flow, part)));
    let headings =
        aligned(parts().map(|(flow, part)| [format!("{}/{}", flow.name, part.name), choice(part)]));
    let mut lines = Vec::new();
    for (heading, (_, part)) in headings.into_iter().zip(parts()) {
        lines.push(heading);
        if explains || part.chosen.is_none() {
            lines.extend(verdicts(part));
        }
    }
    lines
}

fn choice(part: &PartPlacement) -> String {
    match (&part.host, &part.chosen) {
        (Some(host), Some(best)) if host != best => format!("{host} ({best} ranks best now)"),
        (Some(host), None) => format!("{host} (no host is eligible now)"),
        (_, Some(host)) => host.to_string(),
        (None, None) => "no host is eligible".to_owned(),
    }
}

fn verdicts(part: &PartPlacement) -> Vec<String> {
    let mut lines = Vec::new();
    for verdict in &part.hosts {
        let word = if part.chosen.as_ref() == Some(&verdict.host) { "chosen" } else { "eligible" };
        let summary =
            verdict.score.map_or_else(|| "rejected".to_owned(), |score| format!("{word}, score {score:.2}"));
        lines.extend(aligned([[format!("  {}: {summary}", verdict.host)]]));
        let rejections = verdict
            .rejections
            .iter()
            .map(|broken| [format!("    {}", broken.rule), broken.reason.to_string()]);
        lines.extend(aligned(rejections));
        lines.extend(aligned(verdict.scores.iter().map(
            |ScorePart { name, score, weight, reason, .. }| {
                [format!("    {name}"), format!("{score:.2} × {weight:.2}"), reason.to_string()]
            },
        )));
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn placement() -> PlacementResponse {
        let score = |name, score, weight, reason| json!({ "name": name, "score": score, "weight": weight, "reason": reason });
        let rejected = json!({
            "host": "edge-3", "scores": [], "rejections": [{ "rule": "zones", "reason": "not in\u{1b}[2J gdpr" }],
        });
        let hosts = json!([
            {
                "host": "edge-2", "score": 0.8, "rejections": [],
                "scores": [score("latency", 1.0, 0.6, "0.4 ms to edge-1"), score("load", 0.5, 0.4, "50 % CPU")],
            },
            { "host": "edge-1", "score": 0.5, "scores": [], "rejections": [] },
            rejected,
        ]);
        let parts = json!([
            { "name": "count", "host": "edge-1", "chosen": "edge-2", "hosts": hosts },
            { "name": "log", "hosts": [rejected] },
        ]);
        serde_json::from_value(json!({ "name": "ticks", "parts": parts })).unwrap()
    }

    #[test]
    fn part_without_a_host_is_always_explained() {
        let expected = [
            "ticks/count  edge-1 (edge-2 ranks best now)",
            "ticks/log    no host is eligible",
            "  edge-3: rejected",
            "    zones  not in\\u{1b}[2J gdpr",
        ];
        assert_eq!(lines(&[placement()], false), expected);
        assert!(!is_complete(&placement()));
    }

    #[test]
    fn explanation_has_the_scores_of_each_host() {
        let expected = [
            "  edge-2: chosen, score 0.80",
            "    latency  1.00 × 0.60  0.4 ms to edge-1",
            "    load     0.50 × 0.40  50 % CPU",
            "  edge-1: eligible, score 0.50",
            "  edge-3: rejected",
        ];
        assert_eq!(lines(&[placement()], true)[1..6], expected);
    }
}
