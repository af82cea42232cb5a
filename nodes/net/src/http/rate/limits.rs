//! The rate limits of a host. Requests with the same key wait in one FIFO queue.
//!
//! ```text
//! acquire ── queue too long? ──> Limit error, with the expected wait
//!   │
//!   └─ queue ─> head: paused? ─> limiter ─> send      429: pauses all requests with the key
//! ```
//! A waiting request has not consumed any capacity, so a cancelled run does not delay the others.

use std::{
    collections::HashMap,
    fmt,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Result, Retry, Text,
    exec::{Jitter, Monotonic, RetryPolicy},
    locks::MutexExt,
};
use reqwest::{StatusCode, Url};
use tokio::time::Instant;

use super::limiter::{RateLimit, RateLimiter};

/// The error code of a request that would have to wait too long.
pub(in crate::http) const RATE_LIMITED: &str = "http.rate_limited";
/// The number of keys at which idle keys are evicted.
const MAX_KEYS: usize = 4096;
/// The longest pause that a server can request.
const MAX_PAUSE: Duration = Duration::from_secs(3600);

/// A handle to the rate limits of a host.
#[derive(Clone)]
pub struct RateLimits(Arc<Inner>);

struct Inner {
    started: Instant,
    keys: Mutex<HashMap<Text, Arc<KeyEntry>>>,
}

/// The state that all requests with one key share.
#[derive(Default)]
struct KeyEntry(Mutex<KeyState>);

#[derive(Default)]
struct KeyState {
    paused_until: Monotonic,
    /// The number of consecutive throttling responses from the server.
    rejections: u32,
    /// Nodes with the same limit share a queue.
    queues: HashMap<RateLimit, Arc<LimiterQueue>>,
}

/// A limiter and the requests that wait for it.
struct LimiterQueue {
    limiter: Mutex<RateLimiter>,
    waiting: AtomicUsize,
    /// A fair lock, held by the request at the head of the queue.
    head_lock: tokio::sync::Mutex<()>,
}

impl Default for RateLimits {
    fn default() -> Self {
        Self(Arc::new(Inner { started: Instant::now(), keys: Mutex::default() }))
    }
}

impl fmt::Debug for RateLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RateLimits").finish_non_exhaustive()
    }
}

impl RateLimits {
    /// Returns the time on the clock of these limits. Each runtime has its own clock, and those cannot be compared.
    fn now(&self) -> Monotonic {
        Monotonic::default().after(self.0.started.elapsed())
    }

    fn key(&self, name: &str) -> Arc<KeyEntry> {
        let mut keys = self.0.keys.locked();
        if let Some(key) = keys.get(name) {
            return Arc::clone(key);
        }
        if keys.len() >= MAX_KEYS {
            let now = self.now();
            keys.retain(|_, key| Arc::strong_count(key) > 1 || !key.is_idle(now));
        }
        Arc::clone(keys.entry(name.into()).or_default())
    }

    #[cfg(test)]
    pub(super) fn key_count(&self) -> usize {
        self.0.keys.locked().len()
    }

    /// Waits until `limit` admits a request. Returns the time waited.
    ///
    /// # Errors
    /// Kind `Limit`, code `http.rate_limited`, as soon as the expected wait exceeds `max_wait`.
    pub(super) async fn acquire(&self, name: &str, limit: RateLimit, max_wait: Duration) -> Result<Duration> {
        let key = self.key(name);
        let queue = key.queue(limit);
        let started = self.now();
        let ahead = queue.waiting.fetch_add(1, Ordering::Relaxed);
        let _queue_guard = QueueGuard(&queue.waiting);
        let pause = key.remaining_pause(started);
        let expected = pause.saturating_add(queue.limiter.locked().wait_time(started.after(pause), ahead));
        if expected > max_wait {
            return Err(rate_limited_error(name, expected, max_wait));
        }
        let admission = async {
            let _head_guard = queue.head_lock.lock().await;
            loop {
                let now = self.now();
                let pause = key.remaining_pause(now);
                let wait =
                    if pause.is_zero() { queue.limiter.locked().try_acquire(now).err() } else { Some(pause) };
                let waited = now.saturating_since(started);
                match wait {
                    None => return Ok(waited),
                    Some(wait) if waited.saturating_add(wait) > max_wait => {
                        return Err(rate_limited_error(name, wait, max_wait));
                    }
                    Some(wait) => tokio::time::sleep(wait).await,
                }
            }
        };
        // A pause can block the head of the queue, so the wait for the lock needs a timeout too.
        let timed_out = |_| Err(rate_limited_error(name, key.remaining_pause(self.now()), max_wait));
        tokio::time::timeout(max_wait.saturating_add(Duration::from_millis(1)), admission)
            .await
            .unwrap_or_else(timed_out)
    }

