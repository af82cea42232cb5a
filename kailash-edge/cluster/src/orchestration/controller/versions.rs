//! Rolls the version of each flow out to its parts, one part at a time.

use std::collections::BTreeMap;

use super::draft::PlanDraft;
use crate::{
    desired::{MemberHealth, Rollout, RolloutMember, RolloutStep},
    orchestration::{Assignment, ClusterView, FlowSpec},
};

/// Gives the next parts the version of their flow. A part that does not start with it holds back all others.
pub(super) fn roll_out(draft: &mut PlanDraft<'_>) {
    let view = draft.view;
    for (name, flow) in &view.flows {
        let parts = draft.parts().iter().filter(|(id, _)| id.flow == *name && id.deployment == flow.value.id);
        let members: BTreeMap<_, _> =
            parts.map(|(id, part)| (id.clone(), member(view, &flow.value, part))).collect();
        if let RolloutStep::Update(next) = Rollout::new(flow.value.version, None).step(&members) {
            for id in next {
                draft.edit(&id, |assignment| assignment.version = flow.value.version);
            }
        }
    }
}

fn member(view: &ClusterView, flow: &FlowSpec, assignment: &Assignment) -> RolloutMember<u32> {
    let health = if flow.is_stopped || assignment.suspended.is_some() {
        MemberHealth::Idle
    } else if assignment.running.is_some() && view.leases.contains_key(&assignment.owner) {
        MemberHealth::Healthy
    } else {
        MemberHealth::Unready
    };
    RolloutMember::new(assignment.version, assignment.running, health)
}
