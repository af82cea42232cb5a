//! The driver of one run: the loop that connects the scheduler to the threads and tasks that execute its units.
//!
//! ```text
//!                 ┌──────────── dispatch (under the lock) ────────────┐
//!   schedule ──next──> inline: run immediately, complete, next        │
//!      ^               compute: queue ──> pool threads: run, complete, dispatch
//!      └──complete──── future: poll once; if pending, await it here or as a task
//! ```
//! The local and the parallel runtime differ only in where compute units and pending futures run.

use std::{
    collections::{HashMap, VecDeque},
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, atomic::Ordering},
    task::{Context as Task, Poll, Waker},
    time::Duration,
};

use futures_util::{FutureExt, StreamExt, future::Either, stream::FuturesUnordered};
use kailash_core::{
    Error, Result,
    exec::Monotonic,
    locks::MutexExt,
    node::{BoxFuture, Context, Inputs, Outcome, RunAsync, RunScope, UnitKey},
};
use tokio::{
    sync::Notify,
    task::{JoinHandle, coop::has_budget_remaining},
};
use tracing::Span;

use super::{
    NodeError,
    attempt::run_with_retries,
    body_guard::{self, BodyFuture},
    compensation::CompensationState,
    engine::{ComputeMode, Engine},
    in_flight::InFlight,
    shared_state::SharedRunState,
    spans::{current_span, instrumented},
    start_options::Permit,
    suspended::SuspendedUnits,
};
use crate::{
    journal::{JournalWriter, ResumeCondition, SignalBuffer},
    plan::{UnitPlan, UnitWork},
    schedule::{Interruption, ReadyUnit, Schedule, UnitFailure},
};

/// The number of units that run on a thread before the driver yields to other tasks of the executor.
pub(super) const YIELD_BUDGET: u32 = 256;

/// One executing run.
pub(crate) struct Run {
    pub(crate) engine: Arc<Engine>,
    pub(crate) shared: Arc<SharedRunState>,
    pub(crate) deadline: Option<Monotonic>,
    /// The deadline that bodies see. A run with sagas has none, because they continue after its timeout.
    pub(super) body_deadline: Option<Monotonic>,
    /// The deadline that also holds while the run is suspended. It resumes then, to compensate and to end.
    pub(super) suspended_deadline: Option<Monotonic>,
    /// See [`StartOptions::is_on_callers_task`](super::StartOptions::is_on_callers_task).
    pub(super) is_on_callers_task: bool,
    /// Whether the run is suspended as soon as it only waits.
    pub(super) parks: bool,
    state: Mutex<RunState>,
    /// Notified when the driver has work.
    pub(super) driver_notify: Notify,
    /// Notified when the journal task has records to write.
    pub(super) journal_notify: Notify,
    /// Notified when the run or one of its items is interrupted.
    pub(super) interruption_notify: Notify,
}

pub(super) struct RunState {
    pub(super) schedule: Schedule,
    /// Units queued for the compute pool.
    pub(super) compute: VecDeque<ReadyUnit>,
    /// Units queued for the driver.
    pub(super) futures: VecDeque<ReadyUnit>,
    /// The number of pool threads that work for this run.
    pub(super) pool_workers: usize,
    /// The span in which they run bodies.
    pub(super) pool_span: Span,
    pub(super) compensation: CompensationState,
    /// The failed node of each pipeline, until the pipeline's failure is handled.
    pub(super) failed_members: HashMap<UnitKey, UnitKey>,
    /// The units that wait for a time or a signal.
    pub(super) suspended: SuspendedUnits,
    /// The time source for their waits, unless the settings have a timer clock.
    pub(super) steady: super::SteadyTime,
    /// The inputs of units that returned a suspension that the driver has not handled yet.
    pub(super) suspending: HashMap<UnitKey, ReadyUnit>,
    /// The start times of nested workflows. Tracked only if the run has listeners.
    pub(super) scope_starts: HashMap<UnitKey, Monotonic>,
    /// When cycles with a timeout started in this process.
    pub(super) cycle_starts: HashMap<UnitKey, Monotonic>,
    /// Buffers the records for the journal, if the run has one.
    pub(super) journal_writer: Option<JournalWriter>,
    /// The task that writes the records, once it has been spawned.
    pub(super) journal_task: Option<JoinHandle<Result<()>>>,
    /// The error that stopped journal writes.
    pub(super) journal_error: Option<Error>,
}

