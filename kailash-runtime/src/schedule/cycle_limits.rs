//! The time and memory limits of cycles.
//!
//! The scheduler has no clock. A cycle with a timeout pauses between two iterations until the driver has checked it.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use kailash_core::{memory_of, node::UnitKey};

use super::{frame::Frame, state::Schedule};
use crate::plan::CyclePlan;

/// An event of a cycle with a timeout, for the driver to handle.
pub(crate) enum TimedCycleEvent {
    /// Its first iteration starts.
    Started(UnitKey),
    /// It waits for [`Schedule::resume_cycle`].
    Paused(TimeCheck),
}

/// The timeout check of a cycle between two iterations.
pub(crate) struct TimeCheck {
    pub(crate) unit: UnitKey,
    /// The scope inside the cycle.
    pub(crate) scope: u32,
    /// The iteration that is complete.
    pub(crate) iteration: u32,
    pub(crate) timeout: Duration,
}

/// The cycles of a run that have a timeout.
#[derive(Default)]
pub(super) struct TimedCycles {
    pub(super) events: VecDeque<TimedCycleEvent>,
    /// The last iteration of each paused cycle.
    pub(super) paused: HashMap<UnitKey, Frame>,
}

impl Schedule {
    /// Returns the next event of a cycle with a timeout.
    #[inline]
    pub(crate) fn next_timed(&mut self) -> Option<TimedCycleEvent> {
        self.timed.events.pop_front()
    }

    pub(super) fn pause_cycle(&mut self, unit: UnitKey, timeout: Duration, frame: Frame) {
        let check = TimeCheck { unit, scope: frame.scope, iteration: frame.iteration, timeout };
        self.timed.events.push_back(TimedCycleEvent::Paused(check));
        self.timed.paused.insert(unit, frame);
    }

    /// Ends a paused cycle if its time has `expired`, or starts its next iteration.
    pub(crate) fn resume_cycle(&mut self, unit: UnitKey, expired: bool) {
        let Some(frame) = self.timed.paused.remove(&unit) else { return };
        if !self.is_live(unit) {
            return;
        }
        if expired {
            self.end_cycle(unit, frame);
        } else {
            let plan = Arc::clone(&self.plan);
            self.next_iteration(unit, &plan.scopes[frame.scope as usize], frame);
        }
    }
}

/// Returns whether the values for the next iteration exceed those that entered the cycle by more than its memory limit.
pub(super) fn exceeds_memory(cycle: &CyclePlan, frame: &Frame) -> bool {
    let Some(limit) = cycle.limits.memory else { return false };
    let limit = limit.saturating_add(memory_of(frame.outer.iter().flatten(), u64::MAX));
    memory_of(cycle.back_slots.iter().filter_map(|slot| frame.slots[*slot as usize].as_ref()), limit) > limit
}
