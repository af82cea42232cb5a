//! Finds resources for the parts that wait for them: new parts, suspended parts, and parts that may pre-empt others.

use std::{cmp::Reverse, collections::BTreeMap};

use kailash_core::{Error, Result, Text, workflow::AllocationPolicy};

use super::{
    draft::PlanDraft,
    requests::{priority, spec_of, workload_name},
    verdicts::{eligible, explain_leniently, lacks_capacity, lasting_rejections, verdict_on},
};
use crate::{
    desired::Revised,
    orchestration::{Assignment, ClusterView, FlowSpec, PartId},
    placement::{Candidate, Explanation, PlacementRequest, dominant_share, preemption},
};

/// A part that waits for resources.
struct PendingPart {
    id: PartId,
    request: PlacementRequest,
    /// Whether the part has state on its owner, so that it cannot be assigned elsewhere.
    is_bound: bool,
    /// The number of hosts that it can choose from.
    choices: usize,
}

/// Places all parts of the flow `name` as if it were deployed now, and returns the decision for each part. A part that
/// fits nowhere has no chosen host. If the flow is already deployed, a part keeps its owner unless that breaks a rule.
///
/// # Errors
/// Kind `Invalid`, code `place.rules`, for rules that name a part that does not exist.
pub fn place_flow(view: &ClusterView, name: &Text, flow: &FlowSpec) -> Result<BTreeMap<Text, Explanation>> {
    for (part, spec) in &flow.parts {
        if let Some(unknown) = spec.rules.apart_from.iter().find(|other| !flow.parts.contains_key(*other)) {
            let message =
                format!("`apart_from` of `{name}/{part}` names `{unknown}`, which is no part of the flow");
            return Err(Error::invalid("place.rules", message).with_hint("name a node of the same flow"));
        }
    }
    let deployment = view.flows.get(name).map_or(flow.id, |deployed| deployed.value.id);
    let mut view = view.clone();
    // Every part gets a decision, and none is stored.
    view.unreadable.clear();
    view.successions.remove(name);
    view.flows.insert(name.clone(), Revised::new(0, FlowSpec { id: deployment, ..flow.clone() }));
    let mut draft = PlanDraft::new(&view);
    let mut decisions = BTreeMap::new();
    for part in flow.parts.keys() {
        let id = PartId { flow: name.clone(), deployment, part: part.clone() };
        match judge_in_place(&draft, &id) {
            Some(explanation) => decisions.extend([(id.part, explanation)]),
            None => draft.unassign(&id),
        }
    }
    let placed = admit(&mut draft).into_iter().filter(|(id, _)| id.flow == *name);
    decisions.extend(placed.map(|(id, explanation)| (id.part, explanation)));
    Ok(decisions)
}

/// Returns the decision to leave a part on its owner, if it may stay there.
fn judge_in_place(draft: &PlanDraft<'_>, id: &PartId) -> Option<Explanation> {
    let owner = &draft.parts().get(id)?.owner;
    let explanation = explain_leniently(draft.candidates(), &draft.request(id)?);
    let may_stay = lasting_rejections(verdict_on(&explanation, owner)?).next().is_none();
    may_stay.then(|| Explanation { chosen: Some(owner.clone()), ..explanation })
}

/// Serves the waiting parts one by one. Returns the decisions for those that needed an owner.
pub(super) fn admit(draft: &mut PlanDraft<'_>) -> BTreeMap<PartId, Explanation> {
    let mut queue = pending_parts(draft);
    let mut decisions = BTreeMap::new();
    while let Some(part) = take_next(&mut queue, draft.candidates()) {
        // The neighbours may have been placed since the part was queued.
        let Some(request) = draft.request(&part.id) else {
            continue;
        };
        if part.is_bound {
            admit_on_owner(draft, &part.id, &request);
            continue;
        }
        decisions.insert(part.id.clone(), assign_owner(draft, &part.id, &request));
        for other in
            queue.iter_mut().filter(|other| other.request.rules.apart_from.contains(&request.workload))
        {
            other.choices = count_choices(draft, &other.request);
        }
    }
    decisions
}

fn pending_parts(draft: &PlanDraft<'_>) -> Vec<PendingPart> {
    let mut queue = Vec::new();
    for (name, present) in &draft.view.flows {
        let (name, flow) = match draft.view.successions.get(name) {
            Some(succession) => (succession.new_name.as_ref().unwrap_or(name), &succession.heir),
            None => (name, present),
        };
        for (part, spec) in &flow.value.parts {
            let id = PartId { flow: name.clone(), deployment: flow.value.id, part: part.clone() };
            let may_preempt = spec.rules.policy == Some(AllocationPolicy::Priority);
            let is_bound = match draft.parts().get(&id) {
                None if draft.view.is_unreadable(&id) => continue,
                None => false,
                Some(current) => {
                    let is_free = current.epoch == 0 && !draft.is_moving(&id);
                    let is_suspended = current.suspended.is_some();
                    if is_free && (is_suspended || !draft.view.is_available(&current.owner)) {
                        false
                    } else if is_suspended || may_preempt {
                        true
                    } else {
                        continue;
                    }
                }
            };
            let Some(request) = draft.request(&id) else {
                continue;
            };
            let choices = if is_bound { 0 } else { count_choices(draft, &request) };
            queue.push(PendingPart { id, request, is_bound, choices });
        }
    }
    queue
}

