//! Dispatches ready units under the run's lock: runs them inline, or queues them for the driver or the compute pool.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::stream::FuturesUnordered;
use kailash_core::{
    Error, Result,
    event::EventKind,
    expr::{EvaluationTime, MemoryCeiling},
    node::{Context, Inputs, Outcome, Run as NodeRun, UnitKey},
};

use super::{
    attempt::emit_finished,
    body_guard,
    compensation::is_needed,
    driver::{Run, RunState, YIELD_BUDGET},
    engine::ComputeMode,
    in_flight::InFlight,
    spans::{current_span, in_span},
};
use crate::{
    plan::{UnitPlan, UnitWork},
    schedule::ReadyUnit,
};

/// How long a pool thread works for one run before it yields to other runs.
const TIME_SLICE: Duration = Duration::from_millis(50);

impl Run {
    /// Runs the ready units that may run on this thread and queues the rest. Returns whether the budget ran out with
    /// work remaining.
    ///
    /// Only the driver passes `in_flight`. Async bodies then get their first poll here, provided that no pool thread
    /// waits for the lock.
    pub(super) fn dispatch(
        &self,
        state: &mut RunState,
        cx: &mut Context,
        mut in_flight: Option<&mut FuturesUnordered<InFlight>>,
    ) -> bool {
        let _ceiling = MemoryCeiling::set(self.shared.max_value_bytes);
        let _now = EvaluationTime::set(self.shared.logical_time);
        let plan = &*self.shared.plan;
        let on_driver = matches!(self.engine.compute, ComputeMode::DriverThread);
        for _ in 0..YIELD_BUDGET {
            if self.shared.cancelled.load(Ordering::Relaxed) {
                return true;
            }
            let next =
                if self.shared.compensates { self.next_permitted(state) } else { self.next_ready(state) };
            if self.shared.events.is_some() {
                self.emit_scheduler_events(state);
            }
            let Some(ready) = next else { return false };
            let planned = &plan.scopes[ready.scope as usize].units[ready.unit.node as usize];
            let ready = if state.journal_writer.is_none() {
                ready
            } else {
                let Some(ready) = self.admit(state, planned, ready) else { continue };
                ready
            };
            match &planned.work {
                _ if planned.options.is_some() => state.futures.push_back(ready),
                UnitWork::Inline(run) => self.run_inline(state, planned, &**run, ready, cx),
                UnitWork::Future(body) | UnitWork::Remote(body)
                    if state.pool_workers == 0 && self.is_bare_body(planned) =>
                {
                    match in_flight.as_deref_mut() {
                        Some(in_flight) if in_flight.len() < self.engine.settings.max_concurrency => {
                            let ReadyUnit { unit, inputs, .. } = ready;
                            if let Some(outcome) = self.first_poll(&**body, unit, inputs, in_flight, cx) {
                                self.settle(state, unit, outcome);
                            }
                        }
                        _ => state.futures.push_back(ready),
                    }
                }
                UnitWork::Compute(_) if self.deadline.is_some() => state.futures.push_back(ready),
                UnitWork::Compute(run) if on_driver => self.run_inline(state, planned, &**run, ready, cx),
                // The only ready unit, and it finishes sooner than another thread could wake up. A body that is usually
                // quick may still block, so the task of a caller never runs it.
                UnitWork::Compute(run)
                    if in_flight.is_some()
                        && !self.is_on_callers_task
                        && is_only_ready_unit(state)
                        && planned.cost.is_cheap() =>
                {
                    self.run_inline(state, planned, &**run, ready, cx);
                }
                UnitWork::Compute(_) => state.compute.push_back(ready),
                _ => state.futures.push_back(ready),
            }
        }
        state.schedule.has_ready()
    }

    fn run_inline(
        &self,
        state: &mut RunState,
        planned: &UnitPlan,
        run: &dyn NodeRun,
        ready: ReadyUnit,
        cx: &mut Context,
    ) {
        let outcome = self.call_body(planned, run, &ready.unit, ready.inputs, cx);
        self.settle(state, ready.unit, outcome);
    }

    fn call_body(
        &self,
        planned: &UnitPlan,
        run: &dyn NodeRun,
        unit: &UnitKey,
        inputs: Inputs,
        cx: &mut Context,
    ) -> Result<Outcome> {
        cx.set_unit(*unit, 1, self.body_deadline);
        let sampled = matches!(planned.work, UnitWork::Compute(_)) && planned.cost.should_sample();
        if self.shared.events.is_none() && !sampled {
            return body_guard::catch_panic(|| run.run(inputs, cx));
        }
        let started = self.shared.clock.monotonic();
        self.shared.emit_unit(*unit, Some(1), EventKind::NodeStarted);
        let outcome = in_span(self.shared.node_span(*unit), || {
            body_guard::catch_panic(|| body_guard::validate_outcome(run.run(inputs, cx)?, planned))
        });
        if sampled {
            planned.cost.record(started, self.shared.clock.monotonic());
        }
        if outcome.is_ok() {
            emit_finished(self, *unit, 1, started);
        }
        outcome
    }