    /// Records the status that the server returned for a request with the key `name`.
    pub(super) fn record_response(&self, name: &str, status: StatusCode, retry_after: Option<Duration>) {
        let is_throttled = status == StatusCode::TOO_MANY_REQUESTS
            || status == StatusCode::SERVICE_UNAVAILABLE && retry_after.is_some();
        let key = self.key(name);
        let mut state = key.0.locked();
        if !is_throttled {
            state.rejections = 0;
            return;
        }
        state.rejections = state.rejections.saturating_add(1);
        let pause = retry_after.unwrap_or_else(|| default_pause(state.rejections)).min(MAX_PAUSE);
        state.paused_until = state.paused_until.max(self.now().after(pause));
        tracing::debug!(
            target: "kailash_nodes::http::rate::limits",
            key = name,
            ?pause,
            "server is throttling requests"
        );
    }
}

/// Returns the pause after `rejections` consecutive throttling responses without a retry time.
fn default_pause(rejections: u32) -> Duration {
    let policy = RetryPolicy {
        max_attempts: u32::MAX,
        delay_ms: 1000,
        max_delay_ms: 60_000,
        jitter: Jitter::None,
        ..RetryPolicy::default()
    };
    let error = Error::new(ErrorKind::Limit, RATE_LIMITED, "too many requests");
    policy.next_delay(rejections.max(1), &error, 0.0).unwrap_or_default()
}

impl KeyEntry {
    fn queue(&self, limit: RateLimit) -> Arc<LimiterQueue> {
        let new = || LimiterQueue {
            limiter: Mutex::new(RateLimiter::new(limit)),
            waiting: AtomicUsize::new(0),
            head_lock: tokio::sync::Mutex::default(),
        };
        Arc::clone(self.0.locked().queues.entry(limit).or_insert_with(|| Arc::new(new())))
    }

    /// Returns the remaining time for which all requests are paused.
    fn remaining_pause(&self, now: Monotonic) -> Duration {
        self.0.locked().paused_until.saturating_since(now)
    }

    fn is_idle(&self, now: Monotonic) -> bool {
        let state = self.0.locked();
        state.paused_until <= now && state.queues.values().all(|queue| queue.limiter.locked().is_idle(now))
    }
}

/// Counts a request as queued until it is dropped.
struct QueueGuard<'l>(&'l AtomicUsize);

impl Drop for QueueGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

fn rate_limited_error(name: &str, wait: Duration, max_wait: Duration) -> Error {
    let message = format!("the rate limit requires a wait of {wait:.1?}, longer than {max_wait:.1?}");
    Error::new(ErrorKind::Limit, RATE_LIMITED, message)
        .with_retry(Retry::After(wait))
        .with_hint("raise `max_wait_s`, or `max_requests` if the server allows it")
        .at(name)
}

/// The rate limit that the requests of one node must pass.
#[derive(Clone, Debug)]
pub(in crate::http) struct RateLimitGate {
    pub(super) limits: RateLimits,
    pub(super) limit: RateLimit,
    /// The key under which requests are counted. Defaults to the origin of the URL.
    pub(super) key: Option<Text>,
    pub(super) max_wait: Duration,
}

impl RateLimitGate {
    fn key(&self, url: &Url) -> Text {
        self.key.clone().unwrap_or_else(|| url.origin().ascii_serialization().as_str().into())
    }

    /// Waits until a request to `url` is admitted. Returns the time waited.
    pub(in crate::http) async fn acquire(&self, url: &Url) -> Result<Duration> {
        self.limits.acquire(&self.key(url), self.limit, self.max_wait).await
    }

    /// Records the status and the retry delay that the server at `url` returned.
    pub(in crate::http) fn record_response(
        &self,
        url: &Url,
        status: StatusCode,
        retry_after: Option<Duration>,
    ) {
        self.limits.record_response(&self.key(url), status, retry_after);
    }
}
