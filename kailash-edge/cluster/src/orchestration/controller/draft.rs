//! The assignments and reservations as they will be after the writes of one plan.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kailash_core::Text;

use super::requests::{candidates, request_among, reservation, spec_of, workload_name};
use crate::{
    orchestration::{Assignment, ClusterView, Migration, PartId, ViewChange, Workload},
    placement::{Candidate, PlacementRequest},
};

/// A plan in the making.
pub(super) struct PlanDraft<'a> {
    pub(super) view: &'a ClusterView,
    /// The assignments of the deployed flows whose records are all readable.
    parts: BTreeMap<PartId, Arc<Assignment>>,
    /// The members. A part that is moving reserves its resources on the target, too.
    candidates: Vec<Candidate>,
    /// The parts that an active migration names.
    moving: BTreeSet<PartId>,
}

impl<'a> PlanDraft<'a> {
    pub(super) fn new(view: &'a ClusterView) -> Self {
        let deployed =
            view.parts.iter().filter(|(id, _)| view.flow_of(id).is_some() && !view.is_unreadable(id));
        let parts = deployed.map(|(id, stored)| (id.clone(), Arc::clone(&stored.value))).collect();
        let mut draft = Self { view, parts, candidates: candidates(view), moving: BTreeSet::new() };
        for migration in view.migrations.values().map(|stored| &stored.value).filter(|m| m.is_active()) {
            let destination = migration.move_target().host;
            for id in parts_named(view, migration) {
                if let Some((spec, host)) = spec_of(view, &id).zip(draft.candidate_mut(&destination)) {
                    host.workloads.insert(workload_name(&id), spec.rules.resources.clone());
                }
                draft.moving.insert(id);
            }
        }
        draft
    }

    pub(super) fn candidates(&self) -> &[Candidate] {
        &self.candidates
    }

    pub(super) fn parts(&self) -> &BTreeMap<PartId, Arc<Assignment>> {
        &self.parts
    }

    pub(super) fn is_moving(&self, id: &PartId) -> bool {
        self.moving.contains(id)
    }

    pub(super) fn request(&self, id: &PartId) -> Option<PlacementRequest> {
        request_among(self.view, id, |id| self.parts.get(id).map(|assignment| &**assignment))
    }

    /// Returns the members that can receive a copy now: those that hold a lease.
    pub(super) fn leaseholders(&self) -> Vec<Candidate> {
        self.candidates
            .iter()
            .filter(|host| self.view.leases.contains_key(&host.profile.id))
            .cloned()
            .collect()
    }

    /// Sets the assignment of a part, and its reservation.
    pub(super) fn assign(&mut self, id: &PartId, assignment: Assignment) {
        // A part that has an heir reserves nothing, and a part of that heir may have its name.
        if self.view.heir_of(id).is_none() {
            self.unassign(id);
            if let Some((spec, owner)) = spec_of(self.view, id).zip(self.candidate_mut(&assignment.owner)) {
                owner.workloads.insert(workload_name(id), reservation(spec, &assignment));
            }
        }
        self.parts.insert(id.clone(), Arc::new(assignment));
    }

    pub(super) fn unassign(&mut self, id: &PartId) {
        if let Some(owner) = self.parts.remove(id).and_then(|old| self.candidate_mut(&old.owner)) {
            owner.workloads.remove(&workload_name(id));
        }
    }

    /// Applies `change` to the assignment of a part.
    pub(super) fn edit(&mut self, id: &PartId, change: impl FnOnce(&mut Assignment)) {
        let Some(current) = self.parts.get(id) else {
            return;
        };
        let mut next = Assignment::clone(current);
        change(&mut next);
        if next != **current {
            self.assign(id, next);
        }
    }

    /// Returns the writes that turn the assignments of the view into those of the draft.
    pub(super) fn into_changes(self) -> Vec<ViewChange> {
        let stored = &self.view.parts;
        let removed = stored
            .keys()
            .filter(|id| !self.parts.contains_key(*id) && !self.view.is_unreadable(id))
            .map(|id| (id, None));
        let changed =
            self.parts.iter().filter(|(id, next)| stored.get(*id).is_none_or(|old| old.value != **next));
        let mut writes: Vec<_> =
            removed.chain(changed.map(|(id, next)| (id, Some(Assignment::clone(next))))).collect();
        // Resources are freed before they are taken.
        writes.sort_by_key(|(_, next)| next.as_ref().is_some_and(|next| next.suspended.is_none()));
        let expected = |id: &PartId| stored.get(id).map(|old| old.revision);
        writes
            .into_iter()
            .map(|(id, value)| ViewChange::Part { id: id.clone(), expected: expected(id), value })
            .collect()
    }

    fn candidate_mut(&mut self, host: &Text) -> Option<&mut Candidate> {
        self.candidates.iter_mut().find(|candidate| candidate.profile.id == *host)
    }
}

/// Iterates over the parts among the workloads of `migration`.
pub(super) fn parts_named(view: &ClusterView, migration: &Migration) -> impl Iterator<Item = PartId> {
    migration.request.workloads.iter().filter_map(|workload| match workload {
        Workload::Node { flow, node } => view.part_of(flow, node),
        _ => None,
    })
}
