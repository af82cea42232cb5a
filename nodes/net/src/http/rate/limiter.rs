//! The rate limiting algorithms, as a state machine over monotonic time.
//!
//! ```text
//! token bucket     one timestamp: when the bucket is full again. A request advances it by one interval, and is admitted
//!                  while it is at most (burst - 1) intervals ahead (the virtual scheduling form of the generic cell
//!                  rate algorithm, ITU-T I.371)
//! sliding window   the timestamps of the last `max_requests` requests; the oldest must be at least one window old
//! ```

use std::{collections::VecDeque, time::Duration};

use kailash_core::exec::Monotonic;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The rate limiting algorithm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Strategy {
    /// Allows `max_requests` per window on average, in bursts of up to `burst_limit`. A single window can contain the
    /// sum of both.
    #[default]
    TokenBucket,
    /// Never allows more than `max_requests` in any period of one window.
    SlidingWindow,
}

/// The parameters of a rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct RateLimit {
    pub(super) strategy: Strategy,
    /// At least 1.
    pub(super) max_requests: u32,
    pub(super) window: Duration,
    /// At least 1. Applies only to a token bucket.
    pub(super) burst: u32,
}

impl RateLimit {
    /// Returns the time that a token bucket needs to gain one token, rounded up.
    fn interval(&self) -> Duration {
        let nanos = self.window.as_nanos().div_ceil(u128::from(self.max_requests.max(1)));
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    /// Returns how far ahead of schedule a token bucket admits requests.
    fn tolerance(&self) -> Duration {
        self.interval().saturating_mul(self.burst.saturating_sub(1))
    }
}

/// Tracks the recent requests under one rate limit.
#[derive(Debug)]
pub(super) struct RateLimiter {
    limit: RateLimit,
    state: LimiterState,
}

#[derive(Debug)]
enum LimiterState {
    /// When the bucket is full again.
    Bucket(Monotonic),
    /// The times of the last requests, oldest first.
    Window(VecDeque<Monotonic>),
}

impl RateLimiter {
    /// Creates a limiter with no recorded requests.
    pub(super) fn new(limit: RateLimit) -> Self {
        let state = match limit.strategy {
            Strategy::TokenBucket => LimiterState::Bucket(Monotonic::default()),
            Strategy::SlidingWindow => LimiterState::Window(VecDeque::new()),
        };
        Self { limit, state }
    }

    /// Admits a request at `now`, or returns how long it must wait.
    pub(super) fn try_acquire(&mut self, now: Monotonic) -> Result<(), Duration> {
        let wait = self.wait_time(now, 0);
        if !wait.is_zero() {
            return Err(wait);
        }
        match &mut self.state {
            LimiterState::Bucket(full_at) => *full_at = (*full_at).max(now).after(self.limit.interval()),
            LimiterState::Window(sent) => {
                if sent.len() >= self.limit.max_requests as usize {
                    sent.pop_front();
                }
                sent.push_back(now);
            }
        }
        Ok(())
    }

    /// Returns how long a request at `now` must wait if `ahead` requests are queued before it.
    pub(super) fn wait_time(&self, now: Monotonic, ahead: usize) -> Duration {
        match &self.state {
            LimiterState::Bucket(full_at) => {
                let ahead = u32::try_from(ahead).unwrap_or(u32::MAX);
                let early = (*full_at).max(now).saturating_since(now);
                let early = early.saturating_add(self.limit.interval().saturating_mul(ahead));
                early.saturating_sub(self.limit.tolerance())
            }
            LimiterState::Window(sent) => {
                // Each request is admitted no earlier than one window after the request `max_requests` positions before
                // it.
                let max_requests = self.limit.max_requests as usize;
                let window = self.limit.window;
                let mut index = sent.len() + ahead;
                let mut windows = 0_u32;
                while index >= sent.len() && index >= max_requests {
                    index -= max_requests;
                    windows = windows.saturating_add(1);
                }
                match (sent.get(index), windows.checked_sub(1)) {
                    (Some(earlier), Some(further)) => earlier
                        .after(window)
                        .saturating_since(now)
                        .saturating_add(window.saturating_mul(further)),
                    _ => window.saturating_mul(windows),
                }
            }
        }
    }

    /// Returns whether the limiter behaves like a new one.
    pub(super) fn is_idle(&self, now: Monotonic) -> bool {
        match &self.state {
            LimiterState::Bucket(full_at) => *full_at <= now,
            LimiterState::Window(sent) => {
                sent.back().is_none_or(|last| now.saturating_since(*last) >= self.limit.window)
            }
        }
    }
}
