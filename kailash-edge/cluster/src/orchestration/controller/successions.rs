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
    let present = draft.view.flows.get(name)?;
    let heir = &*succession.heir.value;
    let replace_with = |flow: Option<&FlowSpec>| ViewChange::Flow {
        name: name.clone(),
        expected: Some(present.revision),
        value: flow.cloned(),
    };
    let withdraw = || replace_with(Some(&present.value));

    if !succession.is_decided && !has_inherited(draft, succession.new_name.as_ref().unwrap_or(name), heir) {
        return is_overdue.then(withdraw);
    }
    let Some(new_name) = &succession.new_name else { return Some(replace_with(Some(heir))) };

    Some(match draft.view.flows.get(new_name) {
        Some(renamed) if renamed.value.id == heir.id => replace_with(None),
        // Another flow has got that name meanwhile.
        Some(_) => withdraw(),
        None if succession.is_decided => {
            ViewChange::Flow { name: new_name.clone(), expected: None, value: Some(heir.clone()) }
        }
        None => ViewChange::Succession {
            name: name.clone(),
            expected: present.revision,
            present: FlowSpec::clone(&present.value),
            value: Succession { is_decided: true, ..succession.clone() },
        },
    })
}

/// Returns whether every part of `heir` has its state, also on its standbys. The former copies are deleted afterwards.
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
