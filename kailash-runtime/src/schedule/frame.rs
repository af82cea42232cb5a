//! Frames: the state of one pass through a scope, such as the workflow, a cycle iteration or a foreach item.

use std::sync::Mutex;

use kailash_core::{Error, RunId, Step, Text, UnitId, Value, locks::MutexExt, node::UnitKey};

use super::interruption::{Interruption, SagaProgress};
use crate::plan::{InputPlan, InputSources, Plan, ScopePlan, UnitPlan, UnitWork, WirePlan, WireSource};

/// The status of a node in a frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MemberStatus {
    /// Not started, or still running.
    #[default]
    Pending,
    /// The node completed.
    Done,
    /// No branch led to the node, or a dependency failed.
    Skipped,
    /// The node failed.
    Failed,
}

/// One pass through a scope.
pub(crate) struct Frame {
    pub(crate) scope: u32,
    /// The unit that opened it. An abandoned item whose sagas still compensate has none.
    pub(crate) parent: Option<UnitKey>,
    pub(crate) iteration: u32,
    pub(crate) item: u32,
    /// The number of units that have not finished.
    pub(crate) remaining: u32,
    /// For each unit, the number of predecessors that it still waits for.
    pub(crate) pending_dependencies: Vec<u32>,
    pub(crate) slots: Vec<Option<Value>>,
    /// The status of each member.
    pub(crate) status: Vec<MemberStatus>,
    /// Values passed in by the enclosing scope.
    pub(crate) outer: Vec<Option<Value>>,
    /// Marks the entries of `outer` that are absent because their source node failed. Empty if there are none.
    pub(crate) lost: Vec<bool>,
    /// The slots of the previous iteration.
    pub(crate) previous: Vec<Option<Value>>,
    /// For each slot, the number of remaining reads. Empty if all values are retained.
    pub(crate) reads: Vec<u32>,
    /// Marks the units that are skipped because a dependency failed. Empty if there are none.
    pub(crate) poisoned: Vec<bool>,
    pub(crate) failed: bool,
    /// The failure to return as a value when the frame finishes. Of several, the one with the lowest unit id.
    pub(crate) caught: Option<Box<CaughtFailure>>,
    /// The frames that its units opened.
    pub(crate) children: Vec<u32>,
    /// Why only the sagas in it still run.
    pub(crate) interruption: Option<Interruption>,
    pub(crate) saga_progress: SagaProgress,
}

/// A failure that is returned as a value.
pub(crate) struct CaughtFailure {
    /// The unit's id.
    pub(crate) unit: String,
    pub(crate) error: Error,
}

impl Frame {
    pub(crate) fn open(
        scope: u32,
        plan: &ScopePlan,
        parent: Option<UnitKey>,
        outer: Vec<Option<Value>>,
    ) -> Self {
        Self {
            scope,
            parent,
            iteration: 0,
            item: 0,
            remaining: u32::try_from(plan.units.len()).unwrap_or(u32::MAX),
            pending_dependencies: plan.dependency_counts.clone(),
            slots: vec![None; plan.slots as usize],
            status: vec![MemberStatus::Pending; plan.members.len()],
            outer,
            lost: Vec::new(),
            previous: Vec::new(),
            reads: Vec::new(),
            poisoned: Vec::new(),
            failed: false,
            caught: None,
            children: Vec::new(),
            interruption: None,
            saga_progress: SagaProgress::NotBegun,
        }
    }
}

impl Frame {
    /// Returns whether a connection has no value because its source node failed.
    pub(crate) fn is_lost(&self, plan: &ScopePlan, from: WireSource) -> bool {
        match from {
            WireSource::Slot(slot) if self.failed => {
                let mut members = plan.members.iter().zip(&self.status);
                members
                    .any(|(member, status)| *status == MemberStatus::Failed && member.slots.contains(&slot))
            }
            WireSource::Outer(index) => self.lost.get(index as usize) == Some(&true),
            _ => false,
        }
    }

    /// Returns, for each of the `inputs` that a cycle passes to its inner scope, whether it is lost.
    pub(crate) fn lost_inputs(&self, plan: &ScopePlan, inputs: &[InputPlan]) -> Vec<bool> {
        if !self.failed && self.lost.is_empty() {
            return Vec::new();
        }
        let is_lost = |input: &InputPlan| match &input.sources {
            InputSources::One(WirePlan { from, .. }) => self.is_lost(plan, *from),
            InputSources::None | InputSources::Many(_) => false,
        };
        inputs.iter().map(is_lost).collect()
    }

    /// Marks units that depend on a failed unit.
    pub(crate) fn poison(&mut self, units: &[u32]) {
        self.poisoned.resize(self.pending_dependencies.len(), false);
        for unit in units {
            self.poisoned[*unit as usize] = true;
        }
    }

    /// Sets the status of a unit's nodes that are still pending.
    #[inline]
    pub(crate) fn mark(&mut self, unit: &UnitPlan, status: MemberStatus) {
        for member in &mut self.status[unit.members.start as usize..unit.members.end as usize] {
            if *member == MemberStatus::Pending {
                *member = status;
            }
        }
    }
}

/// The origin of each frame, used to build unit ids. It is separate from the schedule because running bodies query it.
#[derive(Default)]
pub(crate) struct FrameLineage(Mutex<Vec<FrameOrigin>>);

#[derive(Clone, Copy)]
struct FrameOrigin {
    scope: u32,
    parent: Option<UnitKey>,
    iteration: u32,
    item: u32,
}

impl FrameLineage {
    /// Records the origin of the next frame.
    pub(crate) fn add(&self, frame: &Frame) {
        let Frame { scope, parent, iteration, item, .. } = *frame;
        self.0.locked().push(FrameOrigin { scope, parent, iteration, item });
    }

    /// Returns the scope of frame `number`.
    pub(crate) fn scope(&self, number: u32) -> Option<u32> {
        self.0.locked().get(number as usize).map(|origin| origin.scope)
    }

    /// Returns the key of the node `member` within a multi-node unit, or `unit` if there is no such member.
    pub(crate) fn member(&self, plan: &Plan, unit: UnitKey, member: Option<&Text>) -> UnitKey {
        let scope = self.scope(unit.frame).map(|scope| &plan.scopes[scope as usize]);
        let (Some(scope), Some(member)) = (scope, member) else { return unit };
        let members = scope.units[unit.node as usize].members.clone();
        let matched = members.into_iter().find(|index| scope.members[*index as usize].id == *member);
        matched.map_or(unit, |index| UnitKey { node: scope.member_number(index), ..unit })
    }

    /// Returns the full id of a unit.
    pub(crate) fn unit_id(&self, run: RunId, plan: &Plan, unit: UnitKey) -> UnitId {
        let origins = self.0.locked();
        let mut path: Vec<Step> = Vec::new();
        let mut current = Some(unit);
        while let Some(unit) = current {
            let Some(origin) = origins.get(unit.frame as usize) else { break };
            let scope = &plan.scopes[origin.scope as usize];
            let node: Text = scope.unit_name(unit.node).clone();
            let step = Step { node, iteration: origin.iteration, item: origin.item };
            // A cycle is not a node: its members inherit its item, and its step is kept only to record an outer
            // iteration.
            let is_cycle = scope
                .units
                .get(unit.node as usize)
                .is_some_and(|unit| matches!(unit.work, UnitWork::Cycle(_)));
            match path.last_mut() {
                Some(inner_step) if is_cycle && step.iteration == 0 => inner_step.item = step.item,
                _ => path.push(step),
            }
            current = origin.parent;
        }
        path.reverse();
        UnitId { run, path }
    }
}
