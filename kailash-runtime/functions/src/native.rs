//! Bodies written in Rust. They run in the host's process without a sandbox, so they must be trusted.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use async_trait::async_trait;
use kailash_core::{Error, Result, Value};
use tokio::sync::Semaphore;

use crate::{CallContext, EdgeFunction, FunctionBody, FunctionSpec, errors};

impl EdgeFunction {
    /// Creates a function that runs on the caller's thread. It cannot be interrupted, so it must be short.
    pub fn native<F>(spec: FunctionSpec, body: F) -> Self
    where
        F: Fn(Value, &CallContext<'_>) -> Result<Value> + Send + Sync + 'static,
    {
        Self::new(spec, InlineBody(body))
    }

    /// Creates a function whose future is dropped at the timeout.
    pub fn native_async<F, R>(spec: FunctionSpec, body: F) -> Self
    where
        F: Fn(Value, Arc<FunctionSpec>) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Value>> + Send,
    {
        Self::new(spec, AsyncBody(body))
    }

    /// Creates a function that may block or compute for long, on a thread of tokio's blocking pool.
    ///
    /// At the timeout the caller gets an error, and [`CallContext::is_cancelled`] becomes true. A body that ignores it
    /// keeps its thread, and counts against `max_concurrent` until it returns.
    pub fn native_blocking<F>(spec: FunctionSpec, body: F) -> Self
    where
        F: Fn(Value, &CallContext<'_>) -> Result<Value> + Send + Sync + 'static,
    {
        let permits = (spec.max_concurrent as usize).min(Semaphore::MAX_PERMITS);
        Self::new(spec, BlockingBody { body: Arc::new(body), threads: Arc::new(Semaphore::new(permits)) })
    }
}

struct InlineBody<F>(F);

#[async_trait]
impl<F: Fn(Value, &CallContext<'_>) -> Result<Value> + Send + Sync> FunctionBody for InlineBody<F> {
    async fn call(&self, input: Value, call: &CallContext<'_>) -> Result<Value> {
        (self.0)(input, call)
    }

    fn call_inline(&self, input: &mut Value, call: &CallContext<'_>) -> Option<Result<Value>> {
        Some((self.0)(std::mem::take(input), call))
    }
}

struct AsyncBody<F>(F);

#[async_trait]
impl<F, R> FunctionBody for AsyncBody<F>
where
    F: Fn(Value, Arc<FunctionSpec>) -> R + Send + Sync,
    R: Future<Output = Result<Value>> + Send,
{
    async fn call(&self, input: Value, call: &CallContext<'_>) -> Result<Value> {
        (self.0)(input, Arc::clone(call.spec)).await
    }
}

struct BlockingBody<F> {
    body: Arc<F>,
    threads: Arc<Semaphore>,
}

struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[async_trait]
impl<F> FunctionBody for BlockingBody<F>
where
    F: Fn(Value, &CallContext<'_>) -> Result<Value> + Send + Sync + 'static,
{
    async fn call(&self, input: Value, call: &CallContext<'_>) -> Result<Value> {
        let Ok(permit) = Arc::clone(&self.threads).try_acquire_owned() else {
            return Err(errors::busy(&call.spec.id, call.spec.max_concurrent));
        };
        let cancelled = Arc::new(AtomicBool::new(false));
        let _guard = CancelOnDrop(Arc::clone(&cancelled));
        let body = Arc::clone(&self.body);
        let spec = Arc::clone(call.spec);
        let log = call.function_log().clone();
        let thread = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            let mut call = CallContext::new(&spec, &log);
            call.cancelled = Some(&cancelled);
            body(input, &call)
        });
        thread.await.map_err(|error| match error.try_into_panic() {
            Ok(panic) => Error::panicked(&*panic),
            Err(error) => errors::failed(&call.spec.id, error),
        })?
    }
}
