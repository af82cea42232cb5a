//! A loaded function, and the choice of the thread on which a call runs.
//!
//! A call starts on its caller's thread, and moves to a thread of its own when it waits or outlasts its first epochs.
//! Code with WASI or HTTP runs on a fiber, which moves as it is. Other code runs on the caller's stack; it has no
//! effects before it returns, so it can start again on the new thread.

use std::{
    fmt,
    future::poll_fn,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    task::Poll,
    thread,
    time::Instant,
};

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Result, Value};
use tokio::{
    runtime::{Builder, Handle, Runtime},
    sync::oneshot,
};
use wasmtime::Engine;
use wasmtime_wasi::runtime::poll_noop;

use super::{
    HttpAccess,
    call::{AdmittedCall, CallMode, CallOutcome, INLINE_TICKS},
    component::LinkedComponent,
    core_module::LinkedModule,
    store::CallLog,
    ticker::{EpochTicker, TICK},
};
use crate::{CallContext, FunctionBody, FunctionLog, FunctionSpec, Limits, errors};

/// The most threads for the file operations of one function.
const FILE_THREADS: usize = 16;

pub(super) enum Code {
    Module(LinkedModule),
    Component(LinkedComponent),
}

/// What the imports, exports and memories of the code require.
#[derive(Clone, Copy, Default)]
pub(super) struct Requirements {
    pub(super) has_imports: bool,
    pub(super) uses_wasi: bool,
    pub(super) uses_http: bool,
    pub(super) may_sleep: bool,
    pub(super) takes_json: bool,
    pub(super) takes_bytes: bool,
    pub(super) memories: u32,
    pub(super) initial_pages: u64,
}

impl Requirements {
    pub(super) fn instances(&self) -> u32 {
        self.memories.max(1)
    }

    fn needs_fiber(&self) -> bool {
        self.uses_wasi || self.uses_http
    }
}

pub(super) struct LoadedFunction {
    pub(super) spec: FunctionSpec,
    pub(super) limits: Limits,
    pub(super) code: Code,
    pub(super) needs: Requirements,
    pub(super) engine: Engine,
    pub(super) ticker: Arc<EpochTicker>,
    /// Present if the code imports it and a host is granted.
    pub(super) http: Option<Arc<dyn HttpAccess>>,
    pub(super) active_calls: AtomicU32,
    /// Whether the latest call was long. The next one then starts on its own thread, so that a burst of endless loops
    /// does not take an inline budget each from the executor.
    is_slow: AtomicBool,
    /// The timers and file threads of this function. A file operation can block without end, as opening a FIFO does.
    /// On the host's runtime it would take threads from other work and prevent the shutdown.
    runtime: Option<Runtime>,
}

type FiberCall = Pin<Box<dyn Future<Output = Result<CallOutcome>> + Send>>;

impl LoadedFunction {
    pub(super) fn new(
        code: Code,
        needs: Requirements,
        spec: &FunctionSpec,
        http: Option<Arc<dyn HttpAccess>>,
        engine: Engine,
        ticker: Arc<EpochTicker>,
    ) -> Result<Self> {
        let mut spec = spec.clone();
        for folder in &mut spec.grants.folders {
            folder.path = folder.path.canonicalize().map_err(|error| Error::io(&folder.path, error))?;
        }
        let runtime = Builder::new_current_thread()
            .enable_time()
            .max_blocking_threads(FILE_THREADS)
            .thread_name("kailash-files")
            .build()
            .map_err(|error| errors::failed(&spec.id, error))?;
        Ok(Self {
            limits: spec.limits(),
            code,
            needs,
            engine,
            ticker,
            http: http.filter(|_| needs.uses_http && !spec.grants.hosts.is_empty()),
            active_calls: AtomicU32::new(0),
            is_slow: AtomicBool::new(false),
            runtime: Some(runtime),
            spec,
        })
    }

    fn runtime(&self) -> Result<&Runtime> {
        self.runtime.as_ref().ok_or_else(|| Error::internal("a dropped function was called"))
    }

    fn uses_files(&self) -> bool {
        self.needs.uses_wasi && !self.spec.grants.folders.is_empty()
    }

