//! Advances cycles: starts the next iteration or ends the cycle.

use std::sync::Arc;

use kailash_core::{
    Error, ErrorKind, MAX_DEPTH, Map, Result, Retry, Value, expr::EvaluationTime, node::UnitKey,
};

use super::{
    cycle_limits::exceeds_memory,
    frame::{Frame, MemberStatus},
    scopes::named_outputs,
    state::{Schedule, SchedulerEvent},
};
use crate::plan::{CyclePlan, ScopePlan};

impl Schedule {
    /// Handles a finished iteration: ends the cycle or starts the next iteration.
    pub(super) fn finish_iteration(
        &mut self,
        unit: UnitKey,
        cycle: &CyclePlan,
        scope: &ScopePlan,
        frame: Frame,
    ) {
        let iteration = frame.iteration;
        // If no back edge has a value, the cycle exits. Its conditions are ignored, as they may refer to nodes that did
        // not run.
        let exited = cycle.back_slots.iter().all(|slot| frame.slots[*slot as usize].is_none());
        let converged = if frame.failed || exited {
            false
        } else {
            let _now = self.logical_time.map(EvaluationTime::set);
            match should_end(cycle, scope, &frame) {
                Ok(converged) => converged,
                Err(error) => return self.fail(unit, error),
            }
        };
        // A cycle on an untaken branch did not iterate.
        if frame.status.iter().any(|status| *status != MemberStatus::Skipped) {
            self.record_event(|| SchedulerEvent::Iterated { unit, iteration, converged });
        }
        let would_continue = !converged && !exited && !frame.failed;
        let is_at_limit = iteration + 1 >= cycle.max_iterations;
        if would_continue && is_at_limit && cycle.fails_at_limit && !self.bound.began_before_0_3 {
            return self.fail(unit, unfinished_error(cycle.max_iterations));
        }
        if would_continue && !is_at_limit {
            if let Some(slot) = find_too_deep_slot(cycle, &frame) {
                let owner = scope.members.iter().find(|member| member.slots.contains(&slot));
                let node = owner.map_or("", |member| member.id.as_str());
                let message = format!(
                    "the value that `{node}` passes to the next iteration is nested more than {MAX_DEPTH} levels deep"
                );
                return self.fail(
                    unit,
                    Error::new(ErrorKind::Limit, "value.depth", message)
                        .with_retry(Retry::Never)
                        .with_fixed_limit("do not wrap the value again in each iteration"),
                );
            }
            if !exceeds_memory(cycle, &frame) {
                return match cycle.limits.timeout {
                    Some(timeout) => self.pause_cycle(unit, timeout, frame),
                    None => self.next_iteration(unit, scope, frame),
                };
            }
            let node = scope.unit_name(0);
            tracing::warn!(target: "kailash::data", %node, iteration, "a cycle ends early because it exceeds its `memory_limit`");
        }
        self.end_cycle(unit, frame);
    }

    /// Starts the iteration after `frame`.
    pub(super) fn next_iteration(&mut self, unit: UnitKey, scope: &ScopePlan, frame: Frame) {
        let mut next = Frame::open(frame.scope, scope, Some(unit), frame.outer);
        next.lost = frame.lost;
        next.previous = frame.slots;
        next.iteration = frame.iteration + 1;
        self.enter(next);
    }

    /// Ends a cycle with the results of the iteration `frame`.
    pub(super) fn end_cycle(&mut self, unit: UnitKey, frame: Frame) {
        let failed = frame.failed;
        self.adopt_iteration(unit, frame.slots, frame.status);
        if failed { self.after_failure(unit) } else { self.advance(unit, MemberStatus::Done, false) }
    }

    /// Copies the outputs and statuses of a cycle's last iteration to its members in the parent frame.
    pub(super) fn adopt_iteration(
        &mut self,
        unit: UnitKey,
        slots: Vec<Option<Value>>,
        statuses: Vec<MemberStatus>,
    ) {
        let Some(parent) = self.frames[unit.frame as usize].as_mut() else { return };
        let planned = &self.plan.scopes[parent.scope as usize].units[unit.node as usize];
        for (slot, value) in planned.slots.clone().zip(slots) {
            if parent.reads.get(slot as usize) != Some(&0) {
                parent.slots[slot as usize] = value;
            }
        }
        for (member, status) in planned.members.clone().zip(statuses) {
            parent.status[member as usize] = status;
        }
    }
}

fn unfinished_error(iterations: u32) -> Error {
    let message =
        format!("the cycle has not ended after {iterations} iterations, which is the default limit");
    Error::new(ErrorKind::Limit, "cycle.unfinished", message)
        .with_retry(Retry::Never)
        .with_hint("write `max_iterations`; the run then continues with the results of the last iteration")
}

/// Returns a back-edge slot whose value is nested too deeply for the stack. Each iteration may wrap the value of the
/// previous one, so only cycles can nest a value without bound.
fn find_too_deep_slot(cycle: &CyclePlan, frame: &Frame) -> Option<u32> {
    let value = |slot: &&u32| frame.slots[**slot as usize].as_ref();
    cycle.back_slots.iter().find(|slot| value(slot).is_some_and(|value| value.is_deeper(MAX_DEPTH))).copied()
}

/// Returns whether a condition ends the cycle. A condition can use the outputs of the nodes with back edges, and the
/// entries of those outputs that are maps. It can also use every node of the cycle by id, and `iteration`, counted from
/// 0.
fn should_end(cycle: &CyclePlan, scope: &ScopePlan, frame: &Frame) -> Result<bool> {
    for check in &cycle.checks {
        let mut variables = Map::new();
        for (member, names) in scope.members.iter().zip(&cycle.names) {
            let slots = &frame.slots[member.slots.start as usize..member.slots.end as usize];
            variables.insert(member.id.clone(), named_outputs(names, slots));
        }
        let outputs_of = |member: &u32| {
            let slots = &scope.members[*member as usize].slots;
            let outputs = &frame.slots[slots.start as usize..slots.end as usize];
            cycle.names[*member as usize]
                .iter()
                .zip(outputs)
                .filter_map(|(name, value)| Some((name, value.as_ref()?)))
        };
        for (_, value) in check.members.iter().flat_map(outputs_of) {
            if let Value::Map(map) = value {
                variables.extend(map.iter().map(|(key, value)| (key.clone(), value.clone())));
            }
        }
        variables.extend(
            check.members.iter().flat_map(outputs_of).map(|(name, value)| (name.clone(), value.clone())),
        );
        variables.insert("iteration", frame.iteration);
        let variables = Arc::new(variables);
        let holds = |expr: &kailash_core::expr::Expr| {
            let id = check.members.first().map_or("", |member| scope.members[*member as usize].id.as_str());
            expr.holds(Arc::clone(&variables))
                .map_err(|error| error.at(format!("condition of the cycle at `{id}`")))
        };
        if check.convergence.as_deref().map(holds).transpose()? == Some(true)
            || check.condition.as_deref().map(holds).transpose()? == Some(false)
        {
            return Ok(true);
        }
    }
    Ok(false)
}
