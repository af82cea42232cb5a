//! Admits the requests of devices: checks the device key before the body is read, and applies their limits.
//!
//! Limits count by device, because a whole fleet may share the address of one router. Only failures count by address.

use std::{
    collections::HashMap,
    net::IpAddr,
    num::NonZeroU32,
    sync::{Arc, Mutex},
};

use axum::{
    body::Bytes,
    body::HttpBody as _,
    extract::Request,
    http::{Method, StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Response},
};
use governor::{DefaultDirectRateLimiter, Quota};
use kailash_core::{Error, ErrorKind, Result, Text, locks::MutexExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use super::{off_executor, size_problem};
use crate::{
    host::{
        audit::{AuditEntry, Series},
        config::HttpSection,
        hub::{DeviceIdentity, Hub},
        uplink::{ENROL_PATH, HEALTH_PATH, MAX_MESSAGE_BYTES},
    },
    http::{
        body::discard,
        caller::ClientId,
        guard::{extract_token, unauthorized},
        problem::Problem,
        state::App,
    },
};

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
pub(in crate::http) struct DeviceGate {
    with_key: Semaphore,
    /// Permits for reading a body before any secret has been checked.
    without_key: Semaphore,
    by_device: Mutex<HashMap<Text, usize>>,
    /// One permit for each byte of the large bodies in progress.
    body_bytes: Semaphore,
    decoded: Arc<Semaphore>,
    refusals: DefaultDirectRateLimiter,
}

/// A request of a device that is in progress.
struct DeviceRequestSlot<'g> {
    gate: &'g DeviceGate,
    device: Text,
}

impl DeviceGate {
    pub(in crate::http) fn new(section: &HttpSection) -> Self {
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
    pub(super) async fn decode<T: Send + 'static>(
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

    fn take_slot(&self, device: &Text) -> Result<DeviceRequestSlot<'_>, Problem> {
        let mut counts = self.by_device.locked();
        let count = counts.entry(device.clone()).or_default();
        if *count >= MAX_REQUESTS_PER_DEVICE {
            let message = format!("the device `{device}` has {count} requests in progress");
            return Err(Problem::busy("http.requests", message));
        }
        *count += 1;
        Ok(DeviceRequestSlot { gate: self, device: device.clone() })
    }

    /// Reserves the memory for the body of `request`. One without a stated length counts as the largest.
    fn reserve_body(&self, request: &Request) -> Result<Option<SemaphorePermit<'_>>, Problem> {
        let bytes = request.body().size_hint().upper().unwrap_or(u64::MAX).min(MAX_MESSAGE_BYTES as u64);
        if bytes <= SMALL_BODY_BYTES {
            return Ok(None);
        }
        let busy = |_| Problem::busy("http.requests", "too many large uploads are in progress");
        self.body_bytes.try_acquire_many(u32::try_from(bytes).unwrap_or(u32::MAX)).map(Some).map_err(busy)
    }

    /// Drains the body of a rejected request, so that a device that is still sending learns why.
    async fn drain(&self, request: Request) {
        if !request.headers().contains_key(header::EXPECT)
            && let Ok(_permit) = self.without_key.try_acquire()
        {
            discard(request.into_body()).await;
        }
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

/// Returns whether `route` takes device keys instead of API keys.
pub(in crate::http) fn is_device_route(route: &str) -> bool {
    route == HEALTH_PATH || route.starts_with("/api/v1/edge/")
}

/// Serves a request for a [device route](is_device_route).
pub(in crate::http) async fn admit(
    app: &App,
    route: &str,
    address: IpAddr,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    // The handlers report that there is no hub. A 401 would make the device take its key for revoked.
    let Some(hub) = &app.0.host.hub else {
        app.0.guard.check_rate(None, address)?;
        return Ok(next.run(request).await);
    };
    let method = request.method().clone();
    let mut device = None;
    let token = extract_token(request.headers()).map(str::to_owned);
    let served = match (route, token) {
        (ENROL_PATH, _) => serve_enrolment(&app.0.guard.devices, request, next).await,
        (HEALTH_PATH, None) if !has_credentials(&request) => {
            app.0.guard.check_rate(None, address)?;
            Ok(next.run(request).await)
        }
        (_, token) => serve_device(app, hub, token, &mut device, request, next).await,
    };
    let response = served.unwrap_or_else(IntoResponse::into_response);
    let status = response.status();
    if status == StatusCode::UNAUTHORIZED {
        app.0.guard.check_rate(None, address)?;
    }
    if matches!(status.as_u16(), 401 | 413 | 422) {
        audit_refusal(app, &method, route, device.as_ref(), address, status);
    }
    Ok(response)
}

/// A header that holds no readable key must not pass for none.
fn has_credentials(request: &Request) -> bool {
    ["authorization", "x-api-key"].iter().any(|name| request.headers().contains_key(*name))
}

async fn serve_enrolment(gate: &DeviceGate, request: Request, next: Next) -> Result<Response, Problem> {
    let busy = |_| Problem::busy("http.requests", "too many enrolments are in progress");
    let _permit = gate.without_key.try_acquire().map_err(busy)?;
    Ok(next.run(request).await)
}

/// Sets `name` as soon as the key has identified the device.
async fn serve_device(
    app: &App,
    hub: &Hub,
    token: Option<String>,
    name: &mut Option<Text>,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let gate = &app.0.guard.devices;
    let busy = |_| Problem::busy("http.requests", "too many requests of devices are in progress");
    let permit = gate.with_key.try_acquire().map_err(busy)?;
    let device = match authenticate(hub, token).await {
        Ok(device) => device,
        Err(error) => {
            drop(permit);
            gate.drain(request).await;
            return Err(unauthorized(&error));
        }
    };
    *name = Some(device.name().clone());
    // The id of an API key has no space.
    app.0.guard.check_client_rate(|| ClientId::Key(format!("device {}", device.name())))?;
    let _slot = gate.take_slot(device.name())?;
    let _memory = gate.reserve_body(&request)?;
    request.extensions_mut().insert(device);
    Ok(next.run(request).await)
}

async fn authenticate(hub: &Hub, token: Option<String>) -> Result<DeviceIdentity> {
    let Some(token) = token else {
        let error = Error::new(ErrorKind::Denied, "hub.key_none", "this route requires the key of a device");
        return Err(error.with_hint("enrol the device, and send `Authorization: Bearer KEY`"));
    };
    hub.authenticate(&token).await
}

/// Converts an error of the hub for a device. The hub checks the key again with each call.
pub(super) fn device_problem(error: Error) -> Problem {
    if error.kind() == ErrorKind::Denied { unauthorized(&error) } else { size_problem(error) }
}

fn audit_refusal(
    app: &App,
    method: &Method,
    route: &str,
    device: Option<&Text>,
    address: IpAddr,
    status: StatusCode,
) {
    if app.0.guard.devices.refusals.check().is_ok() {
        app.0.host.audit.record(Series::Activity, &audit_entry(method, route, device, address, status));
    }
}

/// Returns the entry for a request of a device. Its target is the device, if that is known.
pub(super) fn audit_entry(
    method: &Method,
    route: &str,
    device: Option<&Text>,
    address: IpAddr,
    status: StatusCode,
) -> AuditEntry<'static> {
    let target = device.map_or_else(|| route.to_owned(), |name| format!("/devices/{name}"));
    // A client can make up a method of any length.
    let mut entry = AuditEntry::new(format!("{:.16} {route}", method.as_str()), target);
    (entry.address, entry.status) = (Some(address), Some(status.as_u16()));
    entry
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
