//! Wraps the real body of a node, so that its calls are recorded and its I/O happens in real time.

use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Error, Result,
    node::{
        Body, Context, Emit, Inputs, Item, Outputs, Progress, Run, RunAsync, Source, SourceFactory, Stage,
        StageFactory, StageState, Streaming, Whole,
    },
};

use super::probe::{CallId, NodeProbe};

/// Returns `body` with each of its forms observed by `probe`.
pub(crate) fn observed_body(probe: &Arc<NodeProbe>, mut body: Body) -> Body {
    body.whole = body.whole.map(|whole| match whole {
        Whole::Inline(run) => Whole::Inline(observed_run(Arc::clone(probe), run)),
        Whole::Compute(run) => Whole::Compute(observed_run(Arc::clone(probe), run)),
        Whole::Future(run) => Whole::Future(observed_future(Arc::clone(probe), run)),
        // The nodes inside have their own probes.
        scope @ Whole::Scope(_) => scope,
    });
    let probe = Arc::clone(probe);
    match body.streaming.take() {
        Some(Streaming::Source(inner)) => body.with_source(ObservedFactory { probe, inner }),
        Some(Streaming::Stage(inner)) => body.with_stage(ObservedFactory { probe, inner }),
        None => body,
    }
}

/// Opens real sources or stages.
struct ObservedFactory<F> {
    probe: Arc<NodeProbe>,
    inner: F,
}

impl SourceFactory for ObservedFactory<Arc<dyn SourceFactory>> {
    fn open(&self, inputs: Inputs, cx: &Context) -> Result<Box<dyn Source>> {
        let call = RealCall::new(&self.probe, self.probe.begin_stream(&inputs, cx));
        let inner = call.start(|| self.inner.open(inputs, cx))?;
        Ok(Box::new(ObservedStream { call, inner }))
    }
}

impl StageFactory for ObservedFactory<Arc<dyn StageFactory>> {
    fn open(&self, inputs: Inputs, cx: &Context) -> Result<Box<dyn Stage>> {
        let call = RealCall::new(&self.probe, self.probe.begin_stream(&inputs, cx));
        let inner = call.start(|| self.inner.open(inputs, cx))?;
        self.probe.keeps_state.fetch_or(inner.keeps_state(), Ordering::Relaxed);
        Ok(Box::new(ObservedStream { call, inner }))
    }

    fn as_source(&self) -> Option<Arc<dyn SourceFactory>> {
        Some(Arc::new(ObservedFactory { probe: Arc::clone(&self.probe), inner: self.inner.as_source()? }))
    }

    fn is_keyed(&self) -> bool {
        self.inner.is_keyed()
    }
}

fn observed_run(probe: Arc<NodeProbe>, run: Arc<dyn Run>) -> Arc<dyn Run> {
    Arc::new(move |inputs: Inputs, cx: &Context| {
        let call = RealCall::new(&probe, probe.begin(&inputs, cx));
        probe.settle(call.id, call.start(|| run.run(inputs, cx)))
    })
}

fn observed_future(probe: Arc<NodeProbe>, run: Arc<dyn RunAsync>) -> Arc<dyn RunAsync> {
    Arc::new(move |inputs: Inputs, cx: Context| {
        let call = RealCall::new(&probe, probe.begin(&inputs, &cx));
        let run = Arc::clone(&run);
        async move {
            let future = call.start(|| Ok(run.run(inputs, cx.clone())))?;
            let outcome = call.drive(&cx, future).await;
            call.probe.settle(call.id, outcome)
        }
    })
}

/// A call of a real body.
struct RealCall {
    probe: Arc<NodeProbe>,
    id: CallId,
    /// Whether the body waits for the consumer of its stream.
    is_blocked: AtomicBool,
}

impl RealCall {
    fn new(probe: &Arc<NodeProbe>, id: CallId) -> Self {
        Self { probe: Arc::clone(probe), id, is_blocked: AtomicBool::new(false) }
    }

