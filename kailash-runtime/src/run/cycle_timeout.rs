//! Checks the time limit of a cycle between its iterations.

use super::{Run, drive::State};
use crate::{
    journal::{Details, time_checks},
    schedule::{Ready, TimeCheck, TimedCycle},
};

impl Run {
    /// The next unit that can run, after the checks that cycles wait for.
    #[inline]
    pub(super) fn next_ready(&self, state: &mut State) -> Option<Ready> {
        loop {
            let ready = state.schedule.next();
            let Some(event) = state.schedule.next_timed() else { return ready };
            self.time_cycles(state, event);
            if ready.is_some() {
                return ready;
            }
        }
    }

    /// Handles `first` and the events after it.
    #[cold]
    fn time_cycles(&self, state: &mut State, first: TimedCycle) {
        let mut next = Some(first);
        while let Some(event) = next {
            match event {
                TimedCycle::Started(unit) => {
                    state.cycle_starts.insert(unit, self.shared.clock.monotonic());
                }
                TimedCycle::Paused(check) => {
                    let expired = self.has_expired(state, &check);
                    state.schedule.resume_cycle(check.unit, expired);
                }
            }
            next = state.schedule.next_timed();
        }
    }

    /// What the journal has recorded for `check`, or else what the clock says.
    fn has_expired(&self, state: &mut State, check: &TimeCheck) -> bool {
        let now = self.shared.clock.monotonic();
        let started = state.cycle_starts.get(&check.unit);
        let expired = started.is_some_and(|started| now.saturating_since(*started) > check.timeout);
        if let Some(scribe) = &mut state.scribe {
            let path = time_checks::path(self.shared.unit_path(check.unit), check);
            if let Some(answer) = scribe.recorded(&path) {
                return time_checks::has_expired(answer);
            }
            scribe.note(path, &Ok(time_checks::outcome(expired)), Details::default());
            if scribe.is_waiting() {
                self.ink.notify_one();
            }
        }
        if expired {
            let node = self.shared.plan.scopes[check.scope as usize].unit_name(0);
            let iteration = check.iteration;
            tracing::warn!(target: "kailash::data", %node, iteration, "a cycle ends early because it exceeds its `timeout`");
        }
        expired
    }
}
