//! One deployed function, and the path of a call.

use std::{
    fmt,
    future::poll_fn,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    task::Poll,
    time::Duration,
};

use kailash_core::{
    Error, Result, Value,
    exec::{Clock, Monotonic},
    locks::MutexExt,
};

use crate::{CallContext, CallStats, EdgeFunction, FunctionLog, Limits, errors, metrics::SharedStats};

/// The result of a successful call.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Invocation {
    /// What the function returned.
    pub output: Value,
    /// How long the call took.
    pub duration: Duration,
    /// Whether it was a cold start.
    pub is_cold: bool,
}

/// One version of a function on a host. A call in progress keeps its version when another one is deployed.
pub struct DeployedFunction {
    function: EdgeFunction,
    limits: Limits,
    clock: Arc<dyn Clock>,
    stats: SharedStats,
    log: FunctionLog,
    active_calls: AtomicU32,
    /// The start of each call that did not end at once.
    waiting_calls: Mutex<Vec<Monotonic>>,
    is_warm: AtomicBool,
}

impl fmt::Debug for DeployedFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeployedFunction").field("spec", &self.function.spec).finish_non_exhaustive()
    }
}

struct ActiveCall<'a>(&'a AtomicU32);

impl Drop for ActiveCall<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A call that its caller waits for. If the caller gives up, it counts as failed: otherwise a version that is slower
/// than its callers' timeouts would have no calls at all.
struct WaitingCall<'a> {
    function: &'a DeployedFunction,
    start: Monotonic,
    has_ended: bool,
}

impl<'a> WaitingCall<'a> {
    fn new(function: &'a DeployedFunction, start: Monotonic) -> Self {
        function.waiting_calls.locked().push(start);
        Self { function, start, has_ended: false }
    }

    fn end(mut self) {
        self.has_ended = true;
    }
}

impl Drop for WaitingCall<'_> {
    fn drop(&mut self) {
        let DeployedFunction { waiting_calls, stats, clock, log, .. } = self.function;
        let mut starts = waiting_calls.locked();
        if let Some(index) = starts.iter().position(|start| *start == self.start) {
            starts.swap_remove(index);
        }
        drop(starts);
        if !self.has_ended {
            let duration = clock.monotonic().saturating_since(self.start);
            stats.locked().record(duration, false);
            log.append(&format!("the caller stopped waiting after {:.3} s", duration.as_secs_f64()));
        }
    }
}

impl DeployedFunction {
    pub(crate) fn new(
        function: EdgeFunction,
        clock: Arc<dyn Clock>,
        stats: SharedStats,
        log: FunctionLog,
    ) -> Self {
        let limits = function.spec.limits();
        let active_calls = AtomicU32::new(0);
        let is_warm = AtomicBool::new(false);
        Self { function, limits, clock, stats, log, active_calls, waiting_calls: Mutex::default(), is_warm }
    }

    /// Returns the function.
    #[must_use]
    pub fn function(&self) -> &EdgeFunction {
        &self.function
    }

    /// Returns the statistics of this version.
    #[must_use]
    pub fn stats(&self) -> CallStats {
        self.stats.locked().clone()
    }

    /// Returns the log, which includes the lines of earlier versions.
    #[must_use]
    pub fn log(&self) -> &FunctionLog {
        &self.log
    }

    /// Returns the number of calls in progress.
    #[must_use]
    pub fn active_calls(&self) -> u32 {
        self.active_calls.load(Ordering::Relaxed)
    }

    /// Returns for how long each call in progress has run, apart from those that are still on their caller's thread.
    #[must_use]
    pub fn running_times(&self) -> Vec<Duration> {
        let now = self.clock.monotonic();
        self.waiting_calls.locked().iter().map(|start| now.saturating_since(*start)).collect()
    }

    /// Returns whether a call has succeeded or the function was warmed up.
    #[must_use]
    pub fn is_warm(&self) -> bool {
        self.is_warm.load(Ordering::Relaxed)
    }

    /// Prepares the body without calling it.
    ///
    /// # Errors
    /// If the body cannot be loaded.
    pub async fn warm_up(&self) -> Result<()> {
        self.function.body.warm_up().await?;
        self.is_warm.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Calls the function, and counts the call. Dropping the future stops the call, which then counts as failed.
    ///
    /// # Errors
    /// One of [`errors`]. A call that is refused with `function.busy` has not run, and is not counted.
    pub async fn invoke(&self, mut input: Value) -> Result<Invocation> {
        let id = &self.function.spec.id;
        let add = |calls: u32| (calls < self.limits.instances).then(|| calls + 1);
        if self.active_calls.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).is_err() {
            return Err(errors::busy(id, self.limits.instances));
        }
        let _active = ActiveCall(&self.active_calls);
        let is_cold = !self.is_warm();
        let start = self.clock.monotonic();
        let context = CallContext::new(&self.function.spec, &self.log);
        let inline = catch_unwind(AssertUnwindSafe(|| self.function.body.call_inline(&mut input, &context)));
        let inline = inline.unwrap_or_else(|panic| Some(Err(Error::panicked(&*panic))));
        let result = match inline {
            Some(result) => result,
            None => self.call_until_timeout(input, &context, start).await,
        };
        let duration = self.clock.monotonic().saturating_since(start);
        let startup = context.startup.get().copied().unwrap_or_default();
        let result = match result {
            // An inline body cannot be interrupted, but its caller must see the same limit.
            Ok(_) if duration.saturating_sub(startup) > self.limits.timeout => {
                Err(errors::timeout(id, self.limits.timeout))
            }
            Err(error) if error.code() == "function.busy" => return Err(error),
            Err(error) => Err(errors::of_body(id, error)),
            Ok(output) => Ok(Invocation { output, duration, is_cold }),
        };
        let mut stats = self.stats.locked();
        stats.record(duration.saturating_sub(startup), result.is_ok());
        stats.cold_starts += u64::from(is_cold);
        drop(stats);
        match &result {
            Ok(_) if is_cold => self.is_warm.store(true, Ordering::Relaxed),
            Ok(_) => {}
            Err(error) => self.log.append(error.message()),
        }
        result
    }

    async fn call_until_timeout(
        &self,
        input: Value,
        context: &CallContext<'_>,
        start: Monotonic,
    ) -> Result<Value> {
        let mut body = self.function.body.call(input, context);
        let mut call = pin!(poll_fn(|waker| {
            catch_unwind(AssertUnwindSafe(|| body.as_mut().poll(waker)))
                .unwrap_or_else(|panic| Poll::Ready(Err(Error::panicked(&*panic))))
        }));
        // Most calls end at once, and a timer would cost more than they do.
        if let Poll::Ready(result) = poll_fn(|waker| Poll::Ready(call.as_mut().poll(waker))).await {
            return result;
        }

        let waiting = WaitingCall::new(self, start);
        let result = loop {
            let startup = context.startup.get().copied();
            let elapsed = self.clock.monotonic().saturating_since(start);
            let remaining = if context.is_starting() {
                self.limits.timeout
            } else {
                (self.limits.timeout + startup.unwrap_or_default()).saturating_sub(elapsed)
            };
            if let Ok(result) = tokio::time::timeout(remaining, call.as_mut()).await {
                break result;
            }

            // If a process was starting during that wait, the function has not had all of its time.
            let was_starting = context.is_starting() || context.startup.get().copied() != startup;
            if !was_starting {
                break Err(errors::timeout(&self.function.spec.id, self.limits.timeout));
            }
        };
        waiting.end();
        result
    }
}