/// The result of one driver step under the lock.
struct StepResult {
    /// Whether ready units remain.
    busy: bool,
    done: bool,
    /// The error that stopped journal writes.
    journal_error: Option<Error>,
    /// The time until the timers of suspended units must be checked again.
    next_wakeup: Option<Duration>,
    /// The resume condition, if the run is idle and is to be suspended.
    suspend_until: Option<ResumeCondition>,
}

/// Why the driver stopped.
pub(crate) enum StopReason {
    /// The schedule completed, or a failure stopped it.
    Finished,
    /// The run was cancelled.
    Cancelled,
    /// The run timed out.
    TimedOut,
    /// The journal accepts no more records.
    JournalFailed(Error),
    /// The run is suspended until this condition is met.
    Suspended(ResumeCondition),
}

impl Run {
    pub(crate) fn new(
        engine: Arc<Engine>,
        shared: Arc<SharedRunState>,
        schedule: Schedule,
        deadline: Option<Monotonic>,
        journal_writer: Option<JournalWriter>,
        signals: SignalBuffer,
    ) -> Self {
        let state = RunState {
            schedule,
            compute: VecDeque::new(),
            futures: VecDeque::new(),
            pool_workers: 0,
            pool_span: Span::none(),
            compensation: CompensationState::default(),
            failed_members: HashMap::new(),
            scope_starts: HashMap::new(),
            cycle_starts: HashMap::new(),
            suspended: SuspendedUnits::new(signals),
            steady: super::SteadyTime::default(),
            suspending: HashMap::new(),
            journal_writer,
            journal_task: None,
            journal_error: None,
        };
        Self {
            engine,
            deadline,
            body_deadline: deadline.filter(|_| !shared.compensates),
            suspended_deadline: None,
            shared,
            is_on_callers_task: false,
            parks: false,
            state: Mutex::new(state),
            driver_notify: Notify::new(),
            journal_notify: Notify::new(),
            interruption_notify: Notify::new(),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, RunState> {
        self.state.locked()
    }

    /// Calls `f` with the locked schedule.
    pub(crate) fn with_schedule<T>(&self, f: impl FnOnce(&mut Schedule) -> T) -> T {
        f(&mut self.lock().schedule)
    }

    /// Records that `member` is the failed node of the pipeline `unit`.
    pub(crate) fn record_failed_member(&self, unit: UnitKey, member: UnitKey) {
        self.lock().failed_members.insert(unit, member);
    }

    /// Returns the failed units with their user-facing names.
    pub(crate) fn errors(&self) -> Vec<NodeError> {
        let state = self.lock();
        let to_node_error = |failure: &UnitFailure| {
            NodeError::from_unit(self.shared.unit_id(failure.unit), failure.error.clone())
        };
        state.schedule.failures().iter().map(to_node_error).collect()
    }

    pub(super) fn context(&self) -> Context {
        let scope: Arc<dyn RunScope> = Arc::clone(&self.shared) as _;
        Context::new(scope, UnitKey::default(), 1, self.body_deadline)
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.deadline.is_some_and(|at| self.shared.clock.monotonic() >= at)
    }

    /// Waits for the permit to start. Returns `None` if the run is cancelled or suspended first.
    pub(crate) async fn wait_for_admission(
        self: &Arc<Self>,
        mut admission: BoxFuture<'static, Permit>,
    ) -> Option<Permit> {
        if let Poll::Ready(permit) = admission.poll_unpin(&mut Task::from_waker(Waker::noop())) {
            return Some(permit);
        }
        self.start_journal();
        while !self.is_suspend_requested() && !self.shared.is_ending() {
            tokio::select! {
                permit = &mut admission => return Some(permit),
                () = self.shared.cancel.notified() => {}
                () = self.driver_notify.notified() => {}
            }
        }
        None
    }

    /// Returns whether compute units run on the driver's thread.
    pub(crate) fn computes_on_driver(&self) -> bool {
        matches!(self.engine.compute, ComputeMode::DriverThread)
    }

    /// Runs the schedule to its end.
    pub(crate) async fn drive(self: &Arc<Self>) -> StopReason {
        let mut cx = self.context();
        let mut in_flight: FuturesUnordered<InFlight> = FuturesUnordered::new();
        let mut completed: Vec<(UnitKey, Result<Outcome>)> = Vec::new();
        let mut starting: Vec<ReadyUnit> = Vec::new();
        let mut steps = 0_u32;
        let remaining = self.deadline.map(|at| at.saturating_since(self.shared.clock.monotonic()));
        let mut timeout = pin!(match remaining {
            Some(remaining) => Either::Left(tokio::time::sleep(remaining)),
            None => Either::Right(std::future::pending()),
        });
        loop {
            if self.shared.cancelled.load(Ordering::Acquire) {
                return self.stop(StopReason::Cancelled);
            }
            if !self.shared.compensates && self.is_overdue() {
                return self.stop(StopReason::TimedOut);
            }
            let StepResult { busy, done, journal_error, next_wakeup, suspend_until } =
                self.step(&mut completed, &mut starting, &mut in_flight, &mut cx);
            if let Some(error) = journal_error {
                return self.stop(StopReason::JournalFailed(error));
            }
            if done {
                return self.finish_reason();
            }
            if let Some(wait) = suspend_until {
                return self.stop(StopReason::Suspended(wait));
            }
            for ready in starting.drain(..) {
                self.launch(ready, &mut in_flight, &mut completed, &cx);
            }
            if steps == 0 {
                self.start_journal();
            }
            steps += 1;
            // Yield even if work is always ready, so that other tasks, such as one that cancels the run, make progress.
            if busy || steps.is_multiple_of(YIELD_BUDGET) || !has_budget_remaining() {
                tokio::task::yield_now().await;
            }
            if !busy && completed.is_empty() {
                tokio::select! {
                    biased;
                    () = self.shared.cancel.notified() => {}
                    () = &mut timeout => {
                        if !self.shared.compensates {
                            return self.stop(StopReason::TimedOut);
                        }
                        self.lock().schedule.interrupt(Interruption::Timeout);
                        timeout.set(Either::Right(std::future::pending()));
                    }
                    Some(completion) = in_flight.next(), if !in_flight.is_empty() => completed.push(completion),
                    () = self.driver_notify.notified() => {}
                    () = tokio::time::sleep(next_wakeup.unwrap_or_default()), if next_wakeup.is_some() => {}
                }
            }
            // Poll in-flight units even if work is always ready, so that they can complete or time out.
            let mut task = Task::from_waker(Waker::noop());
            while let Poll::Ready(Some(completion)) = in_flight.poll_next_unpin(&mut task) {
                completed.push(completion);
                // Past tokio's budget for this task, each further unit would be polled in vain, and woken again.
                if !has_budget_remaining() {
                    break;
                }
            }
        }
    }

    /// Performs one step under the lock: applies completions, runs the units that may run inline, and distributes the
    /// rest.
    fn step(
        self: &Arc<Self>,
        completed: &mut Vec<(UnitKey, Result<Outcome>)>,
        starting: &mut Vec<ReadyUnit>,
        in_flight: &mut FuturesUnordered<InFlight>,
        cx: &mut Context,
    ) -> StepResult {
        let mut lock = self.lock();
        let state = &mut *lock;
        if self.shared.compensates {
            self.follow_interruptions(state);
        }
        for (unit, outcome) in completed.drain(..) {
            self.settle(state, unit, outcome);
        }
        let suspend_requested = self.is_suspend_requested();
        let mut busy = !suspend_requested && self.dispatch(state, cx, Some(in_flight));
        if !suspend_requested && !state.schedule.is_done() {
            self.wake_ready_units(state);
            let capacity = self.engine.settings.max_concurrency.saturating_sub(in_flight.len());
            let count = capacity.min(state.futures.len());
            starting.extend(state.futures.drain(..count));
            self.restart_timers(state, starting);
            busy |= !self.spawn_workers(state);
        }
        if self.shared.compensates {
            busy |= state.drop_stale_units(starting, in_flight);
        }
        let idle = !busy && starting.is_empty() && in_flight.is_empty();
        let done = state.schedule.is_done();
        StepResult {
            busy,
            done,
            journal_error: state.journal_error.take(),
            next_wakeup: self.next_wakeup(state),
            suspend_until: if idle && !done { self.try_suspend(state) } else { None },
        }
    }

    /// Returns why a schedule that is done has ended.
    fn finish_reason(&self) -> StopReason {
        if !self.shared.compensates {
            return StopReason::Finished;
        }

        let schedule = &self.lock().schedule;
        match schedule.interruption() {
            _ if schedule.has_outrun_interruption() => StopReason::Finished,
            Some(Interruption::Cancellation) => StopReason::Cancelled,
            Some(Interruption::Timeout) => StopReason::TimedOut,
            Some(Interruption::Failure) | None => StopReason::Finished,
        }
    }

    fn stop(&self, reason: StopReason) -> StopReason {
        self.abandon();
        reason
    }

    /// Ends the run: no further unit starts, and running bodies observe the cancellation.
    pub(crate) fn abandon(&self) {
        self.shared.cancelled.store(true, Ordering::Release);
        let mut state = self.lock();
        state.schedule.stop();
        state.compute.clear();
        state.futures.clear();
        state.pool_span = Span::none();
    }

    /// Starts an async unit. A unit that completes on its first poll never becomes a task.
    fn launch(
        self: &Arc<Self>,
        ready: ReadyUnit,
        in_flight: &mut FuturesUnordered<InFlight>,
        completed: &mut Vec<(UnitKey, Result<Outcome>)>,
        cx: &Context,
    ) {
        let unit = ready.unit;
        let planned = &self.shared.plan.scopes[ready.scope as usize].units[unit.node as usize];
        let outcome = match &planned.work {
            UnitWork::Future(body) | UnitWork::Remote(body) if self.is_bare_body(planned) => {
                self.first_poll(&**body, unit, ready.inputs, in_flight, cx)
            }
            _ => self.poll_once(unit, Box::pin(run_with_retries(Arc::clone(self), ready)), in_flight),
        };
        completed.extend(outcome.map(|outcome| (unit, outcome)));
    }

    /// Returns whether the body of an async unit can be polled directly: it has no policies and the run has no
    /// listeners.
    pub(super) fn is_bare_body(&self, planned: &UnitPlan) -> bool {
        planned.options.is_none() && self.shared.events.is_none()
    }

    /// Polls an async body for the first time. Returns `None` if the body is now in flight.
    pub(super) fn first_poll(
        &self,
        body: &dyn RunAsync,
        unit: UnitKey,
        inputs: Inputs,
        in_flight: &mut FuturesUnordered<InFlight>,
        cx: &Context,
    ) -> Option<Result<Outcome>> {
        let mut cx = cx.clone();
        cx.set_unit(unit, 1, self.body_deadline);
        match body_guard::catch_panic(|| Ok(body.run(inputs, cx))) {
            Ok(future) => self.poll_once(unit, future, in_flight),
            Err(error) => Some(Err(error)),
        }
    }

    fn poll_once(
        &self,
        unit: UnitKey,
        mut future: BoxFuture<'static, Result<Outcome>>,
        in_flight: &mut FuturesUnordered<InFlight>,
    ) -> Option<Result<Outcome>> {
        let mut task = Task::from_waker(Waker::noop());
        if let Poll::Ready(outcome) = body_guard::poll_catching_panic(&mut future, &mut task) {
            return Some(outcome);
        }
        let body_future = BodyFuture::new(unit, future);
        in_flight.push(match self.engine.compute {
            ComputeMode::DriverThread => InFlight::Local(body_future),
            ComputeMode::Pool { .. } => InFlight::Task {
                unit,
                handle: self.shared.tokio.spawn(instrumented(current_span(), body_future)),
            },
        });
        None
    }
}
