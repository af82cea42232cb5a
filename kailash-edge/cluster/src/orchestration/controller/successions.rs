//! Completes each succession whose new parts are ready, and withdraws one that takes too long.

use std::collections::BTreeMap;

use kailash_core::{RunId, Text, exec::Monotonic};

use super::draft::PlanDraft;
use crate::orchestration::{CopyState, FlowSpec, PartId, Succession, ViewChange};

/// When this controller first saw each heir.
#[derive(Clone, Debug, Default)]
pub(super) struct SuccessionTimer(BTreeMap<RunId, Monotonic>);

impl SuccessionTimer {
    /// Returns the writes that end successions.
    pub(super) fn decide(&mut self, draft: &PlanDraft<'_>, now: Monotonic) -> Vec<ViewChange> {
        let earlier = std::mem::take(&mut self.0);
        let mut changes = Vec::new();
        for (name, succession) in &draft.view.successions {
            let heir = succession.heir.value.id;
            let since = earlier.get(&heir).copied().unwrap_or(now);
            self.0.insert(heir, since);

            let is_overdue = now.saturating_since(since) >= Succession::MAX_DURATION;
            changes.extend(next_write(draft, name, succession, is_overdue));
        }
        changes
    }
}

/// Returns the write that brings the `succession` of the flow `name` closer to its end, if one is due.
fn next_write(
    draft: &PlanDraft<'_>,
    name: &Text,
    succession: &Succession,
    is_overdue: bool,
) -> Option<ViewChange> {
    let view = draft.view;
    let present = view.flows.get(name)?;
    let heir = &*succession.heir.value;
    let new_name = succession.new_name.as_ref().unwrap_or(name);
    let with = |succession| view.write_flow(name, FlowSpec::clone(&present.value), succession);

    if !succession.is_decided && !has_inherited(draft, new_name, heir) {
        return is_overdue.then(|| with(None));
    }
    if new_name == name {
        return Some(view.write_heir(name, name, heir.clone()));
    }

    Some(match view.flows.get(new_name) {
        Some(renamed) if renamed.value.id == heir.id => {
            ViewChange::Flow { name: name.clone(), expected: Some(present.revision), value: None }
        }
        // Another flow has got that name meanwhile.
        Some(_) => with(None),
        None if succession.is_decided => view.write_heir(new_name, name, heir.clone()),
        None => with(Some(Succession { is_decided: true, ..succession.clone() })),
    })
}

/// Returns whether every part of `heir` has its state, and no standby still copies that. The former copies are deleted
/// afterwards.
fn has_inherited(draft: &PlanDraft<'_>, name: &Text, heir: &FlowSpec) -> bool {
    heir.parts.keys().all(|part| {
        let id = PartId { flow: name.clone(), deployment: heir.id, part: part.clone() };
        let Some(assignment) = draft.parts().get(&id) else { return false };

        // An owner claims the first epoch only with a complete copy.
        let is_copied = assignment.standbys.values().all(|copy| *copy != CopyState::Joining);
        assignment.epoch > 0 && draft.view.leases.contains_key(&assignment.owner) && is_copied
    })
}

/// Seals the present parts that have never started, because their owners may never do so.
pub(super) fn seal_unstarted(draft: &mut PlanDraft<'_>) {
    for (id, assignment) in draft.parts().clone() {
        if let Some(heir) = draft.view.heir_of(&id).filter(|_| assignment.epoch == 0) {
            draft.edit(&id, |assignment| assignment.sealed_for = Some(heir));
        }
    }
}
