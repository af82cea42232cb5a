//! Middleware for every request: checks the Host and Origin headers, concurrency, the API key and the rate limit.
//!
//! Liveness and readiness probes are served under any load. The routes of devices have their own keys and limits.

use std::{
    net::{IpAddr, SocketAddr},
    num::NonZeroU32,
    sync::Arc,
    time::Instant,
};

use axum::{
    extract::{MatchedPath, Request, State},
    http::{HeaderMap, Method, StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Response},
};
#[cfg(feature = "sql")]
use futures_util::FutureExt;
use governor::{DefaultKeyedRateLimiter, Quota};
use kailash_core::{Error, ErrorKind};
use kailash_runtime::task;
use tokio::sync::Semaphore;

#[cfg(feature = "sql")]
use super::hub;
use super::{
    audit::AuditedRequest,
    caller::{Caller, ClientId},
    connections::ClientConnection,
    problem::{Problem, without_suggestion},
    state::App,
};
use crate::host::{
    audit::Series,
    config::HttpSection,
    keys::{Key, KeyRates, Keys},
};

/// How many keys of release 0.1.0 are checked with Argon2 concurrently. Each check takes 19 MiB and tens of
/// milliseconds.
const MAX_CONCURRENT_HASHES: usize = 1;

/// The routes that are served under any load and without a key. A probe that got 429 would consider the host dead.
const PROBE_ROUTES: [&str; 2] = ["/health", "/ready"];

/// The limits and settings of the request middleware.
pub(super) struct RequestGuard {
    allowed_hosts: Vec<String>,
    key_requirement: KeyRequirement,
    requests: Semaphore,
    hashing: Arc<Semaphore>,
    /// Permits for requests that wait for hashing, so that guessed tokens leave capacity for valid ones.
    hashing_queue: Semaphore,
    /// The rate limiter of addresses and devices.
    rate: Option<DefaultKeyedRateLimiter<ClientId>>,
    key_rates: KeyRates,
    #[cfg(feature = "sql")]
    pub(super) devices: hub::DeviceGate,
}

/// When a request needs an API key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyRequirement {
    Always,
    AfterFirstKey,
    Never,
}

impl RequestGuard {
    /// Creates the guard of a listener at `address`.
    pub(super) fn new(section: &HttpSection, address: SocketAddr, keys: &Keys, key_rates: &KeyRates) -> Self {
        let key_requirement = if section.require_key || !address.ip().is_loopback() {
            KeyRequirement::Always
        } else if section.trust_loopback || keys.is_legacy_folder() {
            KeyRequirement::Never
        } else {
            KeyRequirement::AfterFirstKey
        };
        let rate = NonZeroU32::new(section.rate_per_s)
            .map(|rate| DefaultKeyedRateLimiter::keyed(Quota::per_second(rate)));
        Self {
            allowed_hosts: section.names.iter().map(|name| name.to_ascii_lowercase()).collect(),
            key_requirement,
            requests: Semaphore::new(section.max_requests),
            hashing: Arc::new(Semaphore::new(MAX_CONCURRENT_HASHES)),
            hashing_queue: Semaphore::new(section.max_requests.div_ceil(2)),
            rate,
            key_rates: key_rates.clone(),
            #[cfg(feature = "sql")]
            devices: hub::DeviceGate::new(section),
        }
    }

    /// Returns whether requests need an API key.
    pub(super) fn key_needed(&self, keys: &Keys) -> bool {
        match self.key_requirement {
            KeyRequirement::Always => true,
            KeyRequirement::AfterFirstKey => keys.were_issued().unwrap_or(true),
            KeyRequirement::Never => false,
        }
    }

    /// Returns whether a caller that was admitted earlier would still be admitted.
    pub(super) fn is_still_authorised(&self, keys: &Keys, caller: &Caller) -> bool {
        caller.key.as_ref().map_or_else(|| !self.key_needed(keys), |key| keys.is_valid(key))
    }

    /// Returns whether the Host header names this host. Any other name may be DNS rebinding by a foreign website.
    fn is_allowed_host(&self, host: &str) -> bool {
        let name = match host.rsplit_once(':') {
            Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
            _ => host,
        };
        let address = name.trim_start_matches('[').trim_end_matches(']');
        address.parse::<IpAddr>().is_ok()
            || name.eq_ignore_ascii_case("localhost")
            || self.allowed_hosts.iter().any(|allowed| allowed.eq_ignore_ascii_case(name))
    }

    fn check_host_and_origin(&self, headers: &HeaderMap) -> Result<(), Problem> {
        let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let host = text(header::HOST).unwrap_or_default();
        if !self.is_allowed_host(host) {
            let error = Error::new(ErrorKind::Denied, "http.host", "the Host header does not name this host");
            return Err(error.with_hint("use its address, or add the name to `http.allowed_hosts`").into());
        }
        match text(header::ORIGIN) {
            Some(origin) if origin.split_once("://").map(|(_, rest)| rest) != Some(host) => {
                Err(Error::new(ErrorKind::Denied, "http.origin", "cross-origin requests are not allowed")
                    .into())
            }
            _ => Ok(()),
        }
    }

