//! One call: its place in the pool, its fresh store, and the error for each way in which it can end.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

use bytes::Bytes;
use kailash_core::{Error, Result, Value};
use tokio::runtime::Handle;
use wasmtime::{Store, Trap, UpdateDeadline};
use wasmtime_wasi::{I32Exit, runtime::with_ambient_tokio_runtime};

use super::{
    function::{Code, LoadedFunction},
    http::HttpSession,
    printable,
    store::{CallLog, CallState, MAX_HTTP_BYTES, MAX_STATE_BYTES, MemoryLimiter},
    wasi,
};
use crate::errors;

/// The first tick can come at once, so two ticks guarantee one full epoch.
pub(super) const INLINE_TICKS: u32 = 2;

/// How a call reacts when an epoch ends before its deadline.
#[derive(Clone, Copy)]
pub(super) enum CallMode {
    /// On the caller's stack; it stops with a timeout.
    Inline,
    /// On the caller's stack; it continues.
    Blocking,
    /// On a stack of its own; it yields.
    Fiber,
}

pub(super) struct CallInput {
    pub(super) bytes: Bytes,
    pub(super) is_json: bool,
}

impl CallInput {
    /// Returns bytes and text as they are, and other values as JSON.
    pub(super) fn raw(value: &Value) -> Result<Bytes> {
        Ok(match value {
            Value::Bytes(bytes) => Bytes::clone(bytes),
            Value::Str(text) => Bytes::copy_from_slice(text.as_bytes()),
            value => value.to_json()?.into(),
        })
    }
}

pub(super) fn parse_output(json: &[u8]) -> wasmtime::Result<Value> {
    Value::from_json_slice(json)
        .map_err(|error| wasmtime::format_err!("its output is not JSON: {}", error.message()))
}

pub(super) struct CallOutcome {
    pub(super) output: Value,
    pub(super) state: Option<Bytes>,
}

/// An admitted call. It counts against the instance limits until it is dropped, which is after its store.
pub(super) struct AdmittedCall {
    pub(super) function: Arc<LoadedFunction>,
    pub(super) deadline: Instant,
    pub(super) log: Option<CallLog>,
    input: CallInput,
    state: Option<Bytes>,
    http_runtime: Option<Handle>,
}

impl AdmittedCall {
    pub(super) fn new(
        function: &Arc<LoadedFunction>,
        input: &Value,
        state: Option<Bytes>,
        max_calls: u32,
    ) -> Result<Self> {
        let LoadedFunction { spec, limits, needs, ticker, active_calls, .. } = &**function;
        let deadline = Instant::now() + limits.timeout;
        let is_json = needs.takes_json && !(needs.takes_bytes && input.as_bytes().is_some());
        let bytes = if is_json { input.to_json()?.into() } else { CallInput::raw(input)? };
        if bytes.len() as u64 >= limits.memory_bytes {
            return Err(errors::memory_limit(&spec.id, limits.memory_bytes));
        }
        let add = |calls: u32| (calls < max_calls).then(|| calls + 1);
        let Ok(calls) = active_calls.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add) else {
            return Err(errors::busy(&spec.id, max_calls));
        };
        if !ticker.acquire(needs.instances(), calls * needs.instances()) {
            active_calls.fetch_sub(1, Ordering::Relaxed);
            return Err(errors::no_instance(&spec.id, ticker.max_instances));
        }
        Ok(Self {
            function: Arc::clone(function),
            deadline,
            log: needs.has_imports.then(CallLog::default),
            input: CallInput { bytes, is_json },
            state,
            http_runtime: function.http.as_ref().map(|_| with_ambient_tokio_runtime(Handle::current)),
        })
    }

    /// Instantiates the code and calls it. Only in [`CallMode::Fiber`] can the future be pending.
    pub(super) async fn run(&self, mode: CallMode) -> Result<CallOutcome> {
        let mut store = self.new_store(mode)?;
        let output = match &self.function.code {
            Code::Module(module) => module.run(&mut store, &self.input).await,
            Code::Component(component) => component.run(&mut store, &self.input).await,
        };
        match output {
            Ok(output) => Ok(CallOutcome { output, state: store.data_mut().state.take() }),
            Err(error) => Err(self.explain(error, store.data().limiter.has_refused)),
        }
    }

    fn new_store(&self, mode: CallMode) -> Result<Store<CallState>> {
        let LoadedFunction { spec, limits, needs, code, http, engine, .. } = &*self.function;
        let http = http.clone().zip(self.http_runtime.clone());
        let wasi =
            needs.uses_wasi.then(|| wasi::context(spec, self.log.as_ref()).map(Box::new)).transpose()?;
        let state = CallState {
            function: Arc::clone(&self.function),
            mode,
            deadline: self.deadline,
            limiter: MemoryLimiter::new(limits.memory_bytes),
            state: self.state.clone(),
            log: self.log.clone(),
            http: http.map(|(access, runtime)| HttpSession { access, runtime, sent: 0 }),
            wasi,
        };
        let mut store = Store::new(engine, state);
        store.limiter(|state| &mut state.limiter);
        store.set_epoch_deadline(INLINE_TICKS.into());
        store.epoch_deadline_callback(|store| {
            Ok(match store.data().mode {
                _ if Instant::now() >= store.data().deadline => UpdateDeadline::Interrupt,
                CallMode::Inline => UpdateDeadline::Interrupt,
                CallMode::Blocking => UpdateDeadline::Continue(1),
                // Tokio's yield lets the runtime fire the timers of the function's other calls.
                CallMode::Fiber => UpdateDeadline::YieldCustom(1, Box::pin(tokio::task::yield_now())),
            })
        });
        if let Some(fuel) = limits.fuel {
            store.set_fuel(fuel).map_err(|error| Error::internal(error.to_string()))?;
        }
        if let Code::Component(_) = code {
            // Wasmtime copies the values of a component itself, and checks this budget before it does.
            let largest_argument = if needs.uses_http { MAX_HTTP_BYTES } else { MAX_STATE_BYTES };
            store.set_hostcall_fuel(limits.output_bytes.max(largest_argument).saturating_add(64 << 10));
        }
        Ok(store)
    }

    fn explain(&self, error: wasmtime::Error, was_refused_memory: bool) -> Error {
        let LoadedFunction { spec, limits, .. } = &*self.function;
        let error = match error.downcast::<Error>() {
            Ok(error) => return error,
            Err(error) => error,
        };
        let cause = error.root_cause().to_string();
        match error.downcast_ref::<Trap>() {
            Some(Trap::Interrupt) => errors::timeout(&spec.id, limits.timeout),
            Some(Trap::OutOfFuel) => errors::fuel_limit(&spec.id, limits.fuel.unwrap_or(0)),
            Some(Trap::StackOverflow) => errors::stack_limit(&spec.id),
            // The type of this error is private.
            None if cause.contains("fuel allocated for hostcalls") => {
                errors::output_limit(&spec.id, limits.output_bytes)
            }
            _ if was_refused_memory => errors::memory_limit(&spec.id, limits.memory_bytes),
            _ => match error.downcast_ref::<I32Exit>() {
                Some(I32Exit(status)) => errors::failed(&spec.id, format!("it exited with status {status}")),
                None => errors::failed(&spec.id, printable(cause.as_bytes())),
            },
        }
    }
}

impl Drop for AdmittedCall {
    fn drop(&mut self) {
        self.function.ticker.release(self.function.needs.instances());
        self.function.active_calls.fetch_sub(1, Ordering::Relaxed);
    }
}
