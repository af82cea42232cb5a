//! Decides for each node of a pipeline whether it runs or is skipped, although they are scheduled as one unit.

use kailash_core::{
    Error,
    node::{Inputs, UnitKey},
};

use super::{
    frame::{Frame, MemberStatus},
    gather::gather_any,
    state::{ReadyUnit, Schedule, SchedulerEvent},
};
use crate::plan::{BoundParams, PipelinePlan, ScopePlan, UnitPlan, UnitWork};

impl Schedule {
    /// Makes the pipeline `unit` ready, without its skipped nodes. Returns `None` if no node runs or one of them fails.
    pub(super) fn ready_pipeline(&mut self, unit: UnitKey) -> Option<ReadyUnit> {
        let frame = self.frames[unit.frame as usize].as_mut()?;
        let plan = &self.plan.scopes[frame.scope as usize];
        let planned = &plan.units[unit.node as usize];
        let UnitWork::Pipeline(pipeline) = &planned.work else { return None };
        let first = planned.members.start;
        let scope = frame.scope;
        let mut inputs = Inputs::new();
        let gathered = gather_members(frame, plan, planned, pipeline, &self.bound, &mut inputs);
        let key = |index: usize| UnitKey { node: plan.member_number(first + position(index)), ..unit };
        match gathered {
            Err((index, error)) => {
                let member = key(index);
                self.fail_member(unit, member, error);
                None
            }
            Ok(runs) if !runs.contains(&true) => {
                self.skip(unit, false);
                None
            }
            Ok(runs) => {
                let skipped: Vec<usize> = (0..runs.len()).filter(|index| !runs[*index]).collect();
                let keys: Vec<UnitKey> = skipped.iter().map(|index| key(*index)).collect();
                for index in skipped {
                    frame.status[first as usize + index] = MemberStatus::Skipped;
                }
                for member in keys {
                    self.record_event(|| SchedulerEvent::Skipped(member));
                }
                Some(ReadyUnit { unit, scope, inputs, suspended: None })
            }
        }
    }

    /// Returns, for each node of the pipeline `unit`, whether it is skipped.
    pub(crate) fn skipped_members(&self, unit: UnitKey) -> Vec<bool> {
        let Some(frame) = &self.frames[unit.frame as usize] else { return Vec::new() };
        let members = &self.plan.scopes[frame.scope as usize].units[unit.node as usize].members;
        let status = &frame.status[members.start as usize..members.end as usize];
        status.iter().map(|status| *status == MemberStatus::Skipped).collect()
    }
}

/// Gathers the inputs of every node and decides which nodes run. Fails with the first node whose inputs are invalid.
fn gather_members(
    frame: &mut Frame,
    plan: &ScopePlan,
    unit: &UnitPlan,
    pipeline: &PipelinePlan,
    bound: &BoundParams,
    inputs: &mut Inputs,
) -> Result<Vec<bool>, (usize, Error)> {
    let first = unit.inputs.start as usize;
    let mut gathered = Vec::with_capacity(pipeline.members.len());
    for member in &pipeline.members {
        let range = first + member.inputs.start..first + member.inputs.end;
        gathered.push(gather_any(frame, plan, range, member.null_if_dead, bound, inputs));
    }
    let mut runs = vec![false; pipeline.members.len()];
    for index in pipeline.order.iter().copied() {
        let gathered = match &gathered[index] {
            Ok(gathered) => gathered,
            Err(error) => return Err((index, error.clone())),
        };
        let links = || pipeline.links.iter().filter(|link| link.to == index);
        let is_fed = |input: usize| links().any(|link| link.input == input && runs[link.from]);
        let fed = match links().next() {
            None => gathered.alive || !pipeline.members[index].has_branch,
            Some(_) => {
                links().any(|link| runs[link.from])
                    && links().all(|link| !link.required || is_fed(link.input))
            }
        };
        runs[index] = fed && !gathered.missing_required;
    }
    Ok(runs)
}

fn position(index: usize) -> u32 {
    u32::try_from(index).unwrap_or(u32::MAX)
}
