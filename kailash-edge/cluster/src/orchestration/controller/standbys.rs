//! Adds and removes the standby copies of each part.

use std::collections::BTreeMap;

use kailash_core::Text;

use super::{
    draft::PlanDraft,
    verdicts::{CAPACITY, breaks_residency, eligible, explain_leniently, lasting_rejections, verdict_on},
};
use crate::{
    orchestration::{Assignment, ClusterView, CopyState, PartId},
    placement::{Explanation, PlacementRequest, explain},
};

/// The number of standbys of a part whose rules name none.
const DEFAULT_STANDBYS: u8 = 1;

/// With fewer voters, the loss of a host is the loss of the majority, so no standby could take over.
const MIN_VOTERS: usize = 3;

/// Whether a host may hold a copy.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CopyFitness {
    /// The host could run the part.
    Fit,
    /// The host has no lease. Its copy does not count, and may recover.
    Absent,
    /// The host has left the cluster or must not run the part. Its copy is better than none.
    Unfit,
    /// The host must not store the data.
    Forbidden,
}

/// Gives each part the standbys that its rules ask for, and clears the targets of migrations that have ended.
pub(super) fn maintain(draft: &mut PlanDraft<'_>) {
    let view = draft.view;
    for (id, current) in draft.parts().clone() {
        let mut next = Assignment::clone(&current);
        next.target
            .take_if(|target| view.migrations.get(&target.migration).is_none_or(|m| !m.value.is_active()));
        // While the owner is gone, its standbys may be all that is left of the state.
        if next.epoch > 0
            && view.leases.contains_key(&next.owner)
            && let Some(request) = draft.request(&id)
        {
            adjust(draft, &id, &request, &mut next);
        }
        draft.edit(&id, |assignment| *assignment = next);
    }
}

fn adjust(draft: &PlanDraft<'_>, id: &PartId, request: &PlacementRequest, assignment: &mut Assignment) {
    let view = draft.view;
    let wanted =
        if view.voters < MIN_VOTERS { 0 } else { request.rules.standbys.unwrap_or(DEFAULT_STANDBYS).into() };
    let explanation = explain(draft.candidates(), request);
    let fitness: BTreeMap<_, _> =
        assignment.standbys.keys().map(|host| (host.clone(), fitness(view, &explanation, host))).collect();
    let is_fit = |host: &Text| fitness.get(host) == Some(&CopyFitness::Fit);
    if !draft.is_moving(id) && assignment.target.is_none() {
        remove_unfit(assignment, &fitness, wanted);
        let ranked = explanation.hosts.iter().map(|verdict| &verdict.host);
        let best: Vec<_> = ranked
            .filter(|host| is_fit(host) && assignment.standbys.get(*host) == Some(&CopyState::InSync))
            .take(wanted)
            .collect();
        if best.len() == wanted {
            assignment.standbys.retain(|host, _| best.contains(&host));
        }
    }
    // The target of a migration may be paused or lazy, and then never gets in sync.
    let is_target = |host: &Text| assignment.target.as_ref().is_some_and(|target| target.host == *host);
    let counted = assignment.standbys.iter().filter(|(host, state)| {
        is_fit(host) && (**state == CopyState::InSync || **state == CopyState::Joining && !is_target(host))
    });
    for _ in counted.count()..wanted {
        let Some(host) = choose_host(draft, request, assignment) else {
            break;
        };
        assignment.standbys.insert(host, CopyState::Joining);
    }
}

fn fitness(view: &ClusterView, explanation: &Explanation, host: &Text) -> CopyFitness {
    // Without a profile, the verdict says nothing about where the host is.
    let has_profile = view.hosts.get(host).is_some_and(|member| member.profile.is_some());
    match verdict_on(explanation, host).filter(|_| has_profile) {
        None => CopyFitness::Unfit,
        Some(verdict) if breaks_residency(verdict) => CopyFitness::Forbidden,
        // A copy reserves nothing.
        Some(verdict) if lasting_rejections(verdict).any(|broken| broken.rule != CAPACITY) => {
            CopyFitness::Unfit
        }
        Some(_) if view.leases.contains_key(host) => CopyFitness::Fit,
        Some(_) => CopyFitness::Absent,
    }
}

/// Removes the copies that break a rule, except the last one that is in sync.
fn remove_unfit(assignment: &mut Assignment, fitness: &BTreeMap<Text, CopyFitness>, wanted: usize) {
    let has = |host: &Text, expected| fitness.get(host) == Some(&expected);
    let is_covered = wanted == 0 || assignment.in_sync().any(|host| has(host, CopyFitness::Fit));
    assignment.standbys.retain(|host, state| {
        let is_needed = *state == CopyState::InSync && !is_covered;
        !has(host, CopyFitness::Forbidden) && (is_needed || !has(host, CopyFitness::Unfit))
    });
}

/// Returns the host for another copy: a preferred one, or else the best of those that hold the fewest copies.
fn choose_host(draft: &PlanDraft<'_>, request: &PlacementRequest, assignment: &Assignment) -> Option<Text> {
    let mut hosts = draft.leaseholders();
    hosts.retain(|host| !assignment.involves(&host.profile.id));
    let explanation = explain_leniently(&hosts, request);
    let prefer = &request.rules.prefer;
    let chosen = eligible(&explanation).map(|verdict| &verdict.host).min_by_key(|host| {
        let copies = draft.parts().values().filter(|other| other.standbys.contains_key(*host)).count();
        (prefer.iter().position(|preferred| preferred == *host).unwrap_or(prefer.len()), copies)
    });
    chosen.cloned()
}