    #[inline]
    pub(super) fn settle(&self, state: &mut RunState, unit: UnitKey, mut outcome: Result<Outcome>) {
        if let Ok(Outcome::Done(outputs)) = &outcome
            && let Err(error) = state.schedule.count_outputs(outputs)
        {
            outcome = Err(error);
        }
        if state.journal_writer.is_some() && outcome.is_ok() {
            self.record_outcome(state, unit, &outcome);
        }
        match outcome {
            Ok(Outcome::Done(outputs)) => state.schedule.complete(unit, outputs),
            Ok(Outcome::Suspend(wake)) => self.suspend_unit(state, unit, wake),
            Err(error) => self.settle_failure(state, unit, error),
        }
    }

    #[cold]
    fn settle_failure(&self, state: &mut RunState, unit: UnitKey, error: Error) {
        if self.shared.compensates {
            // A body may be the first to notice the cancellation, and its error is then no failure of the run.
            self.follow_interruptions(state);
            if !is_needed(&state.schedule, unit) {
                return;
            }
        }

        let member = state.failed_members.get(&unit).copied().unwrap_or(unit);
        let error = state.schedule.with_failed_inputs(unit, member, error);
        if state.journal_writer.is_some() {
            self.record_outcome(state, unit, &Err(error.clone()));
        }
        state.failed_members.remove(&unit);
        state.schedule.fail_member(unit, member, error);
    }

    /// Spawns pool workers for the queued compute units, up to the number of threads. If spawning fails, the units fail
    /// and the function returns `false`, because the driver has more work.
    pub(super) fn spawn_workers(self: &Arc<Self>, state: &mut RunState) -> bool {
        let ComputeMode::Pool { threads, .. } = &self.engine.compute else { return true };
        let count = state.compute.len().min(threads.saturating_sub(state.pool_workers));
        // The driver spawns the first worker, within the span of the run or of its caller.
        if count > 0 && state.pool_span.is_none() {
            state.pool_span = current_span();
        }

        for _ in 0..count {
            let run = Arc::clone(self);
            match self.engine.compute.spawn(move || run.run_worker()) {
                Ok(()) => state.pool_workers += 1,
                Err(error) => {
                    while let Some(ready) = state.compute.pop_front() {
                        state.schedule.fail(ready.unit, error.clone());
                    }
                    return false;
                }
            }
        }
        true
    }

    /// Runs compute units and their successors on a pool thread, until none are left or the time slice ends.
    fn run_worker(self: Arc<Self>) {
        let _ceiling = MemoryCeiling::set(self.shared.max_value_bytes);
        let _now = EvaluationTime::set(self.shared.logical_time);
        let mut cx = self.context();
        let mut completed: Option<(UnitKey, Result<Outcome>)> = None;
        let slice_end = self.shared.clock.monotonic().after(TIME_SLICE);
        loop {
            let mut lock = self.lock();
            let state = &mut *lock;
            if let Some((unit, outcome)) = completed.take() {
                self.settle(state, unit, outcome);
            }
            let suspend_requested = self.is_suspend_requested();
            let busy = !suspend_requested && self.dispatch(state, &mut cx, None);
            if state.schedule.is_done() {
                state.compute.clear();
                state.futures.clear();
            }
            let slice_expired = self.shared.clock.monotonic() >= slice_end;
            let next = if slice_expired || suspend_requested { None } else { state.compute.pop_front() };
            let Some(ready) = next else {
                // The driver spawns the next worker, which queues after those of other runs.
                state.pool_workers -= 1;
                let has_work =
                    !state.compute.is_empty() || !state.futures.is_empty() || !state.suspended.is_empty();
                let wake_driver = busy || has_work || state.schedule.is_done();
                drop(lock);
                if wake_driver {
                    self.driver_notify.notify_one();
                }
                return;
            };
            self.restart_timers(state, std::slice::from_ref(&ready));
            let wake_driver = !self.spawn_workers(state) || busy || !state.futures.is_empty();
            let span = state.pool_span.clone();
            drop(lock);
            if wake_driver {
                self.driver_notify.notify_one();
            }
            let planned = &self.shared.plan.scopes[ready.scope as usize].units[ready.unit.node as usize];
            completed = Some(match &planned.work {
                UnitWork::Compute(run) => {
                    let call = || {
                        // The run may have been cancelled while the unit waited for a thread.
                        cx.set_unit(ready.unit, 1, self.body_deadline);
                        cx.check()?;
                        self.call_body(planned, &**run, &ready.unit, ready.inputs, &mut cx)
                    };
                    (ready.unit, in_span(span, call))
                }
                _ => (ready.unit, Err(Error::internal("only compute units can run on the pool"))),
            });
        }
    }
}

/// Returns whether the run has no other work for a thread.
fn is_only_ready_unit(state: &RunState) -> bool {
    state.pool_workers == 0 && state.compute.is_empty() && !state.schedule.has_ready()
}
