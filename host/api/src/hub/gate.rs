//! Admits the requests of devices: checks the device key before the body is read, and applies their limits.

use std::net::IpAddr;

use axum::{
    extract::Request,
    http::{Method, StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Response},
};
use kailash_core::{Error, ErrorKind, Result, Text};
use kailash_host_base::audit::{AuditEntry, Series};
use kailash_host_devices::hub::{DeviceIdentity, Hub};

use crate::{
    access::DeviceCredential,
    admission::{extract_token, unauthorized},
    body::discard,
    caller::ClientId,
    device_gate::{DeviceGate, size_problem},
    problem::Problem,
    state::App,
};

/// Serves a request for a route of devices.
pub(crate) async fn admit(
    app: &App,
    route: &str,
    credential: DeviceCredential,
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
    let served = match (credential, token) {
        (DeviceCredential::EnrolmentCode, _) => serve_enrolment(&app.0.guard.devices, request, next).await,
        (DeviceCredential::OptionalKey, None) if !has_credentials(&request) => {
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
    let busy = |_| {
        Problem::busy("http.requests", "too many enrolments are in progress", Some("http.max_connections"))
    };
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
    let busy = |_| {
        Problem::busy(
            "http.requests",
            "too many requests of devices are in progress",
            Some("http.max_connections"),
        )
    };
    let permit = gate.with_key.try_acquire().map_err(busy)?;
    let device = match authenticate(hub, token).await {
        Ok(device) => device,
        Err(error) => {
            drop(permit);
            drain(gate, request).await;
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
    entry.address = Some(address);
    entry.status = Some(status.as_u16());
    entry
}

/// Drains the body of a rejected request, so that a device that is still sending learns why.
async fn drain(gate: &DeviceGate, request: Request) {
    if !request.headers().contains_key(header::EXPECT)
        && let Ok(_permit) = gate.without_key.try_acquire()
    {
        discard(request.into_body()).await;
    }
}
