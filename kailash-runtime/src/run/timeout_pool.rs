//! Runs compute bodies that have a timeout on threads that can be abandoned.
//!
//! A stuck thread is counted and replaced, up to a limit.
//!
//! These are not the threads of rayon, which cannot replace a stuck one.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use kailash_core::{
    Error, ErrorKind, Result, Retry,
    expr::{EvaluationTime, MemoryCeiling},
    node::{Context, Inputs, Outcome, Run},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{body_guard, spans::in_span};

/// The threads for compute nodes with a timeout. All runs of a runtime share them.
pub(crate) struct TimeoutPool {
    permits: Arc<Semaphore>,
    stuck: Arc<AtomicUsize>,
    max_stuck: usize,
}

impl TimeoutPool {
    pub(crate) fn new(threads: usize, max_stuck: usize) -> Self {
        Self { permits: Arc::new(Semaphore::new(threads)), stuck: Arc::default(), max_stuck }
    }

    /// Returns the number of threads that are still running abandoned bodies.
    pub(crate) fn stuck(&self) -> usize {
        self.stuck.load(Ordering::Acquire)
    }

    /// Waits for a free thread. The timeout of a node starts afterwards.
    pub(crate) async fn acquire(&self) -> Result<ThreadPermit> {
        self.check_stuck_limit()?;
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        let permit = permit.map_err(|_| Error::internal("the timeout pool is closed"))?;
        self.check_stuck_limit()?;
        Ok(ThreadPermit(permit))
    }

    fn check_stuck_limit(&self) -> Result<()> {
        let stuck = self.stuck();
        if stuck < self.max_stuck {
            return Ok(());
        }
        let message = format!("{stuck} compute threads are stuck in nodes past their time limit");
        Err(Error::new(ErrorKind::Limit, "compute.stuck", message).with_retry(Retry::Never).with_hint(
            "let those nodes call `Context::check`; only a program can raise `Settings::max_stuck`",
        ))
    }

    /// Runs a body on a thread. Dropping the future abandons the thread.
    pub(crate) async fn run(
        &self,
        permit: ThreadPermit,
        run: Arc<dyn Run>,
        inputs: Inputs,
        cx: Context,
    ) -> Result<Outcome> {
        self.run_job(permit, cx, move |cx| run.run(inputs, cx)).await
    }

    /// Runs `job` on a thread. Dropping the future abandons the thread.
    pub(crate) async fn run_job<T: Send + 'static>(
        &self,
        permit: ThreadPermit,
        cx: Context,
        job: impl FnOnce(&Context) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let mut guard = StuckThreadGuard {
            stuck: Arc::clone(&self.stuck),
            state: Arc::default(),
            permit: Some(permit.0),
        };
        let stuck = Arc::clone(&self.stuck);
        let state = Arc::clone(&guard.state);
        let span = tracing::Span::current();
        let thread = tokio::task::spawn_blocking(move || {
            let outcome = in_span(span, || body_guard::catch_panic(|| begin_job(&cx, job)));
            if state.swap(DONE, Ordering::AcqRel) == ABANDONED {
                stuck.fetch_sub(1, Ordering::AcqRel);
            }
            outcome
        });
        let outcome = thread
            .await
            .unwrap_or_else(|error| Err(Error::internal(format!("a compute thread failed: {error}"))));
        guard.permit = None;
        outcome
    }
}

/// Runs `job` on this thread, with the memory limit and the time of its run.
pub(super) fn begin_job<T>(cx: &Context, job: impl FnOnce(&Context) -> Result<T>) -> Result<T> {
    // The run may have been cancelled while the job waited for a thread.
    cx.check()?;

    let _ceiling = MemoryCeiling::set(cx.max_value_bytes());
    let _now = EvaluationTime::set(cx.logical_time());
    job(cx)
}

/// A permit to run one body on a thread.
pub(crate) struct ThreadPermit(OwnedSemaphorePermit);

const DONE: usize = 1;
const ABANDONED: usize = 2;

/// Counts a thread as stuck if the future is dropped while the body still runs.
struct StuckThreadGuard {
    stuck: Arc<AtomicUsize>,
    state: Arc<AtomicUsize>,
    permit: Option<OwnedSemaphorePermit>,
}

impl Drop for StuckThreadGuard {
    fn drop(&mut self) {
        if self.permit.is_some() {
            // Increment before marking the thread as abandoned, so that the count never underflows.
            self.stuck.fetch_add(1, Ordering::AcqRel);
            if self.state.swap(ABANDONED, Ordering::AcqRel) == DONE {
                self.stuck.fetch_sub(1, Ordering::AcqRel);
            }
        }
    }
}
