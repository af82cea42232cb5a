//! The driver's side of waiting: suspends and wakes units, delivers signals, and suspends the whole run.

use std::{sync::atomic::Ordering, time::Duration};

use kailash_core::{
    Error, ErrorKind, Result,
    event::EventKind,
    node::{UnitKey, Wake, Woken},
};

use super::{ClockReading, Run, SteadyTime, body_guard, driver::RunState};
use crate::{
    journal::{JournalWriter, ResumeCondition, RunSignal},
    schedule::ReadyUnit,
};

/// The maximum time between two readings of the timer clock, which its owner may adjust.
const MAX_SLEEP: Duration = Duration::from_secs(60);

/// The longest sleep on a test clock. Tokio's timer wheel spans about two years.
const MAX_TEST_SLEEP: Duration = Duration::from_secs(365 * 86_400);

impl Run {
    /// Reads the clock that waits are measured with.
    pub(super) fn timer_now(&self, state: &mut RunState) -> ClockReading {
        match &self.engine.settings.timer_clock {
            Some(clock) => clock.read(),
            None => state.steady.read(&*self.shared.clock),
        }
    }

    /// Reads the clock for a wait that starts now. `has_waited` is set if the attempt was suspended before.
    pub(super) fn start_wait(&self, state: &mut RunState, has_waited: bool) -> ClockReading {
        if let Some(clock) = &self.engine.settings.timer_clock {
            return clock.start_wait();
        }
        // A process that resumes this run cannot see earlier clock jumps, so they are reset once no deadline depends on
        // them.
        if !has_waited && state.suspended.is_empty() && state.suspending.is_empty() {
            state.steady = SteadyTime::default();
        }
        self.timer_now(state)
    }

    /// Suspends a unit.
    pub(super) fn suspend_unit(&self, state: &mut RunState, unit: UnitKey, wake: Wake) {
        match state.suspending.remove(&unit) {
            Some(ready) => self.begin_wait(state, ready, wake),
            None => state.schedule.fail(unit, body_guard::cannot_suspend_error()),
        }
    }

    /// Queues the suspended units that were woken or timed out.
    pub(super) fn wake_ready_units(&self, state: &mut RunState) {
        if state.suspended.is_empty() {
            return;
        }
        let now = self.timer_now(state).steady;
        for (ready, woken) in state.suspended.take_ready(now) {
            match woken {
                _ if !state.schedule.is_live(ready.unit) => {}
                Some(woken) => self.wake_unit(state, ready, woken),
                // The unit timed out, which fails its attempt.
                None => state.futures.push_back(ready),
            }
        }
    }

    fn wake_unit(&self, state: &mut RunState, mut ready: ReadyUnit, woken: Woken) {
        let unit = ready.unit;
        self.shared.emit_unit(unit, None, EventKind::NodeWoken { signal: matches!(woken, Woken::Signal(_)) });
        let effect = self.shared.plan.scopes[ready.scope as usize].units[unit.node as usize].effect;
        ready.inputs.set_woken(woken.clone());
        let released = match &mut state.journal_writer {
            Some(writer) => writer.record_woken(self.shared.unit_path(unit), woken, effect, ready),
            None => Some(ready),
        };
        state.futures.extend(released);
        self.journal_notify.notify_one();
    }

    /// Returns how long the driver may sleep before it checks the timers again.
    pub(super) fn next_wakeup(&self, state: &mut RunState) -> Option<Duration> {
        let remaining = state.suspended.next_timer()?.saturating_since(self.timer_now(state).steady);
        if self.engine.has_test_clock() {
            return Some(MAX_TEST_SLEEP.min(remaining));
        }
        // Sleep slightly longer, so that the timer is certainly due.
        Some(MAX_SLEEP.min(remaining + Duration::from_millis(1)))
    }

    /// Stops a run with no unit in flight if it is to be suspended, and returns its resume condition.
    pub(super) fn try_suspend(&self, state: &mut RunState) -> Option<ResumeCondition> {
        if state.pool_workers > 0 {
            return None;
        }
        let suspend_requested = self.is_suspend_requested();
        let has_ready = || !state.futures.is_empty() || !state.compute.is_empty();
        let has_deferred = || state.journal_writer.as_ref().is_none_or(JournalWriter::has_deferred_units);
        let is_idle = || self.parks && !state.suspended.is_empty() && !has_ready() && !has_deferred();
        if !suspend_requested && !is_idle() {
            return None;
        }
        let mut wait = state.suspended.resume_condition();
        if suspend_requested {
            wait.until = Some(self.timer_now(state).steady);
        } else if let Some(deadline) =
            self.suspended_deadline.filter(|_| state.schedule.interruption().is_none())
        {
            let timeout =
                self.timer_now(state).steady.after(deadline.saturating_since(self.shared.clock.monotonic()));
            wait.until = Some(wait.until.map_or(timeout, |until| until.min(timeout)));
        }
        // From now on signals are rejected, and their senders find the run suspended.
        state.schedule.stop();
        Some(wait)
    }

    /// Requests a graceful suspension: units in flight finish, and no further unit starts.
    ///
    /// # Errors
    /// Kind `Invalid`, code `journal.none`, for a run without a journal.
    pub(crate) fn request_suspend(&self) -> Result<()> {
        if self.engine.settings.journal.is_none() {
            return Err(Error::invalid("journal.none", "a run without a journal cannot be suspended"));
        }
        self.shared.suspend_requested.store(true, Ordering::Release);
        self.driver_notify.notify_one();
        Ok(())
    }

    pub(super) fn is_suspend_requested(&self) -> bool {
        self.shared.suspend_requested.load(Ordering::Acquire)
    }

    /// Waits until all records of the run so far are durable. Returns immediately without a journal.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `journal.broken`, if the journal accepts no more records.
    pub(crate) async fn recorded(&self) -> Result<()> {
        let durable = self.lock().journal_writer.as_mut().map(JournalWriter::flush);
        self.journal_notify.notify_one();
        match durable {
            Some(durable) => durable.await.map_err(|_| {
                Error::new(
                    ErrorKind::Unavailable,
                    "journal.broken",
                    "the run could not be written to the journal",
                )
            }),
            None => Ok(()),
        }
    }

    /// Sends a signal to the run. With a journal, the signal is durable when this returns.
    ///
    /// # Errors
    /// Kind `Conflict`, code `run.over` if the run has ended or is suspended, and `signal.key` if the key belongs to
    /// another signal; kind `Limit` if the signal buffer is full.
    pub(crate) async fn signal(&self, signal: RunSignal) -> Result<()> {
        let durable = {
            let mut state = self.lock();
            if state.schedule.is_done() {
                return Err(run_over_error("the run no longer accepts signals"));
            }
            if state.suspended.signal_once(&signal)?
                && let Some(writer) = &mut state.journal_writer
            {
                writer.record_signal(signal);
            }
            // A repeat waits too, because the first signal may not be durable yet.
            state.journal_writer.as_mut().map(JournalWriter::flush)
        };
        self.journal_notify.notify_one();
        self.driver_notify.notify_one();
        match durable {
            Some(durable) => durable
                .await
                .map_err(|_| run_over_error("the run ended before the signal was written to its journal")),
            None => Ok(()),
        }
    }
}

fn run_over_error(message: &str) -> Error {
    Error::new(ErrorKind::Conflict, "run.over", message)
}
