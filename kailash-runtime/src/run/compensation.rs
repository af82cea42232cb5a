//! The driver's side of an interruption: a run with sagas that must end lets them compensate first.
//!
//! ```text
//! cancel, timeout, a failed node ──> interrupt the schedule ──> journal the cause
//!                                                               drop the units outside sagas, fail the waits of actions
//! ```
//! The scheduler has the rules; see [`Verdict`]. A run without sagas never gets here.

use std::{pin::pin, sync::atomic::Ordering, time::Duration};

use futures_util::stream::FuturesUnordered;
use kailash_core::{
    Error, ErrorKind,
    node::{UnitKey, Wake},
};

use super::{Run, driver::RunState, in_flight::InFlight};
use crate::{
    journal::{JournalWriter, RecordDetails, interruptions},
    schedule::{Interruption, ReadyUnit, Schedule, Verdict},
};

/// What the driver has yet to do about interruptions.
#[derive(Default)]
pub(super) struct CompensationState {
    /// Whether the journal has the interruption of the run.
    is_recorded: bool,
    /// Whether units in flight may have lost their purpose.
    has_stale_units: bool,
}

impl Run {
    /// Prepares the run to compensate, and restores the interruption that its journal has.
    pub(super) fn enable_compensation(&self) {
        let mut state = self.lock();
        state.schedule.enable_compensation();

        let recorded =
            state.journal_writer.as_mut().and_then(|writer| writer.take_recorded(&interruptions::path()));
        if let Some(cause) = recorded.and_then(interruptions::cause) {
            state.schedule.interrupt(cause);
            state.compensation.is_recorded = true;
        }
    }

    /// Like [`Run::next_ready`], but returns only units that have a recorded result or may still run.
    pub(super) fn next_permitted(&self, state: &mut RunState) -> Option<ReadyUnit> {
        loop {
            let ready = self.next_ready(state);
            self.follow_interruptions(state);

            match ready {
                Some(ready) if self.permit(state, &ready) => return Some(ready),
                None if !state.schedule.has_ready() => return None,
                _ => {}
            }
        }
    }

    fn permit(&self, state: &mut RunState, ready: &ReadyUnit) -> bool {
        let unit = ready.unit;
        let effect = state.schedule.planned(ready).effect;
        if let Some(recorded) = state.journal_writer.as_ref().map(JournalWriter::recorded)
            && !recorded.is_empty()
        {
            let path = self.shared.unit_path(unit);
            let has_result = recorded.has_result(&path);
            if has_result || recorded.is_in_doubt(&path) {
                state.schedule.begin(unit, effect);
            }
            if has_result {
                return true;
            }
        }

        match state.schedule.verdict(unit) {
            Verdict::Run | Verdict::Finish(_) => {
                state.schedule.begin(unit, effect);
                return true;
            }
            Verdict::Fail(error) => self.fail_action(state, unit, error),
            Verdict::Drop => {}
        }
        false
    }

    /// Interrupts the schedule if the run was cancelled or is overdue, and applies each new interruption to the units
    /// that the driver holds.
    pub(super) fn follow_interruptions(&self, state: &mut RunState) {
        if self.shared.is_interrupted() {
            state.schedule.interrupt(Interruption::Cancellation);
        } else if self.is_overdue() {
            state.schedule.interrupt(Interruption::Timeout);
        }

        while state.schedule.take_new_interruption() {
            self.record_interruption(state);

            let RunState { schedule, compute, suspended, .. } = state;
            compute.retain(|ready| is_needed(schedule, ready.unit));
            for unit in suspended.remove(|unit| !matches!(schedule.verdict(unit), Verdict::Run)) {
                if let Verdict::Finish(error) | Verdict::Fail(error) = state.schedule.verdict(unit) {
                    self.fail_action(state, unit, error);
                }
            }

            state.compensation.has_stale_units = true;
            self.interruption_notify.notify_waiters();
            self.driver_notify.notify_one();
        }
    }

    fn record_interruption(&self, state: &mut RunState) {
        let Some(cause) = state.schedule.interruption() else { return };
        self.shared.interrupted.store(true, Ordering::Release);

        if !std::mem::replace(&mut state.compensation.is_recorded, true)
            && let Some(writer) = &mut state.journal_writer
        {
            let outcome = Ok(interruptions::outcome(cause));
            writer.record_outcome(interruptions::path(), &outcome, RecordDetails::default());
            self.journal_notify.notify_one();
        }
    }

    /// Waits until the interruption of the run is durable.
    pub(super) async fn interruption_recorded(&self) {
        loop {
            let interrupted = self.interruption_notify.notified();
            let is_recorded = self.lock().compensation.is_recorded;
            if is_recorded && self.recorded().await.is_ok() {
                return;
            }
            interrupted.await;
        }
    }

    /// Fails a unit of an action. The record makes a resumed run decide the same.
    fn fail_action(&self, state: &mut RunState, unit: UnitKey, error: Error) {
        self.record_outcome(state, unit, &Err(error.clone()));
        state.schedule.fail(unit, error);
    }

    /// Lets a unit wait for a time or a signal, unless it is interrupted.
    pub(super) fn begin_wait(&self, state: &mut RunState, ready: ReadyUnit, wake: Wake) {
        match state.schedule.verdict(ready.unit) {
            Verdict::Run => state.suspended.suspend(ready, wake),
            Verdict::Finish(error) | Verdict::Fail(error) => self.fail_action(state, ready.unit, error),
            Verdict::Drop => {}
        }
    }

    /// Waits for `delay` before the next attempt at `unit`. Returns `false` at once if the unit is interrupted.
    pub(super) async fn await_retry(&self, unit: UnitKey, delay: Duration) -> bool {
        let mut elapsed = pin!(tokio::time::sleep(delay));
        loop {
            let interrupted = self.interruption_notify.notified();
            if !matches!(self.lock().schedule.verdict(unit), Verdict::Run) {
                return false;
            }
            tokio::select! {
                biased;
                () = interrupted => {}
                () = &mut elapsed => return true,
            }
        }
    }
}

impl RunState {
    /// Drops the interrupted units outside sagas that are in flight or about to start. Returns whether that has
    /// made room for others.
    pub(super) fn drop_stale_units(
        &mut self,
        starting: &mut Vec<ReadyUnit>,
        in_flight: &mut FuturesUnordered<InFlight>,
    ) -> bool {
        let count = starting.len() + in_flight.len();
        starting.retain(|ready| is_needed(&self.schedule, ready.unit));
        if std::mem::take(&mut self.compensation.has_stale_units) {
            let units = std::mem::take(in_flight).into_iter();
            *in_flight = units.filter(|running| is_needed(&self.schedule, running.unit())).collect();
        }
        starting.len() + in_flight.len() < count
    }
}

pub(super) fn is_needed(schedule: &Schedule, unit: UnitKey) -> bool {
    !matches!(schedule.verdict(unit), Verdict::Drop)
}

/// The error of a run that was stopped at once, although a saga had begun.
pub(super) fn terminated_error() -> Error {
    Error::new(
        ErrorKind::Cancelled,
        "run.cancelled",
        "the run was terminated before its sagas had compensated",
    )
    .with_hint("undo the effects of their steps manually")
}
