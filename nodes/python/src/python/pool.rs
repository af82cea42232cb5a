//! The worker pool: assigns calls to workers and evicts idle ones.

use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use kailash_core::locks::MutexExt;
use kailash_nodes_kit::python_settings::PythonSettings;
use tokio::runtime::Handle;
use tokio::sync::{Notify, OnceCell, Semaphore};
use tokio::time::Instant;

use super::interpreter::{self, Interpreter};
use super::worker::{CallOutcome, PythonWorker, StaleWorker};
use super::{Call, CallAnswer, PythonError, Reply, Sandbox};

/// A pool of worker processes that run user Python.
///
/// Clones share the pool. Creating a pool starts nothing: the first call locates the interpreter, and workers start on
/// demand. Dropping the last handle kills all workers. A worker is bound to the tokio runtime that started it, which
/// needs the I/O and time drivers. A call from another runtime replaces the worker.
#[derive(Debug, Clone)]
pub struct PythonPool {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    settings: PythonSettings,
    interpreter: OnceCell<Arc<Interpreter>>,
    /// One permit per concurrent call, granted in FIFO order.
    slots: Semaphore,
    state: Mutex<PoolState>,
    /// Notified when no call is in flight.
    drained: Notify,
}

#[derive(Debug, Default)]
struct PoolState {
    /// The idle workers, longest idle first.
    idle: Vec<PythonWorker>,
    /// The number of calls that are running or waiting for their worker to start.
    busy: usize,
    /// The runtime that runs the task which evicts idle workers.
    reaper_runtime: Option<tokio::runtime::Id>,
    closed: bool,
}

/// What a new worker runs before the call for which it starts.
pub trait Preparation: Sync {
    /// Is called before the worker starts, and returns the code with its own timeout.
    ///
    /// # Errors
    ///
    /// The inputs of the code cannot be encoded.
    fn begin(&self) -> Result<Call, PythonError>;

    /// Is called when the worker is ready, with the time since [`Preparation::begin`] and what the code has printed.
    fn end(&self, took: Duration, printed: &str);
}

impl PythonPool {
    /// Creates a pool without starting any process.
    #[must_use]
    pub fn new(settings: PythonSettings) -> Self {
        let settings = PythonSettings { max_workers: settings.max_workers.max(1), ..settings };
        Self {
            inner: Arc::new(Inner {
                interpreter: OnceCell::new(),
                slots: Semaphore::new(settings.max_workers.min(Semaphore::MAX_PERMITS)),
                state: Mutex::default(),
                drained: Notify::new(),
                settings,
            }),
        }
    }

    /// Runs a call in a worker. Waits if all workers are busy.
    ///
    /// The timeout starts when a worker is ready. Dropping the future kills the worker, because its state is then
    /// unknown.
    ///
    /// # Errors
    ///
    /// A [`PythonError`] if the code fails, its value is unsupported or the worker fails.
    pub async fn call(&self, call: Call) -> Result<Reply, PythonError> {
        self.call_timed(call).await.map(|(reply, _)| reply)
    }

    /// As [`call`](Self::call). Also returns how long the call waited for its worker to start.
    ///
    /// # Errors
    ///
    /// As [`call`](Self::call).
    pub async fn call_timed(&self, call: Call) -> Result<(Reply, Duration), PythonError> {
        let (answers, startup) = self.call_in_worker(&call, &[], None).await?;
        Ok((CallAnswer::only(Ok(answers)).into_reply()?, startup))
    }

    /// As [`call`](Self::call). A worker that starts for this call first runs the code of `preparation`, such as imports.
    ///
    /// # Errors
    ///
    /// As [`call`](Self::call), also for the preparation.
    pub async fn call_prepared(
        &self,
        call: Call,
        preparation: &dyn Preparation,
    ) -> Result<Reply, PythonError> {
        let (answers, _) = self.call_in_worker(&call, &[], Some(preparation)).await?;
        CallAnswer::only(Ok(answers)).into_reply()
    }

    /// Runs `call`, and in the same request its code with as many of the `further` inputs as are quickly done. Returns
    /// an answer for each call that was made.
    ///
    /// # Errors
    ///
    /// The worker has failed. Any of the calls may have run, and any may be the cause.
    pub(crate) async fn call_several(
        &self,
        call: &Call,
        further: &[Vec<u8>],
    ) -> Result<Vec<CallAnswer>, PythonError> {
        let (answers, _) = self.call_in_worker(call, further, None).await?;
        Ok(answers)
    }

