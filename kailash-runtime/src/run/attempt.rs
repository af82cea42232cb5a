//! Runs one unit under its policies: circuit breaker, timeout, and retries with backoff.

use std::{pin::pin, sync::Arc, time::Duration};

use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId,
    event::EventKind,
    exec::{Admitted, Breaker, Monotonic, NodeOptions, jitter_of},
    node::{CallLimits, Context, Inputs, Outcome, UnitKey},
};
use tracing::Span;

use super::{Run, body_guard, engine::BreakerKey, spans::instrumented};
use crate::{
    journal::leaves_doubt,
    plan::{UnitPlan, UnitWork},
    schedule::{ReadyUnit, SuspendedAttempt},
};

/// The number of circuit breakers at which a runtime evicts the idle ones.
const MAX_BREAKERS: usize = 4096;

/// Runs a unit until it succeeds or its policies allow no further attempt. A suspended unit that arrives without a
/// wakeup has timed out.
pub(crate) async fn run_with_retries(run: Arc<Run>, ready: ReadyUnit) -> Result<Outcome> {
    let ReadyUnit { unit, scope, mut inputs, mut suspended } = ready;
    let plan = Arc::clone(&run.shared.plan);
    let planned = &plan.scopes[scope as usize].units[unit.node as usize];
    let default = NodeOptions::default();
    let options = planned.options.as_deref().unwrap_or(&default);
    let mut attempt = suspended.as_ref().map_or(1, |suspended| suspended.attempt);
    let mut last_error: Option<Error> = None;
    loop {
        // If the node's own failures opened the breaker, report the last failure instead of the open breaker.
        let breaker = match BreakerCall::admit(&run, scope, unit, options) {
            Ok(breaker) => breaker,
            Err(open) => return Err(last_error.unwrap_or(open)),
        };
        let is_last = options.retry.as_ref().is_none_or(|retry| attempt >= retry.max_attempts);
        let previous = suspended.take();
        let timeout = options.timeout();
        let started = run.shared.clock.monotonic();
        let outcome = match timeout {
            Some(limit) if previous.is_some() && inputs.woken().is_none() => Err(timeout_error(limit)),
            _ => run_attempt(&run, planned, options, unit, attempt, inputs.clone()).await,
        };
        let error = match outcome {
            Ok(mut outcome) => {
                breaker.record(true);
                if let Outcome::Suspend(wake) = &mut outcome {
                    let mut state = run.lock();
                    let now = run.start_wait(&mut state, previous.is_some());
                    now.to_steady(wake);
                    // The timeout counts from the start of the attempt, however often it is suspended.
                    let elapsed = run.shared.clock.monotonic().saturating_since(started);
                    let deadline = match previous {
                        Some(previous) => previous.deadline,
                        None => timeout.map(|limit| now.steady.after(limit.saturating_sub(elapsed))),
                    };
                    inputs.take_woken();
                    let suspended = Some(Box::new(SuspendedAttempt { attempt, deadline }));
                    // Held until the scheduler handles the suspension.
                    state.suspending.insert(unit, ReadyUnit { unit, scope, inputs, suspended });
                }
                return Ok(outcome);
            }
            Err(error) => match &planned.work {
                UnitWork::Future(body) => body.call_limits().into_iter().fold(error, limit_retry),
                _ => error,
            },
        };
        if error.kind() == ErrorKind::Cancelled {
            breaker.forget();
        } else {
            breaker.record(false);
        }
        let delay = match &options.retry {
            Some(retry) if !is_last => {
                // A test waits for the whole delay, so that its times follow from the document alone.
                let is_test = run.engine.has_test_clock();
                let random = if is_test { 1.0 } else { jitter(run.shared.run, unit, attempt) };
                retry.next_delay(attempt, &error, random)
            }
            _ => None,
        };
        let Some(delay) = delay else { return Err(error) };
        let delay_ms = delay.as_secs_f64() * 1e3;
        run.emit_running(unit, attempt, &EventKind::NodeRetrying { message: error.to_string(), delay_ms });
        run.shared.note(unit, |notes| notes.add_retry(attempt, &error));
        // An interrupted action begins no further attempt, unless only that can show whether it took effect.
        if !run.shared.compensates || leaves_doubt(&error) {
            tokio::time::sleep(delay).await;
        } else if !Box::pin(run.await_retry(unit, delay)).await {
            return Err(error);
        }
        attempt += 1;
        last_error = Some(error);
    }
}

