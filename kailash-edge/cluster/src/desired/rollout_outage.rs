//! Keeps the time in which hosts were switched off, and jumps of their clock, from failing a [`FleetRollout`].

use std::time::Duration;

use kailash_core::exec::Timestamp;

use super::{FleetRollout, RolloutState};

/// After this many outages in one step, the version is their likely cause.
pub(super) const MAX_OUTAGES: u32 = 10;

/// By how much the clocks of two drivers may differ.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(1);

impl<V> FleetRollout<V> {
    /// Starts the deadline and the observation of the current step again, unless they lie within the time for which the
    /// driver has been `awake`. Call it before each [`step`](Self::step). Returns whether the record has changed.
    pub fn excuse_outage(&mut self, awake: Duration, now: Timestamp) -> bool {
        let has_deadline = !self.state().has_ended() && self.state() != RolloutState::Paused;
        let is_before_outage = now.saturating_since(self.phase_started) > awake + CLOCK_TOLERANCE;
        let is_in_future = self.phase_started.saturating_since(now) > CLOCK_TOLERANCE;
        if !has_deadline || !is_before_outage && !is_in_future {
            return false;
        }

        self.outages = self.outages.saturating_add(1);
        self.step_started = now;
        self.enter(self.phase, now);
        true
    }
}
