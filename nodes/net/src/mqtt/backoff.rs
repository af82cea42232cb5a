//! Decides how long a client waits before it connects again.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use kailash_core::{Error, exec::RetryPolicy};

/// A connection that is lost sooner than this counts as a failed attempt.
pub(super) const MIN_STABLE_UPTIME: Duration = Duration::from_secs(5);

/// The growing delays between the attempts of one client.
#[derive(Default)]
pub(super) struct Backoff {
    /// Consecutive attempts without a stable connection.
    pub(super) attempts: u32,
}

impl Backoff {
    /// Counts an attempt that has ended with `error`, after `uptime` if it had connected. Returns the delay before the next
    /// one, or `None` if the error is permanent.
    pub(super) fn next_delay(
        &mut self,
        error: &Error,
        uptime: Option<Duration>,
        client_id: &str,
    ) -> Option<Duration> {
        if uptime.is_some_and(|uptime| uptime >= MIN_STABLE_UPTIME) {
            self.attempts = 0;
        }
        self.attempts = (self.attempts + 1).min(999);

        let policy =
            RetryPolicy { max_attempts: 1000, delay_ms: 100, max_delay_ms: 5000, ..RetryPolicy::default() };
        policy.next_delay(self.attempts, error, self.jitter(client_id))
    }

    /// Returns a number from 0 to 1 that differs for each client and attempt.
    fn jitter(&self, client_id: &str) -> f64 {
        let mut hasher = DefaultHasher::new();
        (client_id, self.attempts).hash(&mut hasher);
        f64::from(u32::try_from(hasher.finish() >> 32).unwrap_or(0)) / (f64::from(u32::MAX) + 1.0)
    }
}
