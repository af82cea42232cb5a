//! Translates scheduler decisions into run events.

use kailash_core::{Error, ErrorKind, event::EventKind, node::UnitKey};

use super::driver::{Run, RunState};
use crate::{plan::UnitWork, schedule::SchedulerEvent};

impl Run {
    /// Emits the events that the scheduler has collected since the last call.
    pub(super) fn emit_scheduler_events(&self, state: &mut RunState) {
        let shared = &self.shared;
        for event in state.schedule.take_events() {
            match event {
                SchedulerEvent::Opened(unit) => {
                    state.scope_starts.insert(unit, shared.clock.monotonic());
                    shared.emit_unit(unit, None, EventKind::NodeStarted);
                }
                SchedulerEvent::Closed(unit) => {
                    let now = shared.clock.monotonic();
                    let elapsed =
                        state.scope_starts.remove(&unit).map(|started| now.saturating_since(started));
                    let duration_ms = elapsed.unwrap_or_default().as_secs_f64() * 1e3;
                    shared.emit_unit(unit, None, EventKind::NodeFinished { duration_ms });
                }
                SchedulerEvent::FailedWithin(unit) => {
                    state.scope_starts.remove(&unit);
                    shared.emit_unit(
                        unit,
                        None,
                        failed_event(&Error::node("node.within", "a node inside it failed")),
                    );
                }
                SchedulerEvent::Failed { unit, member, error } => {
                    self.emit_failure(state, unit, member, &error);
                }
                SchedulerEvent::Skipped(unit) => shared.emit_members(unit, None, &EventKind::NodeSkipped),
                SchedulerEvent::Iterated { unit, iteration, converged } => {
                    shared.emit_unit(unit, None, EventKind::CycleTurned { iteration, converged });
                }
            }
        }
    }

    /// Emits an event for each running node of a unit. Skipped members of a pipeline get none.
    pub(crate) fn emit_running(&self, unit: UnitKey, attempt: u32, kind: &EventKind) {
        let shared = &self.shared;
        if shared.events.is_none() {
            return;
        }
        let is_pipeline =
            shared.planned(unit).is_some_and(|planned| matches!(planned.work, UnitWork::Pipeline(_)));
        // Only members of a pipeline can be skipped, so only a pipeline needs the lock.
        let skipped = match is_pipeline {
            true => self.with_schedule(|schedule| schedule.skipped_members(unit)),
            false => Vec::new(),
        };
        for (index, member) in shared.members(unit).into_iter().enumerate() {
            if skipped.get(index) != Some(&true) {
                shared.emit_unit(member, Some(attempt), kind.clone());
            }
        }
    }

    /// Emits the failure of a unit. In a pipeline, the failed node reports the error and the others report a
    /// cancellation.
    fn emit_failure(&self, state: &RunState, unit: UnitKey, failed_member: UnitKey, error: &Error) {
        let shared = &self.shared;
        if failed_member == unit {
            // The condition of a cycle failed after its nodes had finished.
            let is_cycle =
                shared.planned(unit).is_some_and(|planned| matches!(planned.work, UnitWork::Cycle(_)));
            return if is_cycle {
                shared.emit_unit(unit, None, failed_event(error));
            } else {
                shared.emit_members(unit, None, &failed_event(error));
            };
        }
        let skipped = state.schedule.skipped_members(unit);
        let name = shared.node_of(failed_member).unwrap_or_default();
        let message = format!("node `{name}` in the same pipeline failed");
        let other = failed_event(&Error::new(ErrorKind::Cancelled, "link.closed", message));
        for (index, member) in shared.members(unit).into_iter().enumerate() {
            if skipped.get(index) != Some(&true) {
                let is_cause = member == failed_member;
                shared.emit_unit(member, None, if is_cause { failed_event(error) } else { other.clone() });
            }
        }
    }
}

fn failed_event(error: &Error) -> EventKind {
    EventKind::NodeFailed { kind: error.kind(), code: error.code().into(), message: error.to_string() }
}