/// Runs one attempt within the timeouts of the node and the run.
async fn run_attempt(
    run: &Arc<Run>,
    planned: &UnitPlan,
    options: &NodeOptions,
    unit: UnitKey,
    attempt: u32,
    inputs: Inputs,
) -> Result<Outcome> {
    let work = &planned.work;
    let permit = match work {
        UnitWork::Compute(_) => Some(run.engine.timeout_pool.acquire().await?),
        // An inline body runs on this thread unless it has a timeout.
        UnitWork::Inline(_) if options.timeout().is_some() => Some(run.engine.timeout_pool.acquire().await?),
        _ => None,
    };
    let now = run.shared.clock.monotonic();
    // The worker enforces the timeout of a remote body, counting from the start of the body.
    let timeout = options.timeout().filter(|_| !matches!(work, UnitWork::Remote(_)));
    let node_deadline = timeout.map(|timeout| now.after(timeout));
    let deadline = [node_deadline, run.body_deadline].into_iter().flatten().min();
    let scope: Arc<dyn kailash_core::node::RunScope> = Arc::clone(&run.shared) as _;
    let cx = Context::new(scope, unit, attempt, deadline);
    run.emit_running(unit, attempt, &EventKind::NodeStarted);
    let call = async {
        match work {
            UnitWork::Inline(body) | UnitWork::Compute(body) => match permit {
                Some(permit) => run.engine.timeout_pool.run(permit, Arc::clone(body), inputs, cx).await,
                None => {
                    let _ceiling = kailash_core::expr::MemoryCeiling::set(cx.max_value_bytes());
                    body_guard::call_body(&**body, inputs, &cx)
                }
            },
            UnitWork::Future(future) | UnitWork::Remote(future) => {
                let future = body_guard::catch_panic(|| Ok(future.run(inputs, cx)))?;
                body_guard::BodyFuture::new(unit, future).await.1
            }
            UnitWork::Pipeline(pipeline) => {
                super::pipeline::run(run, Arc::clone(pipeline), inputs, &cx, deadline).await
            }
            UnitWork::Cycle(_) | UnitWork::Nested(_) | UnitWork::ForEach(_) => {
                Err(Error::internal("a nested workflow cannot run as a single node"))
            }
        }
    };
    // Each node of a pipeline enters its own span.
    let span = if matches!(work, UnitWork::Pipeline(_)) { Span::none() } else { run.shared.node_span(unit) };
    let call = pin!(call);
    let call = instrumented(span, call);
    let outcome = match timeout {
        None => call.await,
        Some(limit) => tokio::time::timeout(limit, call).await.unwrap_or_else(|_| Err(timeout_error(limit))),
    };
    let outcome = outcome.and_then(|outcome| body_guard::validate_outcome(outcome, planned));
    match &outcome {
        Ok(Outcome::Done(_)) => emit_finished(run, unit, attempt, now),
        Ok(Outcome::Suspend(wake)) => {
            let until = wake.at();
            let signal = wake.signal().cloned();
            run.shared.emit_unit(unit, Some(attempt), EventKind::NodeSuspended { until, signal });
        }
        Err(_) => {}
    }
    outcome
}

/// Emits the event for a successful attempt.
pub(crate) fn emit_finished(run: &Run, unit: UnitKey, attempt: u32, started: Monotonic) {
    if run.shared.events.is_some() {
        let elapsed = run.shared.clock.monotonic().saturating_since(started);
        let duration_ms = elapsed.as_secs_f64() * 1e3;
        run.emit_running(unit, attempt, &EventKind::NodeFinished { duration_ms });
    }
}

/// Returns the failure of a call that controls a machine, with the retry that is safe after it.
pub(crate) fn limit_retry(error: Error, limits: CallLimits) -> Error {
    match error.kind() {
        _ if limits.is_repeatable => error,
        ErrorKind::Unavailable => error,
        ErrorKind::Timeout if error.retry() != Retry::Never => in_doubt_error(error.message()),
        _ => error.with_retry(Retry::Never),
    }
}

pub(crate) fn in_doubt_error(cause: &str) -> Error {
    Error::new(ErrorKind::Unavailable, "write.in_doubt", format!("the write may have taken effect: {cause}"))
        .with_retry(Retry::Never)
        .with_hint("check the machine; if writing twice is harmless, set `idempotent: true`")
}

pub(crate) fn timeout_error(limit: Duration) -> Error {
    Error::new(
        ErrorKind::Timeout,
        "node.timeout",
        format!("the node took longer than {} ms", limit.as_millis()),
    )
    .with_hint("raise `timeout_ms` of the node")
}

/// Returns a deterministic number in [0, 1) for an attempt, so that a replay computes the same backoff.
pub(crate) fn jitter(run: RunId, unit: UnitKey, attempt: u32) -> f64 {
    jitter_of((run, unit, attempt))
}

/// A call that a circuit breaker admitted. A call that is dropped early counts as neither success nor failure.
struct BreakerCall<'r> {
    run: &'r Run,
    call: Option<(BreakerKey, Admitted)>,
}

impl<'r> BreakerCall<'r> {
    fn admit(run: &'r Run, scope: u32, unit: UnitKey, options: &NodeOptions) -> Result<Self> {
        let Some(policy) = &options.breaker else { return Ok(Self { run, call: None }) };
        let plan = &run.shared.plan;
        let node = plan.scopes[scope as usize].unit_name(unit.node).clone();
        let key = (plan.workflow.fingerprint(), scope, node);
        let now = run.shared.clock.monotonic();
        let mut breakers = run.engine.breakers();
        if breakers.len() >= MAX_BREAKERS {
            breakers.retain(|_, breaker| !breaker.is_idle());
        }
        let breaker = breakers.entry(key.clone()).or_insert_with(|| Breaker::new(policy.clone()));
        if let Some(admitted) = breaker.admit(now) {
            return Ok(Self { run, call: Some((key, admitted)) });
        }
        Err(Error::new(
            ErrorKind::Unavailable,
            "breaker.open",
            "the circuit breaker is open after repeated failures",
        )
        .with_retry(Retry::After(Duration::from_millis(policy.open_ms))))
    }

    fn with_breaker(&mut self, apply: impl FnOnce(&mut Breaker, Admitted)) {
        if let Some((key, admitted)) = self.call.take()
            && let Some(breaker) = self.run.engine.breakers().get_mut(&key)
        {
            apply(breaker, admitted);
        }
    }

    fn record(mut self, success: bool) {
        let now = self.run.shared.clock.monotonic();
        self.with_breaker(|breaker, admitted| breaker.record(admitted, success, now));
    }

    fn forget(mut self) {
        self.with_breaker(Breaker::forget);
    }
}

impl Drop for BreakerCall<'_> {
    fn drop(&mut self) {
        self.with_breaker(Breaker::forget);
    }
}
