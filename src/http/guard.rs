//! What every request passes first: how it calls this host, how many there are, who sends it and how often. Whoever looks
//! whether the host lives and is ready is answered however busy it is.

use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    num::NonZeroU32,
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};

use axum::{
    extract::{MatchedPath, Request, State},
    http::{HeaderMap, Method, StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Response},
};
use governor::{DefaultDirectRateLimiter, DefaultKeyedRateLimiter, Quota};
use kailash_core::{Error, ErrorKind};
use tokio::sync::Semaphore;

use super::{
    app::App,
    audit::AuditedRequest,
    caller::{Caller, Client},
    connections::Connection,
    problem::Problem,
};
use crate::host::{
    audit::Series,
    config::HttpSection,
    keys::{Key, Keys},
};

/// How many keys of release 0.1.0 are checked with Argon2 at a time: each takes 19 MiB and tens of milliseconds.
const HASHED_AT_ONCE: usize = 1;

/// The routes that are answered whatever the load and whoever asks: who is told 429 here would think the host dead.
const ALWAYS: [&str; 2] = ["/health", "/ready"];

/// The state of the guard.
pub(super) struct Guard {
    names: Vec<String>,
    key_rule: KeyRule,
    requests: Semaphore,
    hashing: Arc<Semaphore>,
    /// Places of requests that wait for the hashing, so that guessed tokens leave room for known ones.
    hashing_queue: Semaphore,
    rate: Option<DefaultKeyedRateLimiter<Client>>,
    /// Of keys with a rate of their own, by id.
    key_rates: Mutex<HashMap<String, DefaultDirectRateLimiter>>,
}

/// When a request needs an API key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyRule {
    Always,
    AfterFirstKey,
    Never,
}

impl Guard {
    /// The guard of a listener at `address`.
    pub(super) fn new(section: &HttpSection, address: SocketAddr, keys: &Keys) -> Self {
        let key_rule = if section.require_key || !address.ip().is_loopback() {
            KeyRule::Always
        } else if section.trust_loopback || keys.is_legacy_folder() {
            KeyRule::Never
        } else {
            KeyRule::AfterFirstKey
        };
        let rate = NonZeroU32::new(section.rate_per_s)
            .map(|rate| DefaultKeyedRateLimiter::keyed(Quota::per_second(rate)));
        Self {
            names: section.names.iter().map(|name| name.to_ascii_lowercase()).collect(),
            key_rule,
            requests: Semaphore::new(section.max_requests),
            hashing: Arc::new(Semaphore::new(HASHED_AT_ONCE)),
            hashing_queue: Semaphore::new(section.max_requests.div_ceil(2)),
            rate,
            key_rates: Mutex::default(),
        }
    }

    /// Whether requests need an API key.
    pub(super) fn key_needed(&self, keys: &Keys) -> bool {
        match self.key_rule {
            KeyRule::Always => true,
            KeyRule::AfterFirstKey => keys.were_issued().unwrap_or(true),
            KeyRule::Never => false,
        }
    }

    /// Whether a caller that was admitted earlier would still be.
    pub(super) fn is_still_authorised(&self, keys: &Keys, caller: &Caller) -> bool {
        caller.key.as_ref().map_or_else(|| !self.key_needed(keys), |key| keys.is_valid(key))
    }

    /// Whether a request names this host as it is called: else a page elsewhere may have got a name for it.
    fn is_called(&self, host: &str) -> bool {
        let name = match host.rsplit_once(':') {
            Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
            _ => host,
        };
        let address = name.trim_start_matches('[').trim_end_matches(']');
        address.parse::<IpAddr>().is_ok()
            || name.eq_ignore_ascii_case("localhost")
            || self.names.iter().any(|known| known.eq_ignore_ascii_case(name))
    }

    fn check_names(&self, headers: &HeaderMap) -> Result<(), Problem> {
        let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let host = text(header::HOST).unwrap_or_default();
        if !self.is_called(host) {
            let error = Error::new(ErrorKind::Denied, "http.host", "this host is not called so");
            return Err(error.with_hint("use its address, or add the name to `http.names`").into());
        }
        match text(header::ORIGIN) {
            Some(origin) if origin.split_once("://").map(|(_, rest)| rest) != Some(host) => {
                Err(Error::new(ErrorKind::Denied, "http.origin", "pages of other origins may not ask").into())
            }
            _ => Ok(()),
        }
    }