    /// Blocks until `future` ends or the deadline passes. Epochs stop guest code; this also stops a host call that waits.
    fn block_on(
        &self,
        deadline: Instant,
        future: impl Future<Output = Result<CallOutcome>>,
    ) -> Result<CallOutcome> {
        let result =
            self.runtime()?.block_on(async { tokio::time::timeout_at(deadline.into(), future).await });
        result.unwrap_or_else(|_| Err(errors::timeout(&self.spec.id, self.limits.timeout)))
    }

    fn note_duration(&self, start: Instant) {
        let is_slow = start.elapsed() > TICK * INLINE_TICKS;
        // Most calls only read the flag, so cores do not compete for its cache line.
        if self.is_slow.load(Ordering::Relaxed) != is_slow {
            self.is_slow.store(is_slow, Ordering::Relaxed);
        }
    }
}

impl Drop for LoadedFunction {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// A compiled function. Each call gets a fresh instance; clones share the code and the limit of concurrent calls.
///
/// A short call runs on the caller's stack, which must have 1 MiB free.
#[derive(Clone)]
pub struct WasmFunction(Arc<LoadedFunction>);

impl fmt::Debug for WasmFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WasmFunction").field("spec", &self.0.spec).finish_non_exhaustive()
    }
}

impl WasmFunction {
    pub(super) fn from_loaded(function: LoadedFunction) -> Self {
        Self(Arc::new(function))
    }

    /// Returns whether a call only computes: it cannot sleep, use files or send a request.
    #[must_use]
    pub fn is_self_contained(&self) -> bool {
        !self.0.needs.may_sleep && !self.0.uses_files() && self.0.http.is_none()
    }

    /// Calls the function and blocks until it ends, at most for its timeout. It needs no tokio runtime. HTTP requests
    /// run on the current one if there is one, so this thread must not be its only thread.
    ///
    /// A successful call replaces `state`. Log lines become `tracing` events.
    ///
    /// # Errors
    /// One of [`errors`].
    pub fn call_blocking(&self, input: &Value, state: Option<&mut Option<Bytes>>) -> Result<Value> {
        let function = &self.0;
        let call = AdmittedCall::new(
            function,
            input,
            state.as_deref().cloned().flatten(),
            function.limits.instances,
        )?;
        let _forward = LogForwarder { source: call.log.clone(), target: None, id: &function.spec.id };
        let outcome = if function.needs.needs_fiber() {
            let deadline = call.deadline;
            let mut fiber = on_fiber(call);
            if let Some(outcome) = self.poll_inline(&mut fiber) {
                outcome
            } else if Handle::try_current().is_err() {
                function.block_on(deadline, fiber)
            } else {
                // Tokio does not nest runtimes on one thread.
                thread::scope(|scope| {
                    let thread = call_thread().spawn_scoped(scope, || function.block_on(deadline, fiber));
                    let thread = thread.map_err(|error| errors::failed(&function.spec.id, error))?;
                    thread.join().unwrap_or_else(|panic| Err(Error::panicked(&*panic)))
                })
            }
        } else {
            run_without_fiber(&call, CallMode::Blocking)
        };
        Ok(commit(outcome?, state))
    }

    /// Like [`call_blocking`](Self::call_blocking), but a long call leaves the executor. Dropping the future stops it.
    ///
    /// # Errors
    /// One of [`errors`].
    pub async fn call_with_state(&self, input: &Value, state: Option<&mut Option<Bytes>>) -> Result<Value> {
        let call =
            AdmittedCall::new(&self.0, input, state.as_deref().cloned().flatten(), self.0.limits.instances)?;
        Ok(commit(self.dispatch(call, None).await?, state))
    }

