//! Translates hosts and parts into the candidates and requests of the placer.

use kailash_core::{
    Text,
    workflow::{PlaceRules, ResourceAmounts},
};

use crate::{
    directory::HostProfile,
    orchestration::{Assignment, ClusterView, PartId, PartSpec},
    placement::{Candidate, PlacementRequest},
};

/// The priority of a part whose rules name none.
const DEFAULT_PRIORITY: u8 = 5;

/// Returns the members of the cluster as candidates, with the parts that they own as workloads named `FLOW/NODE`.
#[must_use]
pub fn candidates(view: &ClusterView) -> Vec<Candidate> {
    let members = view.hosts.iter().map(|(id, host)| {
        let (profile, unavailable) = match &host.profile {
            Some(profile) => (HostProfile::clone(&profile.value), host.unavailable.clone()),
            None => (HostProfile::default(), Some("on a release that cannot run placed flows".into())),
        };
        // The parts of an heir reserve resources in place of those that they replace.
        let owned = view
            .parts
            .iter()
            .filter(|(part, stored)| stored.value.owner == *id && view.heir_of(part).is_none());
        let workloads = owned
            .filter_map(|(part, stored)| {
                Some((workload_name(part), reservation(spec_of(view, part)?, &stored.value)))
            })
            .collect();
        Candidate {
            profile: HostProfile { id: id.clone(), ..profile },
            unavailable,
            load: host.load.clone(),
            workloads,
        }
    });
    members.collect()
}

/// Returns the placement request of an existing part, or `None` if its flow was removed.
#[must_use]
pub fn part_request(view: &ClusterView, part: &PartId) -> Option<PlacementRequest> {
    request_among(view, part, |id| view.parts.get(id).map(|stored| &*stored.value))
}

/// Like [`part_request`], with the assignments that `assignment_of` returns.
pub(super) fn request_among<'a>(
    view: &ClusterView,
    part: &PartId,
    assignment_of: impl Fn(&PartId) -> Option<&'a Assignment>,
) -> Option<PlacementRequest> {
    let flow = &view.flow_of(part)?.value;
    let spec = flow.parts.get(&part.part)?;
    let sibling = |name: &Text| PartId { part: name.clone(), ..part.clone() };
    let mut rules = spec.rules.clone();
    // The rule binds both parts, whichever of them states it.
    let avoided = flow.parts.iter().filter(|(name, other)| {
        **name != part.part
            && (spec.rules.apart_from.contains(name) || other.rules.apart_from.contains(&part.part))
    });
    rules.apart_from = avoided.map(|(name, _)| workload_name(&sibling(name))).collect();
    if let Some(host) = assignment_of(part).and_then(|assignment| assignment.preferred.clone()) {
        rules.prefer = vec![host];
    }
    let neighbours = spec.neighbours.iter().filter_map(|name| assignment_of(&sibling(name)));
    Some(PlacementRequest {
        workload: workload_name(part),
        rules,
        node_types: spec.node_types.clone(),
        peers: neighbours.map(|neighbour| neighbour.owner.clone()).collect(),
        ..PlacementRequest::default()
    })
}

pub(super) fn workload_name(part: &PartId) -> Text {
    part.to_string().into()
}

pub(super) fn spec_of<'a>(view: &'a ClusterView, part: &PartId) -> Option<&'a PartSpec> {
    view.flow_of(part)?.value.parts.get(&part.part)
}

pub(super) fn priority(rules: &PlaceRules) -> u8 {
    rules.priority.unwrap_or(DEFAULT_PRIORITY)
}

/// Returns what a part reserves on its owner. A suspended part reserves nothing, but others still keep apart from it.
pub(super) fn reservation(spec: &PartSpec, assignment: &Assignment) -> ResourceAmounts {
    if assignment.suspended.is_some() { ResourceAmounts::new() } else { spec.rules.resources.clone() }
}
