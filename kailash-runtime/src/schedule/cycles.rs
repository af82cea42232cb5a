//! Cycles: what follows a turn, and when a cycle ends.

use std::sync::Arc;

use kailash_core::{Error, ErrorKind, MAX_DEPTH, Map, Result, Retry, Value, node::UnitKey};

use super::{
    cycle_limits::exceeds_memory,
    frame::{Frame, Status},
    scopes::named,
    state::{Note, Schedule},
};
use crate::plan::{CyclePlan, ScopePlan};

impl Schedule {
    /// A turn of a cycle is done: ends the cycle, or begins its next turn.
    pub(super) fn turned(&mut self, unit: UnitKey, cycle: &CyclePlan, scope: &ScopePlan, frame: Frame) {
        let iteration = frame.iteration;
        // Where nothing leads back the cycle is left, whatever its conditions say of nodes that did not run.
        let left = cycle.back_slots.iter().all(|slot| frame.slots[*slot as usize].is_none());
        let converged = if frame.failed || left {
            false
        } else {
            match ends(cycle, scope, &frame) {
                Ok(converged) => converged,
                Err(error) => return self.fail(unit, error),
            }
        };
        // A cycle on a branch not taken did not turn.
        if frame.status.iter().any(|status| *status != Status::Skipped) {
            self.note(|| Note::Turned { unit, iteration, converged });
        }
        if !converged && !left && !frame.failed && iteration + 1 < cycle.max_iterations {
            if let Some(slot) = too_deep(cycle, &frame) {
                let owner = scope.members.iter().find(|member| member.slots.contains(&slot));
                let node = owner.map_or("", |member| member.id.as_str());
                let message = format!(
                    "what `{node}` hands to the next turn is nested more than {MAX_DEPTH} levels deep"
                );
                return self.fail(
                    unit,
                    Error::new(ErrorKind::Limit, "value.depth", message).with_retry(Retry::Never),
                );
            }
            if !exceeds_memory(cycle, &frame) {
                return match cycle.limits.timeout {
                    Some(timeout) => self.pause_cycle(unit, timeout, frame),
                    None => self.next_turn(unit, scope, frame),
                };
            }
            let node = scope.unit_name(0);
            tracing::warn!(target: "kailash::data", %node, iteration, "a cycle ends early because it exceeds its `memory_limit`");
        }
        self.end_cycle(unit, frame);
    }

    /// Starts the iteration after `frame`.
    pub(super) fn next_turn(&mut self, unit: UnitKey, scope: &ScopePlan, frame: Frame) {
        let mut next = Frame::open(frame.scope, scope, Some(unit), frame.outer);
        next.lost = frame.lost;
        next.previous = frame.slots;
        next.iteration = frame.iteration + 1;
        self.enter(next);
    }

    /// Ends a cycle with the results of the iteration `frame`.
    pub(super) fn end_cycle(&mut self, unit: UnitKey, frame: Frame) {
        let failed = frame.failed;
        self.take_turn(unit, frame);
        if failed { self.after_failure(unit) } else { self.advance(unit, Status::Done, false) }
    }

    /// Makes the outputs and states of a cycle's last turn those of its members.
    pub(super) fn take_turn(&mut self, unit: UnitKey, turn: Frame) {
        let Some(around) = self.frames[unit.frame as usize].as_mut() else { return };
        let planned = &self.plan.scopes[around.scope as usize].units[unit.node as usize];
        for (slot, value) in planned.slots.clone().zip(turn.slots) {
            if around.reads.get(slot as usize) != Some(&0) {
                around.slots[slot as usize] = value;
            }
        }
        for (member, status) in planned.members.clone().zip(turn.status) {
            around.status[member as usize] = status;
        }
    }
}

/// A slot that leads back and whose value has grown deeper than any stack should go: a turn may nest what the turn
/// before gave, so that only here a value can grow without end.
fn too_deep(cycle: &CyclePlan, frame: &Frame) -> Option<u32> {
    let value = |slot: &&u32| frame.slots[**slot as usize].as_ref();
    cycle.back_slots.iter().find(|slot| value(slot).is_some_and(|value| value.is_deeper(MAX_DEPTH))).copied()
}

/// Whether a condition ends the cycle. Its variables are the outputs of the nodes that lead back, what is in those of
/// them that are maps, every node of the cycle by its id, and `iteration`, from 0.
fn ends(cycle: &CyclePlan, scope: &ScopePlan, frame: &Frame) -> Result<bool> {
    for check in &cycle.checks {
        let mut variables = Map::new();
        for (member, names) in scope.members.iter().zip(&cycle.names) {
            let slots = &frame.slots[member.slots.start as usize..member.slots.end as usize];
            variables.insert(member.id.clone(), named(names, slots));
        }
        let of = |member: &u32| {
            let slots = &scope.members[*member as usize].slots;
            let outputs = &frame.slots[slots.start as usize..slots.end as usize];
            cycle.names[*member as usize]
                .iter()
                .zip(outputs)
                .filter_map(|(name, value)| Some((name, value.as_ref()?)))
        };
        for (_, value) in check.members.iter().flat_map(of) {
            if let Value::Map(map) = value {
                variables.extend(map.iter().map(|(key, value)| (key.clone(), value.clone())));
            }
        }
        variables
            .extend(check.members.iter().flat_map(of).map(|(name, value)| (name.clone(), value.clone())));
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
