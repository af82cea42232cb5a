//! Completes each succession whose new parts are ready, and withdraws one that takes too long.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{RunId, Text, exec::Monotonic};

use super::draft::PlanDraft;
use crate::orchestration::{CopyState, FlowSpec, PartId, ViewChange};

/// How long a succession may take. The sources of the flow are off meanwhile.
const MAX_DURATION: Duration = Duration::from_secs(120);

/// When this controller first saw each heir.
#[derive(Clone, Debug, Default)]
pub(super) struct SuccessionTimer(BTreeMap<RunId, Monotonic>);

impl SuccessionTimer {
    /// Returns the writes that end successions.
    pub(super) fn decide(&mut self, draft: &PlanDraft<'_>, now: Monotonic) -> Vec<ViewChange> {
        let earlier = std::mem::take(&mut self.0);
        let mut changes = Vec::new();
        for (name, succession) in &draft.view.successions {
            let Some(present) = draft.view.flows.get(name) else { continue };
            let heir = &succession.heir.value;
            let since = earlier.get(&heir.id).copied().unwrap_or(now);
            self.0.insert(heir.id, since);

            let remaining = if has_inherited(draft, name, heir) {
                heir
            } else if now.saturating_since(since) >= MAX_DURATION {
                &present.value
            } else {
                continue;
            };
            let value = Some(FlowSpec::clone(remaining));
            changes.push(ViewChange::Flow { name: name.clone(), expected: Some(present.revision), value });
        }
        changes
    }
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
