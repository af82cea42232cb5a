//! The host's side of one instance: its memory limiter, state, log and HTTP access.

use std::{
    sync::{Arc, Mutex},
    time::Instant,
};

use bytes::Bytes;
use kailash_core::locks::MutexExt;
use wasmtime::ResourceLimiter;
use wasmtime_wasi::{WasiCtxView, WasiView, p1::WasiP1Ctx};

use super::{
    HttpRequest, HttpResponse, call::CallMode, function::LoadedFunction, http::HttpSession,
    pool::MAX_TABLE_ELEMENTS, printable,
};
use crate::errors;

pub(super) const MAX_STATE_BYTES: usize = 1 << 20;
pub(super) const MAX_HTTP_BYTES: usize = 8 << 20;
const MAX_LOG_BYTES: usize = 64 << 10;

/// The data of a store.
pub(super) struct CallState {
    pub(super) function: Arc<LoadedFunction>,
    pub(super) mode: CallMode,
    pub(super) deadline: Instant,
    pub(super) limiter: MemoryLimiter,
    pub(super) state: Option<Bytes>,
    pub(super) log: Option<CallLog>,
    pub(super) http: Option<HttpSession>,
    /// Present if the code imports WASI. It serves preview 1 and 0.2.
    pub(super) wasi: Option<Box<WasiP1Ctx>>,
}

impl CallState {
    pub(super) fn wasi(&mut self) -> &mut WasiP1Ctx {
        self.wasi.get_or_insert_with(|| Box::new(super::wasi::without_grants().build_p1()))
    }

    pub(super) fn log_line(&self, line: &[u8]) {
        if let Some(log) = &self.log {
            log.write_line(line);
        }
    }

    pub(super) fn write_state(&mut self, state: &[u8]) -> wasmtime::Result<()> {
        if state.len() > MAX_STATE_BYTES {
            let reason = format!(
                "its state has {} bytes; keep at most {MAX_STATE_BYTES} (a fixed limit)",
                state.len()
            );
            return Err(self.failure(reason.as_bytes()));
        }
        self.state = Some(Bytes::copy_from_slice(state));
        Ok(())
    }

    /// The error is for the guest, which may handle it.
    pub(super) async fn send(&mut self, request: HttpRequest) -> Result<HttpResponse, String> {
        let Some(http) = &mut self.http else {
            return Err("HTTP is not granted; add the host to `grants.hosts`".to_owned());
        };
        let mut response = http.start(request, &self.function.spec.grants.hosts, MAX_HTTP_BYTES)?;
        // Unlike the wrapper, the inner handle does not panic when the caller's runtime shuts down.
        match (&mut *response).await {
            Ok(Ok(response)) if response.body.len() <= MAX_HTTP_BYTES => Ok(response),
            Ok(Ok(_)) => Err(format!("the response has more than {MAX_HTTP_BYTES} bytes (a fixed limit)")),
            Ok(Err(error)) => Err(error.message().to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Returns the error that ends the call as `function.failed`.
    pub(super) fn failure(&self, reason: &[u8]) -> wasmtime::Error {
        errors::failed(&self.function.spec.id, printable(reason)).into()
    }

    pub(super) fn check_output(&self, length: usize) -> wasmtime::Result<()> {
        let max_bytes = self.function.limits.output_bytes;
        if length > max_bytes {
            return Err(errors::output_limit(&self.function.spec.id, max_bytes).into());
        }
        Ok(())
    }
}

impl WasiView for CallState {
    fn ctx(&mut self) -> WasiCtxView<'_> {
        self.wasi().ctx()
    }
}

/// Limits the sum of the memories of a call, and the sum of its tables.
///
/// A refused `memory.grow` returns -1, as the specification allows, so the guest may recover.
pub(super) struct MemoryLimiter {
    free_bytes: usize,
    free_elements: usize,
    /// Whether memory was refused, which explains a later trap.
    pub(super) has_refused: bool,
}

impl MemoryLimiter {
    pub(super) fn new(max_bytes: u64) -> Self {
        let free_bytes = usize::try_from(max_bytes).unwrap_or(usize::MAX);
        Self { free_bytes, free_elements: MAX_TABLE_ELEMENTS, has_refused: false }
    }
}

fn take(free: &mut usize, amount: usize) -> bool {
    free.checked_sub(amount).map(|rest| *free = rest).is_some()
}

impl ResourceLimiter for MemoryLimiter {
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let growth = desired.saturating_sub(current);
        self.has_refused |= growth > self.free_bytes;
        Ok(maximum.is_none_or(|maximum| desired <= maximum) && take(&mut self.free_bytes, growth))
    }

    fn table_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let growth = desired.saturating_sub(current);
        Ok(maximum.is_none_or(|maximum| desired <= maximum) && take(&mut self.free_elements, growth))
    }
}

/// The log lines, standard output and standard error of one call. Bytes beyond the limit are discarded.
#[derive(Clone, Default)]
pub(super) struct CallLog(Arc<Mutex<Vec<u8>>>);

impl CallLog {
    pub(super) fn write(&self, bytes: &[u8]) {
        let mut buffer = self.0.locked();
        let room = MAX_LOG_BYTES - buffer.len();
        buffer.extend_from_slice(&bytes[..bytes.len().min(room)]);
    }

    fn write_line(&self, line: &[u8]) {
        if self.0.locked().last().is_some_and(|last| *last != b'\n') {
            self.write(b"\n");
        }
        self.write(line);
        self.write(b"\n");
    }

    pub(super) fn take(&self) -> String {
        let bytes = std::mem::take(&mut *self.0.locked());
        let mut text = String::from_utf8_lossy(&bytes).into_owned();
        if bytes.len() == MAX_LOG_BYTES {
            text += "\n(the log of this call was cut at 64 KiB)";
        }
        text
    }
}
