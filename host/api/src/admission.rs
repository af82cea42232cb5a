//! The checks that admit a request: the Host and Origin headers, concurrency, the API key and the rate limit.

use std::{
    net::{IpAddr, SocketAddr},
    num::NonZeroU32,
    sync::Arc,
    time::Duration,
};

use axum::http::{HeaderMap, HeaderName, StatusCode, header::AUTHORIZATION};
use futures_util::FutureExt;
use governor::{DefaultKeyedRateLimiter, Quota};
use kailash_core::{Error, ErrorKind};
use kailash_host::lifecycle::Host;
use kailash_host_base::{
    config::HttpSection,
    keys::{Key, KeyRates, Keys},
};
use kailash_nodes_kit::server::origin::{is_allowed_host, is_cross_origin};
use kailash_runtime::task;
use tokio::{sync::Semaphore, time::timeout};

#[cfg(feature = "sql")]
use crate::device_gate::DeviceGate;
use crate::{
    caller::{Caller, ClientId, Forwarded},
    connections::ClientConnection,
    local_users::TrustedUsers,
    problem::Problem,
};

/// How many keys of release 0.1.0 are checked with Argon2 concurrently. Each check takes 19 MiB and tens of
/// milliseconds.
const MAX_CONCURRENT_HASHES: usize = 1;

/// How long a request with an unknown key of the cluster waits for this member to catch up.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// The limits and settings of the request middleware.
pub(crate) struct RequestGuard {
    /// `None` if any name is allowed.
    allowed_hosts: Option<Vec<String>>,
    key_requirement: KeyRequirement,
    trusted_users: TrustedUsers,
    pub(crate) requests: Semaphore,
    hashing: Arc<Semaphore>,
    /// Permits for requests that wait for hashing, so that guessed tokens leave capacity for valid ones.
    hashing_queue: Semaphore,
    /// The rate limiter of addresses and devices.
    rate: Option<DefaultKeyedRateLimiter<ClientId>>,
    key_rates: KeyRates,
    #[cfg(feature = "sql")]
    pub(crate) devices: DeviceGate,
}

/// When a request needs an API key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyRequirement {
    Always,
    /// Until the first key exists, trusted users of this machine need none.
    AfterFirstKey,
    Never,
}

impl RequestGuard {
    /// Creates the guard of a listener at `address`.
    pub(crate) fn new(section: &HttpSection, address: SocketAddr, key_rates: &KeyRates) -> Self {
        let key_requirement = if section.require_key || !address.ip().is_loopback() {
            KeyRequirement::Always
        } else if section.trust_loopback {
            KeyRequirement::Never
        } else {
            KeyRequirement::AfterFirstKey
        };
        let rate = NonZeroU32::new(section.rate_per_s)
            .map(|rate| DefaultKeyedRateLimiter::keyed(Quota::per_second(rate)));
        // Beyond loopback every caller needs a key, so a page gains nothing by DNS rebinding.
        let checks_names = address.ip().is_loopback() || !section.names.is_empty();
        let names = section.names.iter().map(|name| name.to_ascii_lowercase()).chain(section.public_name());
        Self {
            allowed_hosts: checks_names.then(|| names.collect()),
            key_requirement,
            trusted_users: TrustedUsers::new(&section.trusted_groups),
            requests: Semaphore::new(section.max_requests),
            hashing: Arc::new(Semaphore::new(MAX_CONCURRENT_HASHES)),
            hashing_queue: Semaphore::new(section.max_requests.div_ceil(2)),
            rate,
            key_rates: key_rates.clone(),
            #[cfg(feature = "sql")]
            devices: DeviceGate::new(section),
        }
    }

    /// Returns whether all callers need an API key.
    pub(crate) fn key_needed(&self, keys: &Keys) -> bool {
        match self.key_requirement {
            KeyRequirement::Always => true,
            KeyRequirement::AfterFirstKey => keys.were_issued().unwrap_or(true),
            KeyRequirement::Never => false,
        }
    }

    /// Returns whether a caller that was admitted earlier would still be admitted.
    pub(crate) fn is_still_authorised(&self, keys: &Keys, caller: &Caller) -> bool {
        caller.key.as_ref().map_or_else(|| !self.key_needed(keys), |key| keys.is_valid(key))
    }

    pub(crate) fn check_host_and_origin(&self, headers: &HeaderMap) -> Result<(), Problem> {
        if self.allowed_hosts.as_ref().is_some_and(|names| !is_allowed_host(headers, names)) {
            let error = Error::new(ErrorKind::Denied, "http.host", "the Host header does not name this host");
            return Err(error.with_hint("use its address, or add the name to `http.allowed_hosts`").into());
        }
        if is_cross_origin(headers) {
            let error = Error::new(ErrorKind::Denied, "http.origin", "cross-origin requests are not allowed");
            return Err(error.into());
        }
        Ok(())
    }