fn count_choices(draft: &PlanDraft<'_>, request: &PlacementRequest) -> usize {
    eligible(&explain_leniently(draft.candidates(), request)).count()
}

/// Removes the part with the highest priority. Ties go to the smallest share, and then to the most constrained part.
fn take_next(queue: &mut Vec<PendingPart>, candidates: &[Candidate]) -> Option<PendingPart> {
    let mut shares = BTreeMap::new();
    let ranked = queue.iter().enumerate().map(|(index, part)| {
        let rules = &part.request.rules;
        let flow = part.id.flow.as_str();
        let belongs = |workload: &Text| workload.strip_prefix(flow).is_some_and(|rest| rest.starts_with('/'));
        let share = match rules.policy {
            Some(AllocationPolicy::FairShare) => {
                *shares.entry(flow).or_insert_with(|| dominant_share(candidates, belongs))
            }
            _ => 0.0,
        };
        (Reverse(priority(rules)), share, (part.choices, Reverse(rules.apart_from.len()), index))
    });
    let (_, _, (_, _, index)) =
        ranked.min_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)).then(a.2.cmp(&b.2)))?;
    Some(queue.remove(index))
}

/// Chooses the owner of a part that has no state yet.
fn assign_owner(draft: &mut PlanDraft<'_>, id: &PartId, request: &PlacementRequest) -> Explanation {
    let mut explanation = explain_leniently(draft.candidates(), request);
    if explanation.chosen.is_none() && preempt(draft, request, None) {
        explanation = explain_leniently(draft.candidates(), request);
    }

    // A part stays where the one that it continues has its files and its dead letters.
    let origin = origin_of(draft.view, id);
    if let Some(origin) = origin
        && eligible(&explanation).any(|verdict| verdict.host == origin.owner)
    {
        explanation.chosen = Some(origin.owner.clone());
    }

    if let Some((host, flow)) = explanation.chosen.clone().zip(draft.view.flow_of(id)) {
        let earlier = draft.parts().get(id).map(|earlier| &**earlier).or(origin);
        let preferred = earlier.and_then(|earlier| earlier.preferred.clone());
        draft.assign(id, Assignment { preferred, ..Assignment::new(host, flow.value.version) });
    }
    explanation
}

/// Returns the assignment of the present part that `id` continues, if `id` is a part of an heir.
fn origin_of<'v>(view: &'v ClusterView, id: &PartId) -> Option<&'v Assignment> {
    let (name, succession) = view.succession_of(id)?;
    let part = succession.origins.get(&id.part)?.clone();
    let origin = PartId { flow: name.clone(), deployment: view.flows.get(name)?.value.id, part };
    Some(&view.parts.get(&origin)?.value)
}

/// Resumes a part that fits on its owner. If it fits on no host, it may pre-empt others there: a failover or a lost
/// write can overcommit a host. If it only fits elsewhere, rebalancing moves it.
fn admit_on_owner(draft: &mut PlanDraft<'_>, id: &PartId, request: &PlacementRequest) {
    let Some(owner) = draft.parts().get(id).map(|assignment| assignment.owner.clone()) else {
        return;
    };
    let explanation = explain_leniently(draft.candidates(), request);
    let fits = verdict_on(&explanation, &owner).is_some_and(|verdict| !lacks_capacity(verdict));
    if fits || explanation.chosen.is_none() && preempt(draft, request, Some(&owner)) {
        draft.edit(id, |assignment| assignment.suspended = None);
    }
}

/// Suspends parts of lower priority, on the host `only` or on any, so that `request` fits. Returns whether it does.
fn preempt(draft: &mut PlanDraft<'_>, request: &PlacementRequest, only: Option<&Text>) -> bool {
    if request.rules.policy != Some(AllocationPolicy::Priority) {
        return false;
    }
    // Suspending a part that moves would not free its reservation on the target.
    let preemptible: BTreeMap<Text, (PartId, u8)> = (draft.parts().iter())
        .filter(|(id, assignment)| assignment.suspended.is_none() && !draft.is_moving(id))
        .filter(|(id, _)| draft.view.heir_of(id).is_none())
        .filter_map(|(id, _)| {
            Some((workload_name(id), (id.clone(), priority(&spec_of(draft.view, id)?.rules))))
        })
        .collect();
    let mut hosts = draft.candidates().to_vec();
    hosts.retain(|host| only.is_none_or(|only| host.profile.id == *only));
    let priority_of = |workload: &Text| preemptible.get(workload).map_or(u8::MAX, |(_, priority)| *priority);
    let Some((host, victims)) = preemption(&hosts, request, priority_of) else {
        return false;
    };
    let reason =
        format!("pre-empted on `{host}` by `{}` (priority {})", request.workload, priority(&request.rules));
    for (id, _) in victims.iter().filter_map(|victim| preemptible.get(victim)) {
        draft.edit(id, |assignment| {
            assignment.suspended = Some(reason.as_str().into());
        });
    }
    true
}