    /// Runs the synchronous start of the call, unless the test demands a failure.
    fn start<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let probe = &self.probe;
        let result = probe
            .inject_failure(self.id)
            .and_then(|()| if probe.behavior.skips_sleeps { work() } else { probe.clock.in_real_time(work) });
        probe.check(self.id, result)
    }

    /// Awaits an asynchronous step of the call.
    async fn drive<T>(&self, cx: &Context, work: impl Future<Output = Result<T>>) -> Result<T> {
        let probe = &self.probe;
        let result = if probe.behavior.skips_sleeps {
            work.await
        } else {
            probe.clock.await_in_real_time(cx.deadline(), &self.is_blocked, work).await
        };
        probe.check(self.id, result)
    }
}

/// A real source or stage.
struct ObservedStream<S> {
    call: RealCall,
    inner: S,
}

#[async_trait]
impl Source for ObservedStream<Box<dyn Source>> {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let mut out = ObservedEmitter { call: &self.call, out };
        self.call.drive(cx, self.inner.pull(cx, &mut out)).await
    }

    async fn finish(&mut self, cx: &Context) -> Result<Outputs> {
        let outputs = self.call.drive(cx, self.inner.finish(cx)).await;
        self.call.probe.finish(self.call.id, outputs)
    }

    fn has_backlog(&self) -> bool {
        self.inner.has_backlog()
    }

    fn peer_keeps_items(&self) -> bool {
        self.inner.peer_keeps_items()
    }
}

#[async_trait]
impl Stage for ObservedStream<Box<dyn Stage>> {
    async fn process(
        &mut self,
        port: usize,
        items: Vec<Item>,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        self.call.probe.receive(self.call.id, port, items.iter().map(|item| item.value.clone()));
        let mut out = ObservedEmitter { call: &self.call, out };
        let result = self.call.drive(cx, self.inner.process(port, items, cx, &mut out)).await;
        // A stage in Python knows only now whether it has state.
        self.call.probe.keeps_state.fetch_or(self.inner.keeps_state(), Ordering::Relaxed);
        result
    }

    fn keeps_state(&self) -> bool {
        self.inner.keeps_state()
    }

    fn state(&mut self) -> Option<&mut StageState> {
        self.inner.state()
    }

    fn next_wake(&mut self, cx: &Context) -> Option<Duration> {
        self.inner.next_wake(cx)
    }

    async fn wake(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let mut out = ObservedEmitter { call: &self.call, out };
        self.call.drive(cx, self.inner.wake(cx, &mut out)).await
    }

    async fn finish(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        let mut out = ObservedEmitter { call: &self.call, out };
        let outputs = self.call.drive(cx, self.inner.finish(cx, &mut out)).await;
        self.call.probe.finish(self.call.id, outputs)
    }
}

/// Records the items that a body emits.
struct ObservedEmitter<'a> {
    call: &'a RealCall,
    out: &'a mut dyn Emit,
}

#[async_trait]
impl Emit for ObservedEmitter<'_> {
    async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
        self.call.probe.emit(self.call.id, port, items.iter().map(|item| item.value.clone()));
        // A full link may wait for a fake, whose latency passes only if the clock continues.
        self.call.is_blocked.store(true, Ordering::Relaxed);
        let result = self.out.emit(port, items).await;
        self.call.is_blocked.store(false, Ordering::Relaxed);
        result
    }

    async fn leave_out(&mut self, item: Item, error: Error) -> Result<()> {
        self.call.is_blocked.store(true, Ordering::Relaxed);
        let result = self.out.leave_out(item, error).await;
        self.call.is_blocked.store(false, Ordering::Relaxed);
        result
    }

    async fn leave_out_late(&mut self, item: Item, error: Error) -> Result<()> {
        self.call.is_blocked.store(true, Ordering::Relaxed);
        let result = self.out.leave_out_late(item, error).await;
        self.call.is_blocked.store(false, Ordering::Relaxed);
        result
    }

    fn retries_items(&self) -> bool {
        self.out.retries_items()
    }

    async fn wait_to_retry(&mut self, attempt: u32, error: &Error) -> Result<bool> {
        self.call.is_blocked.store(true, Ordering::Relaxed);
        let result = self.out.wait_to_retry(attempt, error).await;
        self.call.is_blocked.store(false, Ordering::Relaxed);
        result
    }
}
