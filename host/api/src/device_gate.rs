//! The limits that a hub applies to the requests of devices.
//!
//! Limits count by device, because a whole fleet may share the address of one router. Only failures count by address.

use std::{
    collections::HashMap,
    num::NonZeroU32,
    sync::{Arc, Mutex},
};

use axum::{
    body::{Bytes, HttpBody as _},
    extract::Request,
    http::StatusCode,
};
use governor::{DefaultDirectRateLimiter, Quota};
use kailash_core::{Error, ErrorKind, Result, Retry, Text, locks::MutexExt};
use kailash_host_base::config::HttpSection;
use kailash_host_devices::uplink::MAX_MESSAGE_BYTES;
use kailash_runtime::task;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use crate::problem::Problem;

/// A device sends one request at a time, but those that a broken link has cut off remain until they time out.
const MAX_REQUESTS_PER_DEVICE: usize = 16;

/// A message of this size inflates to half a megabyte at most.
const MAX_INLINE_BYTES: usize = 512;

/// How many larger messages are decoded and not yet stored. It bounds the memory that compressed messages can take.
const MAX_DECODED_MESSAGES: usize = 64;

/// The memory for the bodies of all requests in progress. Small ones do not count, so that large ones cannot keep other
/// devices out: a device that is refused halves its batch.
const MAX_BODIES_BYTES: usize = 512 << 20;
const SMALL_BODY_BYTES: u64 = 64 << 10;

/// Refusals beyond this rate are only counted, so that guessed keys cannot flood the audit log.
const AUDITED_REFUSALS: Quota =
    Quota::per_second(NonZeroU32::MIN).allow_burst(NonZeroU32::MIN.saturating_add(99));

/// The limits of devices. An eighth of the connections always remains for operators.
pub(crate) struct DeviceGate {
    pub(crate) with_key: Semaphore,
    /// Permits for reading a body before any secret has been checked.
    pub(crate) without_key: Semaphore,
    by_device: Mutex<HashMap<Text, usize>>,
    /// One permit for each byte of the large bodies in progress.
    body_bytes: Semaphore,
    decoded: Arc<Semaphore>,
    pub(crate) refusals: DefaultDirectRateLimiter,
}

/// A request of a device that is in progress.
pub(crate) struct DeviceRequestSlot<'g> {
    gate: &'g DeviceGate,
    device: Text,
}

impl DeviceGate {
    pub(crate) fn new(section: &HttpSection) -> Self {
        let eighth = section.max_connections.div_ceil(8);
        Self {
            with_key: Semaphore::new(section.max_connections.saturating_sub(2 * eighth).max(1)),
            without_key: Semaphore::new(eighth),
            by_device: Mutex::default(),
            body_bytes: Semaphore::new(MAX_BODIES_BYTES),
            decoded: Arc::new(Semaphore::new(MAX_DECODED_MESSAGES)),
            refusals: DefaultDirectRateLimiter::direct(AUDITED_REFUSALS),
        }
    }

    /// Decodes a message. The caller holds the permit until the message is stored.
    pub(crate) async fn decode<T: Send + 'static>(
        &self,
        bytes: Bytes,
        decode: fn(&[u8]) -> Result<T>,
    ) -> Result<(T, Option<OwnedSemaphorePermit>), Problem> {
        if bytes.len() <= MAX_INLINE_BYTES {
            return Ok((decode(&bytes).map_err(size_problem)?, None));
        }
        let permit = Arc::clone(&self.decoded).acquire_owned().await.ok();
        // The permit is held until decoding ends, even if the device disconnects.
        off_executor(move || Ok((decode(&bytes).map_err(size_problem)?, permit))).await?
    }

    pub(crate) fn take_slot(&self, device: &Text) -> Result<DeviceRequestSlot<'_>, Problem> {
        let mut counts = self.by_device.locked();
        let count = counts.entry(device.clone()).or_default();
        if *count >= MAX_REQUESTS_PER_DEVICE {
            let message = format!("the device `{device}` has {count} requests in progress");
            return Err(Problem::busy("http.requests", message, None));
        }
        *count += 1;
        Ok(DeviceRequestSlot { gate: self, device: device.clone() })
    }

    /// Reserves the memory for the body of `request`. One without a stated length counts as the largest.
    pub(crate) fn reserve_body(&self, request: &Request) -> Result<Option<SemaphorePermit<'_>>, Problem> {
        let bytes = request.body().size_hint().upper().unwrap_or(u64::MAX).min(MAX_MESSAGE_BYTES as u64);
        if bytes <= SMALL_BODY_BYTES {
            return Ok(None);
        }
        let busy = |_| Problem::busy("http.requests", "too many large uploads are in progress", None);
        self.body_bytes.try_acquire_many(u32::try_from(bytes).unwrap_or(u32::MAX)).map(Some).map_err(busy)
    }
}

impl Drop for DeviceRequestSlot<'_> {
    fn drop(&mut self) {
        let mut counts = self.gate.by_device.locked();
        match counts.get_mut(&self.device) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(counts.remove(&self.device)),
        }
    }
}

/// Reports a limit of size as 413. Its kind alone would give 429, which clients retry.
pub(crate) fn size_problem(error: Error) -> Problem {
    let is_size = error.kind() == ErrorKind::Limit && error.retry() == Retry::Never;
    let problem = Problem::from(error);
    if is_size { problem.with_status(StatusCode::PAYLOAD_TOO_LARGE) } else { problem }
}

/// Runs `work` off the executor, because its time grows with a message.
pub(crate) async fn off_executor<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let result = task::spawn_blocking(work).await;
    result.map_err(|error| Error::internal(format!("cannot process a message: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_counted_by_device_and_leave_nothing_behind() {
        let gate = DeviceGate::new(&HttpSection::default());
        let van = Text::from("van");
        let mut slots: Vec<_> = (0..MAX_REQUESTS_PER_DEVICE).map(|_| gate.take_slot(&van).unwrap()).collect();
        assert!(gate.take_slot(&van).is_err() && gate.take_slot(&"shop".into()).is_ok());
        slots.pop();
        assert!(gate.take_slot(&van).is_ok());
        drop(slots);
        assert!(gate.by_device.lock().unwrap().is_empty());
    }
}
