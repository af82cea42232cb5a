//! Decides when a subscriber waits before it reads again, so that messages arrive in batches.
//!
//! A wakeup and a batch handoff cost several times as much as one message. Messages that arrive one by one at a high
//! rate would each pay that cost.

use std::time::{Duration, Instant};

/// The number of messages that a wait must collect to pay off.
const MIN_BATCH: u32 = 2;
/// The minimum number of messages from which the rate is estimated.
const MIN_SAMPLE: u32 = 4;

/// Estimates the message rate to decide whether reads should wait.
pub(super) struct LingerPolicy {
    since: Instant,
    messages: u32,
}

impl LingerPolicy {
    pub(super) fn new(now: Instant) -> Self {
        Self { since: now, messages: 0 }
    }

    /// Counts the `messages` of one read, and returns whether to wait `linger_ms` before the next.
    pub(super) fn after_read(&mut self, messages: u32, linger_ms: u8, now: Instant) -> bool {
        self.messages += messages;
        if self.messages < MIN_SAMPLE {
            return false;
        }
        let max_gap = Duration::from_millis(linger_ms.into()) / MIN_BATCH;
        let is_dense = now.duration_since(self.since) < max_gap * self.messages;
        *self = Self::new(now);
        is_dense
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_high_rate_is_batched() {
        let mut now = Instant::now();
        let mut linger = LingerPolicy::new(now);
        let mut read = |messages, after_us| {
            now += Duration::from_micros(after_us);
            linger.after_read(messages, 1, now)
        };
        assert!((0..100).all(|_| !read(1, 1000)), "1,000 a second");
        assert_eq!([(); 4].map(|()| read(1, 100)), [false, false, false, true]);
        assert!(read(20, 2000), "the rate holds while it waits");
        assert!(!read(20, 1_000_000), "a burst after a quiet time");
    }

    #[test]
    fn longer_wait_batches_a_lower_rate() {
        let start = Instant::now();
        let waits =
            |linger_ms| LingerPolicy::new(start).after_read(4, linger_ms, start + Duration::from_millis(4));
        assert_eq!([0, 1, 10].map(waits), [false, false, true]);
    }
}