    /// The caller; none for a request without a key where one is needed, which only open routes answer.
    async fn caller(
        &self,
        keys: &Keys,
        headers: &HeaderMap,
        connection: &Connection,
    ) -> Result<Option<Caller>, Problem> {
        let key = match token(headers) {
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

    async fn authenticate(&self, keys: &Keys, token: &str, from: IpAddr) -> Result<Arc<Key>, Problem> {
        let checked = keys.check_quickly(token);
        if let Ok(Some(key)) = checked {
            return Ok(key);
        }
        self.check_rate(None, from)?;
        checked.map_err(|error| unauthorized(&error))?;
        // Only a key that still has an Argon2 hash gets here.
        let _queued = self
            .hashing_queue
            .try_acquire()
            .map_err(|_| Problem::busy("http.requests", "too many API keys are being checked"))?;
        let one = Arc::clone(&self.hashing).acquire_owned().await;
        let (keys, token) = (keys.clone(), token.to_owned());
        let check = move || {
            let checked = keys.check(&token);
            // Held for as long as the hashing takes, even if the client leaves.
            drop(one);
            checked
        };
        let checked = tokio::task::spawn_blocking(check).await;
        let checked = checked.unwrap_or_else(|error| Err(Error::internal(error.to_string())));
        checked.map(Arc::new).map_err(|error| unauthorized(&error))
    }

    fn check_rate(&self, key: Option<&Key>, from: IpAddr) -> Result<(), Problem> {
        let own = key.and_then(|key| Some((key, key.restrictions.rate_per_s?)));
        let is_allowed = match (own, &self.rate) {
            (Some((key, rate)), _) => {
                let mut limiters = self.key_rates.lock().unwrap_or_else(PoisonError::into_inner);
                let new = || DefaultDirectRateLimiter::direct(Quota::per_second(rate));
                limiters.entry(key.id.clone()).or_insert_with(new).check().is_ok()
            }
            (None, Some(limiter)) => {
                if limiter.len() > 10_000 {
                    limiter.retain_recent();
                }
                limiter
                    .check_key(&key.map_or(Client::Address(from), |key| Client::Key(key.id.clone())))
                    .is_ok()
            }
            (None, None) => true,
        };
        if is_allowed { Ok(()) } else { Err(Problem::busy("http.rate", "too many requests in this second")) }
    }
}

/// Passes a request on or rejects it, and counts it.
pub(super) async fn guard(State(app): State<App>, request: Request, next: Next) -> Response {
    let began = Instant::now();
    let (method, route) = (method(request.method()), request.extensions().get::<MatchedPath>().cloned());
    let route = route.as_ref().map_or("", |route| route.as_str());
    let response = admit(&app, route, request, next).await.unwrap_or_else(IntoResponse::into_response);
    let (status, seconds) = (response.status().as_u16(), began.elapsed().as_secs_f64());
    tracing::trace!(method, route, status, seconds, "request answered");
    app.0.host.metrics.record_request(method, route, status, seconds);
    response
}

async fn admit(app: &App, route: &str, mut request: Request, next: Next) -> Result<Response, Problem> {
    let (guard, host) = (&app.0.guard, &app.0.host);
    let connection = request.extensions().get::<Connection>().cloned();
    let connection = connection.ok_or_else(|| Error::internal("the request has no connection"))?;
    guard.check_names(request.headers())?;
    if ALWAYS.contains(&route) {
        let _in_use = connection.hold();
        return Ok(next.run(request).await);
    }
    let _permit = guard
        .requests
        .try_acquire()
        .map_err(|_| Problem::busy("http.requests", "too many requests are in progress"))?;
    let _in_use = connection
        .begin_request()
        .ok_or_else(|| Problem::busy("http.connections", "all connections are in use"))?;
    let mut audited = None;
    if let Some(caller) = guard.caller(&host.keys, request.headers(), &connection).await? {
        audited = AuditedRequest::of(&host.audit, &caller, route, &request);
        request.extensions_mut().insert(caller);
    }
    let response = next.run(request).await;
    if audited.is_some_and(|audited| audited.finish(&response)) {
        host.audit.flush(Series::Changes).await;
    }
    Ok(response)
}

fn token(headers: &HeaderMap) -> Option<&str> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let bearer = text("authorization").and_then(|value| {
        let (scheme, token) = value.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
    });
    bearer.or_else(|| text("x-api-key"))
}

fn unauthorized(error: &Error) -> Problem {
    let problem = Problem::from(error);
    if error.kind() == ErrorKind::Denied { problem.with_status(StatusCode::UNAUTHORIZED) } else { problem }
}

fn method(method: &Method) -> &'static str {
    match *method {
        Method::GET => "GET",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::DELETE => "DELETE",
        Method::HEAD => "HEAD",
        _ => "other",
    }
}
