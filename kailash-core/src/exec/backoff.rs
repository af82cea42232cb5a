//! The retry policy that all components share: attempts, backoff and jitter.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Error, ErrorKind, Result, Retry};

/// How the delay grows between attempts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Backoff {
    /// The delay stays constant.
    Fixed,
    /// The delay doubles after each attempt.
    #[default]
    Exponential,
}

/// How much of a delay is randomized, so that many clients do not retry at once (M. Brooker, "Exponential Backoff and
/// Jitter", AWS Architecture Blog, 2015).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Jitter {
    /// No randomization.
    None,
    /// A random delay between half and the full delay.
    #[default]
    Equal,
    /// A random delay between zero and the full delay.
    Full,
}

/// When and how often to retry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RetryPolicy {
    /// Maximum number of attempts, including the first.
    pub max_attempts: u32,
    /// Delay before the second attempt, in milliseconds.
    pub delay_ms: u64,
    /// Maximum delay, in milliseconds.
    pub max_delay_ms: u64,
    /// How the delay grows between attempts.
    pub backoff: Backoff,
    /// How much of a delay is randomized.
    pub jitter: Jitter,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            max_attempts: 3,
            delay_ms: 100,
            max_delay_ms: 30_000,
            backoff: Backoff::default(),
            jitter: Jitter::default(),
        }
    }
}

impl RetryPolicy {
    /// Validates the policy.
    ///
    /// # Errors
    /// Kind `Invalid` if `max_attempts` is 0 or greater than 1,000.
    pub fn validate(&self) -> Result<()> {
        if (1..=1000).contains(&self.max_attempts) {
            return Ok(());
        }
        let message = format!("max_attempts is {}, must be 1 to 1000", self.max_attempts);
        Err(Error::invalid("retry.max_attempts", message))
    }

    /// Returns the delay before the next attempt, after `attempt` (starting at 1) failed with `error`. `random` is
    /// uniform in [0, 1).
    ///
    /// `None` means no retry. That includes errors that request a longer delay than the policy allows.
    #[must_use]
    pub fn next_delay(&self, attempt: u32, error: &Error, random: f64) -> Option<Duration> {
        if attempt >= self.max_attempts || error.kind() == ErrorKind::Cancelled {
            return None;
        }
        let requested = match error.retry() {
            Retry::Never => return None,
            Retry::Now => Duration::ZERO,
            Retry::After(wait) if wait > Duration::from_millis(self.max_delay_ms) => return None,
            Retry::After(wait) => wait,
        };
        let doublings = match self.backoff {
            Backoff::Fixed => 0,
            Backoff::Exponential => attempt - 1,
        };
        let delay = RetryDelays::from_millis(self.delay_ms, self.max_delay_ms).doubled(doublings);
        let factor = match self.jitter {
            Jitter::None => 1.0,
            Jitter::Equal => 0.5 + random / 2.0,
            Jitter::Full => random,
        };
        Some(delay.mul_f64(factor).max(requested))
    }
}

/// Returns the `random` of [`RetryPolicy::next_delay`] for `seed`, which names a client and its attempt. A replay thus
/// computes the same delay.
#[doc(hidden)]
#[must_use]
pub fn jitter_of(seed: impl Hash) -> f64 {
    let mut hasher = DefaultHasher::new();
    seed.hash(&mut hasher);
    #[expect(clippy::cast_precision_loss, reason = "53 bits fit a double exactly")]
    let fraction = (hasher.finish() >> 11) as f64 / (1_u64 << 53) as f64;
    fraction
}

/// The endless sequence of doubling delays behind a [`RetryPolicy`], for a loop that decides itself when to give up.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct RetryDelays {
    next: Duration,
    max: Duration,
}

impl RetryDelays {
    /// Returns the delays that start at `first` and grow to `max`.
    #[must_use]
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { next: first, max }
    }

    /// Like [`Self::new`], in milliseconds.
    #[must_use]
    pub const fn from_millis(first: u64, max: u64) -> Self {
        Self::new(Duration::from_millis(first), Duration::from_millis(max))
    }

    /// Returns the next delay, and advances the sequence.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.doubled(0);
        self.next = self.doubled(1);
        delay
    }

    /// Returns the delay that lies `times` steps ahead.
    #[must_use]
    pub fn doubled(&self, times: u32) -> Duration {
        self.next.saturating_mul(2_u32.saturating_pow(times)).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn failure() -> Error {
        Error::node("test", "failed")
    }

    #[test]
    fn delay_doubles_up_to_the_maximum() {
        let policy =
            RetryPolicy { max_attempts: 10, max_delay_ms: 500, jitter: Jitter::None, ..Default::default() };
        let delays: Vec<_> = (1..=4).filter_map(|n| policy.next_delay(n, &failure(), 0.0)).collect();
        assert_eq!(delays, [100, 200, 400, 500].map(Duration::from_millis));
    }

    #[test]
    fn sequence_stays_at_its_maximum() {
        let mut delays = RetryDelays::from_millis(20, 50);
        assert_eq!(delays.doubled(u32::MAX), Duration::from_millis(50));
        assert_eq!([(); 4].map(|()| delays.next_delay().as_millis()), [20, 40, 50, 50]);
    }

    #[test]
    fn permanent_error_and_last_attempt_are_not_retried() {
        let policy = RetryPolicy::default();
        assert_eq!(policy.next_delay(1, &Error::invalid("x", "wrong"), 0.5), None);
        assert_eq!(policy.next_delay(3, &failure(), 0.5), None);
    }

    proptest! {
        #[test]
        fn delay_is_between_requested_and_maximum(
            attempt in 1_u32..100,
            random in 0.0..1.0_f64,
            requested in 0_u64..60_000,
        ) {
            let policy = RetryPolicy { max_attempts: 1000, ..Default::default() };
            let requested = Duration::from_millis(requested);
            let max_delay = Duration::from_millis(policy.max_delay_ms);
            match policy.next_delay(attempt, &failure().with_retry(Retry::After(requested)), random) {
                Some(wait) => prop_assert!((requested..=max_delay).contains(&wait)),
                None => prop_assert!(requested > max_delay),
            }
        }
    }
}