    async fn dispatch(&self, call: AdmittedCall, log: Option<&FunctionLog>) -> Result<CallOutcome> {
        let function = &self.0;
        let _forward = LogForwarder { source: call.log.clone(), target: log, id: &function.spec.id };
        let deadline = call.deadline;
        let start = call.deadline - function.limits.timeout;
        let starts_inline = !function.is_slow.load(Ordering::Relaxed) && !function.uses_files();
        let needs_fiber = function.needs.needs_fiber();
        if starts_inline && !needs_fiber {
            match run_without_fiber(&call, CallMode::Inline) {
                // The second run writes these lines again.
                Err(error) if error.kind() == ErrorKind::Timeout => {
                    drop(call.log.as_ref().map(CallLog::take));
                }
                outcome => {
                    function.note_duration(start);
                    return outcome;
                }
            }
        }
        let mut fiber = on_fiber(call);
        if starts_inline
            && needs_fiber
            && let Some(outcome) = self.poll_inline(&mut fiber)
        {
            function.note_duration(start);
            return outcome;
        }
        function.is_slow.store(true, Ordering::Relaxed);
        self.finish_on_thread(deadline, fiber).await
    }

    fn poll_inline(&self, fiber: &mut FiberCall) -> Option<Result<CallOutcome>> {
        let _entered = self.0.runtime.as_ref().map(Runtime::enter);
        poll_noop(Pin::new(fiber))
    }

    /// The thread is not one of tokio's blocking pool, which endless loops would otherwise fill.
    async fn finish_on_thread(&self, deadline: Instant, mut fiber: FiberCall) -> Result<CallOutcome> {
        let (mut sender, receiver) = oneshot::channel();
        let function = Arc::clone(&self.0);
        let work = move || {
            let start = Instant::now();
            let until_cancelled = poll_fn(|context| {
                if sender.poll_closed(context).is_ready() {
                    return Poll::Ready(Err(errors::failed(&function.spec.id, "its caller stopped waiting")));
                }
                let poll = fiber.as_mut().poll(context);
                if poll.is_pending() {
                    // Other threads of the host get the core first.
                    thread::yield_now();
                }
                poll
            });
            let outcome = function.block_on(deadline, until_cancelled);
            // Free the instance before the caller can start its next call.
            drop(fiber);
            function.note_duration(start);
            drop(sender.send(outcome));
        };
        let id = &self.0.spec.id;
        call_thread()
            .spawn(work)
            .map_err(|error| errors::failed(id, format!("cannot start a thread: {error}")))?;
        receiver.await.unwrap_or_else(|_| Err(errors::failed(id, "its thread panicked")))
    }
}

#[async_trait]
impl FunctionBody for WasmFunction {
    async fn call(&self, input: Value, call: &CallContext<'_>) -> Result<Value> {
        // The runtime enforces `max_concurrent`. A call that it has dropped ends up to an epoch later, and must not
        // make the next one fail.
        let admitted = AdmittedCall::new(&self.0, &input, None, u32::MAX)?;
        Ok(self.dispatch(admitted, Some(call.function_log())).await?.output)
    }

    async fn warm_up(&self) -> Result<()> {
        let prepared = match &self.0.code {
            Code::Module(module) => module.prepare_memory(),
            Code::Component(component) => component.prepare_memory(),
        };
        prepared.map_err(|error| errors::failed(&self.0.spec.id, error))
    }
}

fn call_thread() -> thread::Builder {
    thread::Builder::new().name("kailash-function".into())
}

fn on_fiber(call: AdmittedCall) -> FiberCall {
    Box::pin(async move { call.run(CallMode::Fiber).await })
}

fn run_without_fiber(call: &AdmittedCall, mode: CallMode) -> Result<CallOutcome> {
    poll_noop(pin!(call.run(mode)))
        .unwrap_or_else(|| Err(Error::internal("a call without a fiber was suspended")))
}

fn commit(outcome: CallOutcome, state: Option<&mut Option<Bytes>>) -> Value {
    if let Some(state) = state {
        *state = outcome.state;
    }
    outcome.output
}

/// Forwards the log of a call when it ends, also if its future is dropped.
struct LogForwarder<'a> {
    source: Option<CallLog>,
    target: Option<&'a FunctionLog>,
    id: &'a str,
}

impl Drop for LogForwarder<'_> {
    fn drop(&mut self) {
        let Some(text) = self.source.as_ref().map(CallLog::take).filter(|text| !text.is_empty()) else {
            return;
        };
        match self.target {
            Some(log) => log.append(&text),
            None => tracing::info!(function = ?self.id, text = ?text.trim_end(), "function log"),
        }
    }
}
