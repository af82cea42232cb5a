//! Interprets the verdicts of the placer: which broken rules pass by themselves, and which make a part move.

use kailash_core::Text;

use crate::placement::{Candidate, Explanation, HostVerdict, PlacementRequest, Rejection, explain};

pub(super) const CAPACITY: &str = "capacity";
const LOAD: &str = "load";
const HEALTH: &str = "health";

/// The rules that depend on the momentary state of a host. Failover deals with a host that stays down.
const TRANSIENT: [&str; 3] = [LOAD, HEALTH, "availability"];

/// The rules that say where data may be stored.
const RESIDENCY: [&str; 4] = ["zones", "hosts", "labels", "regions"];

/// Like [`explain`], but ignores the use of CPU and memory if that is all that keeps the workload from having a host.
/// A busy host comes before a saturated one.
#[must_use]
pub fn explain_leniently(candidates: &[Candidate], request: &PlacementRequest) -> Explanation {
    let strict = explain(candidates, request);
    if strict.chosen.is_some() {
        return strict;
    }
    let relax = |waived: &[&str]| {
        let is_excused = |verdict: &HostVerdict| {
            verdict.rejections.iter().all(|broken| waived.contains(&broken.rule.as_str()))
        };
        if !strict.hosts.iter().any(is_excused) {
            return None;
        }
        let mut candidates = candidates.to_vec();
        for candidate in &mut candidates {
            if verdict_on(&strict, &candidate.profile.id).is_some_and(is_excused) {
                candidate.load.cpu = None;
                candidate.load.memory = None;
            }
        }
        Some(explain(&candidates, request)).filter(|relaxed| relaxed.chosen.is_some())
    };
    relax(&[LOAD]).or_else(|| relax(&[LOAD, HEALTH])).unwrap_or(strict)
}

pub(super) fn verdict_on<'a>(explanation: &'a Explanation, host: &Text) -> Option<&'a HostVerdict> {
    explanation.hosts.iter().find(|verdict| verdict.host == *host)
}

/// Iterates over the hosts that break no rule, the best first.
pub(super) fn eligible(explanation: &Explanation) -> impl Iterator<Item = &HostVerdict> {
    explanation.hosts.iter().filter(|verdict| verdict.rejections.is_empty())
}

/// Iterates over the broken rules that stay broken until a config or a placement changes.
pub(super) fn lasting_rejections(verdict: &HostVerdict) -> impl Iterator<Item = &Rejection> {
    verdict.rejections.iter().filter(|rejection| !TRANSIENT.contains(&rejection.rule.as_str()))
}

pub(super) fn lacks_capacity(verdict: &HostVerdict) -> bool {
    verdict.rejections.iter().any(|rejection| rejection.rule == CAPACITY)
}

pub(super) fn breaks_residency(verdict: &HostVerdict) -> bool {
    verdict.rejections.iter().any(|rejection| RESIDENCY.contains(&rejection.rule.as_str()))
}