    /// Identifies the caller. Returns `None` if a key is required and the request has none; only open routes serve such
    /// a request.
    async fn caller(
        &self,
        keys: &Keys,
        headers: &HeaderMap,
        connection: &ClientConnection,
    ) -> Result<Option<Caller>, Problem> {
        let key = match extract_token(headers) {
            Some(token) => Some(self.authenticate(keys, token, connection.address()).await?),
            None => None,
        };
        self.check_rate(key.as_deref(), connection.address())?;
        match &key {
            Some(key) => connection.set_key(key),
            None if self.key_needed(keys) => return Ok(None),
            None => {}
        }
        Ok(Some(Caller { key, connection: connection.clone() }))
    }

    async fn authenticate(&self, keys: &Keys, token: &str, address: IpAddr) -> Result<Arc<Key>, Problem> {
        let checked = keys.check_quickly(token);
        if let Ok(Some(key)) = checked {
            return Ok(key);
        }
        self.check_rate(None, address)?;
        checked.map_err(|error| unauthorized(&error))?;
        // Only a key that still has an Argon2 hash gets here.
        let _queued = self
            .hashing_queue
            .try_acquire()
            .map_err(|_| Problem::busy("http.requests", "too many API keys are being checked"))?;
        let permit = Arc::clone(&self.hashing).acquire_owned().await;
        let keys = keys.clone();
        let token = token.to_owned();
        let check = move || {
            let checked = keys.check(&token);
            // The permit is held until hashing ends, even if the client disconnects.
            drop(permit);
            checked
        };
        let checked = task::spawn_blocking(check).await;
        let checked = checked.unwrap_or_else(|error| Err(Error::internal(error.to_string())));
        checked.map(Arc::new).map_err(|error| unauthorized(&error))
    }

    pub(super) fn check_rate(&self, key: Option<&Key>, address: IpAddr) -> Result<(), Problem> {
        match key {
            Some(key) if self.key_rates.admit(&key.id, &key.restrictions) => Ok(()),
            Some(_) => Err(rate_exceeded()),
            None => self.check_client_rate(|| ClientId::Address(address)),
        }
    }

    /// Counts a request against `http.rate_per_s`.
    pub(super) fn check_client_rate(&self, client: impl FnOnce() -> ClientId) -> Result<(), Problem> {
        let Some(limiter) = &self.rate else { return Ok(()) };
        if limiter.len() > 10_000 {
            limiter.retain_recent();
        }
        limiter.check_key(&client()).map_err(|_| rate_exceeded())
    }
}

fn rate_exceeded() -> Problem {
    Problem::busy("http.rate", "too many requests in this second")
}

/// Admits or rejects a request, and records it in the metrics.
pub(super) async fn guard(State(app): State<App>, request: Request, next: Next) -> Response {
    let started = Instant::now();
    let method = method_label(request.method());
    let route = request.extensions().get::<MatchedPath>().cloned();
    let route = route.as_ref().map_or("", |route| route.as_str());
    let response = admit(&app, route, request, next).await.unwrap_or_else(IntoResponse::into_response);
    let status = response.status().as_u16();
    let seconds = started.elapsed().as_secs_f64();
    tracing::trace!(method, route, status, seconds, "request completed");
    app.0.host.metrics.record_request(method, route, status, seconds);
    response
}

async fn admit(app: &App, route: &str, mut request: Request, next: Next) -> Result<Response, Problem> {
    let guard = &app.0.guard;
    let host = &app.0.host;
    let connection = request.extensions().get::<ClientConnection>().cloned();
    let connection = connection.ok_or_else(|| Error::internal("the request has no connection"))?;
    guard.check_host_and_origin(request.headers())?;
    if PROBE_ROUTES.contains(&route) {
        let _in_use = connection.hold();
        return Ok(next.run(request).await);
    }
    let _in_use = connection
        .begin_request()
        .ok_or_else(|| Problem::busy("http.connections", "all connections are in use"))?;
    #[cfg(feature = "sql")]
    if hub::is_device_route(route) {
        // Boxed, because it would make the future of every request as large as its own.
        return hub::admit(app, route, connection.address(), request, next).boxed().await;
    }
    let _permit = guard
        .requests
        .try_acquire()
        .map_err(|_| Problem::busy("http.requests", "too many requests are in progress"))?;
    let mut audited = None;
    let mut sees_all_names = true;
    if let Some(caller) = guard.caller(&host.keys, request.headers(), &connection).await? {
        audited = AuditedRequest::start(&host.audit, &caller, route, &request);
        sees_all_names = caller.key.as_ref().is_none_or(|key| key.restrictions.workflows.is_none());
        request.extensions_mut().insert(caller);
    }
    let response = next.run(request).await;
    if audited.is_some_and(|audited| audited.finish(&response)) {
        host.audit.flush(Series::Changes).await;
    }
    Ok(if sees_all_names { response } else { without_suggestion(response) })
}

pub(super) fn extract_token(headers: &HeaderMap) -> Option<&str> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let bearer = text("authorization").and_then(|value| {
        let (scheme, token) = value.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
    });
    bearer.or_else(|| text("x-api-key"))
}

pub(super) fn unauthorized(error: &Error) -> Problem {
    let problem = Problem::from(error);
    if error.kind() == ErrorKind::Denied { problem.with_status(StatusCode::UNAUTHORIZED) } else { problem }
}

fn method_label(method: &Method) -> &'static str {
    match *method {
        Method::GET => "GET",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::PATCH => "PATCH",
        Method::DELETE => "DELETE",
        Method::HEAD => "HEAD",
        _ => "other",
    }
}
