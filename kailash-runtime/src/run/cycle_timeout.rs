//! Checks the timeout of a cycle between its iterations.

use super::{Run, driver::RunState};
use crate::{
    journal::{RecordDetails, time_checks},
    schedule::{ReadyUnit, TimeCheck, TimedCycleEvent},
};

impl Run {
    /// Returns the next ready unit, after performing the timeout checks that paused cycles wait for.
    #[inline]
    pub(super) fn next_ready(&self, state: &mut RunState) -> Option<ReadyUnit> {
        loop {
            let ready = state.schedule.next();
            let Some(event) = state.schedule.next_timed() else { return ready };
            self.handle_cycle_events(state, event);
            if ready.is_some() {
                return ready;
            }
        }
    }

    /// Handles `first` and the events after it.
    #[cold]
    fn handle_cycle_events(&self, state: &mut RunState, first: TimedCycleEvent) {
        let mut next = Some(first);
        while let Some(event) = next {
            match event {
                TimedCycleEvent::Started(unit) => {
                    state.cycle_starts.insert(unit, self.shared.clock.monotonic());
                }
                TimedCycleEvent::Paused(check) => {
                    let expired = self.has_expired(state, &check);
                    state.schedule.resume_cycle(check.unit, expired);
                }
            }
            next = state.schedule.next_timed();
        }
    }

    /// Returns the recorded result of `check`. Without one, reads the clock and records the result.
    fn has_expired(&self, state: &mut RunState, check: &TimeCheck) -> bool {
        let now = self.shared.clock.monotonic();
        let started = state.cycle_starts.get(&check.unit);
        let expired = started.is_some_and(|started| now.saturating_since(*started) > check.timeout);
        if let Some(writer) = &mut state.journal_writer {
            let path = time_checks::path(self.shared.unit_path(check.unit), check);
            if let Some(result) = writer.take_recorded(&path) {
                return time_checks::has_expired(result);
            }
            writer.record_outcome(path, &Ok(time_checks::outcome(expired)), RecordDetails::default());
            if writer.needs_write() {
                self.journal_notify.notify_one();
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