    /// Identifies the caller. Returns `None` if a key is required and the request has none; only open routes serve such
    /// a request.
    pub(crate) async fn caller(
        &self,
        host: &Host,
        headers: &HeaderMap,
        forwarded: Option<&Forwarded>,
        connection: &ClientConnection,
        route: &'static str,
    ) -> Result<Option<Caller>, Problem> {
        let key = match (forwarded, extract_token(headers)) {
            (Some(forwarded), _) => forwarded.key.clone(),
            (None, Some(token)) => Some(self.authenticate(host, token, connection.address()).await?),
            (None, None) => None,
        };
        self.check_rate(key.as_deref(), connection.address())?;
        match &key {
            Some(key) => connection.set_key(&key.id),
            None if self.key_needed(&host.keys) => return Ok(None),
            // The member that forwards a request has checked its user.
            None if self.key_requirement == KeyRequirement::Never || forwarded.is_some() => {}
            None if self.trusted_users.own(connection).boxed().await => {}
            None => return Ok(None),
        }
        let is_forwarded_start = forwarded.is_some_and(|forwarded| forwarded.is_start);
        Ok(Some(Caller { key, connection: connection.clone(), route, is_forwarded_start }))
    }

    async fn authenticate(&self, host: &Host, token: &str, address: IpAddr) -> Result<Arc<Key>, Problem> {
        let keys = &host.keys;
        if let Ok(Some(key)) = keys.check_quickly(token) {
            return Ok(key);
        }
        self.check_rate(None, address)?;
        // Another member may have created the key a moment ago.
        let may_be_new = keys.lacks_cluster_key(token) && host.cluster.has_quorum() == Some(true);
        // Its copy may have arrived since the first check.
        if !may_be_new && let Some(key) = keys.check_quickly(token).map_err(|error| unauthorized(&error))? {
            return Ok(key);
        }
        // Apart from that, only a key that still has an Argon2 hash gets here.
        let _queued = self.hashing_queue.try_acquire().map_err(|_| {
            Problem::busy("http.requests", "too many API keys are being checked", Some("http.max_requests"))
        })?;
        let permit = Arc::clone(&self.hashing).acquire_owned().await;
        if may_be_new && keys.lacks_cluster_key(token) {
            // If this fails, the key stays unknown.
            drop(timeout(REFRESH_TIMEOUT, host.cluster_keys.refresh().boxed()).await);
        }
        let keys = keys.clone();
        let token = token.to_owned();
        let check = move || {
            let checked = keys.check(&token);
            // The permit is held until hashing ends, even if the client disconnects.
            drop(permit);
            checked
        };
        let checked = task::blocking(check).await;
        checked.map(Arc::new).map_err(|error| unauthorized(&error))
    }

    pub(crate) fn check_rate(&self, key: Option<&Key>, address: IpAddr) -> Result<(), Problem> {
        match key {
            Some(key) if self.key_rates.admit(&key.id, &key.restrictions) => Ok(()),
            Some(_) => Err(rate_exceeded("kailash keys add --rate")),
            None => self.check_client_rate(|| ClientId::Address(address)),
        }
    }

    /// Counts a request against `http.rate_per_s`.
    pub(crate) fn check_client_rate(&self, client: impl FnOnce() -> ClientId) -> Result<(), Problem> {
        let Some(limiter) = &self.rate else { return Ok(()) };
        if limiter.len() > 10_000 {
            limiter.retain_recent();
        }
        limiter.check_key(&client()).map_err(|_| rate_exceeded("http.rate_per_s"))
    }
}

fn rate_exceeded(setting: &str) -> Problem {
    Problem::busy("http.rate", "too many requests in this second", Some(setting))
}

pub(crate) fn extract_token(headers: &HeaderMap) -> Option<&str> {
    static API_KEY: HeaderName = HeaderName::from_static("x-api-key");

    let text = |name: &HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
    let bearer = text(&AUTHORIZATION).and_then(|value| {
        let (scheme, token) = value.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
    });
    bearer.or_else(|| text(&API_KEY))
}

pub(crate) fn unauthorized(error: &Error) -> Problem {
    let problem = Problem::from(error);
    if error.kind() == ErrorKind::Denied { problem.with_status(StatusCode::UNAUTHORIZED) } else { problem }
}
