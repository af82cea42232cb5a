//! The contract between a runtime and the code of a function.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{Result, Value};

use crate::{FunctionLog, FunctionSpec, errors};

/// The code of a function.
#[async_trait]
pub trait FunctionBody: Send + Sync {
    /// Runs the function. The runtime drops the future at the timeout, so it must not block its thread for long.
    ///
    /// # Errors
    /// One of [`errors`], or any other error, which the runtime reports as `function.failed`.
    async fn call(&self, input: Value, call: &CallContext<'_>) -> Result<Value>;

    /// Runs a body that never waits, which spares the runtime a future. Other bodies leave `input` and return `None`.
    fn call_inline(&self, _input: &mut Value, _call: &CallContext<'_>) -> Option<Result<Value>> {
        None
    }

    /// Prepares for the first call without running the function.
    ///
    /// # Errors
    /// If the body cannot be loaded.
    async fn warm_up(&self) -> Result<()> {
        Ok(())
    }
}

/// What a body knows about its call.
#[derive(Debug)]
pub struct CallContext<'a> {
    pub(crate) spec: &'a Arc<FunctionSpec>,
    log: &'a FunctionLog,
    reserved_bytes: AtomicU64,
    has_begun_startup: AtomicBool,
    pub(crate) startup: OnceLock<Duration>,
    pub(crate) cancelled: Option<&'a AtomicBool>,
}

impl<'a> CallContext<'a> {
    /// Creates the context of one call.
    #[must_use]
    pub fn new(spec: &'a Arc<FunctionSpec>, log: &'a FunctionLog) -> Self {
        Self {
            spec,
            log,
            reserved_bytes: AtomicU64::new(0),
            has_begun_startup: AtomicBool::new(false),
            startup: OnceLock::new(),
            cancelled: None,
        }
    }

    /// Returns the function's definition.
    #[must_use]
    pub fn spec(&self) -> &FunctionSpec {
        self.spec
    }

    /// Returns a value of the function's environment. The variables of the process are not part of it.
    #[must_use]
    pub fn env(&self, name: &str) -> Option<&str> {
        self.spec.environment.get(name).map(|value| value.as_str())
    }

    /// Stops the timeout until [`CallContext::record_startup`], while a process starts for this call. The body must
    /// limit that time itself.
    pub fn begin_startup(&self) {
        self.has_begun_startup.store(true, Ordering::Relaxed);
    }

    /// Returns whether the call is between [`CallContext::begin_startup`] and [`CallContext::record_startup`].
    #[must_use]
    pub fn is_starting(&self) -> bool {
        self.has_begun_startup.load(Ordering::Relaxed) && self.startup.get().is_none()
    }

    /// Records how long the call waited for a process to start. Neither the timeout nor the latency in the statistics
    /// includes that time.
    pub fn record_startup(&self, duration: Duration) {
        self.startup.get_or_init(|| duration);
    }

    /// Appends `text` to the function's log.
    pub fn log(&self, text: &str) {
        self.log.append(text);
    }

    /// Returns the function's log, for a body that writes to it from another task.
    #[must_use]
    pub fn function_log(&self) -> &FunctionLog {
        self.log
    }

    /// Counts `bytes` against `memory_mb`. Native code shares the allocator of the process, so this is the only way to
    /// limit its memory.
    ///
    /// # Errors
    /// `function.memory_limit` if the call has now reserved more than its limit.
    pub fn reserve_memory(&self, bytes: u64) -> Result<()> {
        let max_bytes = self.spec.limits().memory_bytes;
        let add = |reserved: u64| reserved.checked_add(bytes).filter(|sum| *sum <= max_bytes);
        match self.reserved_bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add) {
            Ok(_) => Ok(()),
            Err(_) => Err(errors::memory_limit(&self.spec.id, max_bytes)),
        }
    }

    /// Returns whether the caller of a [blocking body](crate::EdgeFunction::native_blocking) has stopped waiting.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.cancelled.is_some_and(|cancelled| cancelled.load(Ordering::Relaxed))
    }
}
