//! What the scheduler decided, told to those who listen.

use kailash_core::{Error, ErrorKind, event::EventKind, node::UnitKey};

use super::drive::{Run, State};
use crate::{plan::Work, schedule::Note};

impl Run {
    /// Tells what happened in the scheduler since the last call.
    pub(super) fn tell_notes(&self, state: &mut State) {
        let shared = &self.shared;
        for note in state.schedule.take_notes() {
            match note {
                Note::Opened(unit) => {
                    state.opened.insert(unit, shared.clock.monotonic());
                    shared.tell(unit, None, EventKind::NodeStarted);
                }
                Note::Closed(unit) => {
                    let now = shared.clock.monotonic();
                    let took = state.opened.remove(&unit).map(|began| now.saturating_since(began));
                    let duration_ms = took.unwrap_or_default().as_secs_f64() * 1e3;
                    shared.tell(unit, None, EventKind::NodeFinished { duration_ms });
                }
                Note::FailedWithin(unit) => {
                    state.opened.remove(&unit);
                    shared.tell(unit, None, failed(&Error::node("node.within", "a node inside it failed")));
                }
                Note::Failed { unit, member, error } => self.tell_failure(state, unit, member, &error),
                Note::Skipped(unit) => shared.tell_each(unit, None, &EventKind::NodeSkipped),
                Note::Turned { unit, iteration, converged } => {
                    shared.tell(unit, None, EventKind::CycleTurned { iteration, converged });
                }
            }
        }
    }

    /// Tells listeners of each node of a unit that is run. Of nodes joined by streams some may be skipped.
    pub(crate) fn tell_running(&self, unit: UnitKey, attempt: u32, what: &EventKind) {
        let shared = &self.shared;
        if shared.events.is_none() {
            return;
        }
        let joined = shared.planned(unit).is_some_and(|planned| matches!(planned.work, Work::Pipeline(_)));
        // Only members of a pipeline can be skipped, so only a pipeline needs the lock.
        let skipped = match joined {
            true => self.with_schedule(|schedule| schedule.skipped_members(unit)),
            false => Vec::new(),
        };
        for (at, member) in shared.members(unit).into_iter().enumerate() {
            if skipped.get(at) != Some(&true) {
                shared.tell(member, Some(attempt), what.clone());
            }
        }
    }

    /// Of nodes joined by streams the one that failed has the error; the others stopped because of it.
    fn tell_failure(&self, state: &State, unit: UnitKey, failed_member: UnitKey, error: &Error) {
        let shared = &self.shared;
        if failed_member == unit {
            // The condition of a cycle failed after its nodes were through.
            let cycle = shared.planned(unit).is_some_and(|planned| matches!(planned.work, Work::Cycle(_)));
            return if cycle {
                shared.tell(unit, None, failed(error));
            } else {
                shared.tell_each(unit, None, &failed(error));
            };
        }
        let skipped = state.schedule.skipped_members(unit);
        let name = shared.node_of(failed_member).unwrap_or_default();
        let message = format!("node `{name}`, joined to it by streams, failed");
        let other = failed(&Error::new(ErrorKind::Cancelled, "link.closed", message));
        for (at, member) in shared.members(unit).into_iter().enumerate() {
            if skipped.get(at) != Some(&true) {
                let own = member == failed_member;
                shared.tell(member, None, if own { failed(error) } else { other.clone() });
            }
        }
    }
}

fn failed(error: &Error) -> EventKind {
    EventKind::NodeFailed { kind: error.kind(), code: error.code().into(), message: error.to_string() }
}