    async fn call_in_worker(
        &self,
        call: &Call,
        further: &[Vec<u8>],
        preparation: Option<&dyn Preparation>,
    ) -> Result<(Vec<CallAnswer>, Duration), PythonError> {
        let _slot = self.inner.slots.acquire().await.map_err(|_| PythonError::Closed)?;
        let _busy = BusyGuard::new(&self.inner);
        let settings = &self.inner.settings;
        loop {
            let requested = Instant::now();
            let worker = match (self.inner.checkout(call.sandbox), preparation) {
                (Some(worker), _) => worker,
                (None, Some(preparation)) => self.start_prepared(call.sandbox, preparation).await?,
                (None, None) => self.start(call.sandbox).await?,
            };
            let startup = requested.elapsed();
            match worker.call(call, further, settings).await {
                Ok(CallOutcome { worker, answers }) => {
                    if let Some(rejected) = worker.and_then(|worker| self.inner.checkin(worker)) {
                        rejected.kill().await;
                    }
                    return Ok((answers?, startup));
                }
                Err(StaleWorker) => {
                    tracing::debug!(
                        target: "kailash_nodes::code::python::pool",
                        "idle python worker had died; retrying with another"
                    );
                }
            }
        }
    }

    /// Shuts down the pool. Waiting calls fail with [`PythonError::Closed`], running calls finish, and all workers are
    /// killed. Returns when their processes have exited.
    pub async fn shutdown(&self) {
        self.inner.slots.close();
        let idle = {
            let mut state = self.inner.state();
            state.closed = true;
            std::mem::take(&mut state.idle)
        };
        for worker in idle {
            worker.kill().await;
        }
        loop {
            let drained = self.inner.drained.notified();
            tokio::pin!(drained);
            drained.as_mut().enable();
            if self.inner.state().busy == 0 {
                break;
            }
            drained.await;
        }
    }

    async fn start_prepared(
        &self,
        confinement: Sandbox,
        preparation: &dyn Preparation,
    ) -> Result<PythonWorker, PythonError> {
        let began = Instant::now();
        let call = preparation.begin()?;
        let mut printed = String::new();
        let mut prepared = None;
        if let Ok(outcome) = self.start(confinement).await?.call(&call, &[], &self.inner.settings).await {
            printed = CallAnswer::only(outcome.answers).into_reply()?.printed;
            prepared = outcome.worker;
        }

        // Code that leaves a thread behind ends its worker. The call then gets one that is not prepared.
        let worker = match prepared {
            Some(worker) => worker,
            None => self.start(confinement).await?,
        };
        preparation.end(began.elapsed(), &printed);
        Ok(worker)
    }

    async fn start(&self, confinement: Sandbox) -> Result<PythonWorker, PythonError> {
        let settings = &self.inner.settings;
        let interpreter = self
            .inner
            .interpreter
            .get_or_try_init(|| async { interpreter::find(settings).await.map(Arc::new) })
            .await?;
        PythonWorker::start(Arc::clone(interpreter), settings, confinement, None).await
    }
}

impl Inner {
    fn state(&self) -> MutexGuard<'_, PoolState> {
        self.state.locked()
    }

    /// Takes the most recently used idle worker of this kind. If there is none, frees capacity for a new one.
    fn checkout(&self, confinement: Sandbox) -> Option<PythonWorker> {
        let mut state = self.state();
        state.idle.retain(PythonWorker::is_on_current_runtime);
        if let Some(index) = state.idle.iter().rposition(|worker| worker.confinement == confinement) {
            return Some(state.idle.remove(index));
        }
        // The caller is counted in `busy`. Evict an idle worker of the other kind if a new one would exceed the limit.
        if state.idle.len() + state.busy > self.settings.max_workers && !state.idle.is_empty() {
            drop(state.idle.remove(0));
        }
        None
    }

    /// Stores a worker for reuse, or returns it if the pool is shut down.
    fn checkin(self: &Arc<Self>, worker: PythonWorker) -> Option<PythonWorker> {
        let mut state = self.state();
        if state.closed {
            return Some(worker);
        }
        state.idle.push(worker);
        let current = Some(Handle::current().id());
        if state.reaper_runtime != current {
            state.reaper_runtime = current;
            tokio::spawn(reap(Arc::downgrade(self), self.settings.idle_timeout));
        }
        None
    }

    /// Kills workers that exceeded the idle timeout. Returns the next deadline, if any worker is still idle.
    fn evict_idle(&self, idle_timeout: Duration) -> Option<Instant> {
        let mut state = self.state();
        let now = Instant::now();
        state.idle.retain(|worker| now.duration_since(worker.idle_since) < idle_timeout);
        let next = state.idle.iter().map(|worker| worker.idle_since + idle_timeout).min();
        let current = Some(Handle::current().id());
        if next.is_none() && state.reaper_runtime == current {
            state.reaper_runtime = None;
        }
        next
    }
}

async fn reap(pool: Weak<Inner>, idle_timeout: Duration) {
    loop {
        let next = match pool.upgrade() {
            Some(pool) => pool.evict_idle(idle_timeout),
            None => return,
        };
        match next {
            Some(next) => tokio::time::sleep_until(next).await,
            None => return,
        }
    }
}

/// Counts a call as busy until dropped.
struct BusyGuard<'a>(&'a Inner);

impl<'a> BusyGuard<'a> {
    fn new(pool: &'a Inner) -> Self {
        pool.state().busy += 1;
        Self(pool)
    }
}

impl Drop for BusyGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state();
        state.busy -= 1;
        if state.busy == 0 {
            self.0.drained.notify_waiters();
        }
    }
}
