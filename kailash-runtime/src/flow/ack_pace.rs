//! How long a source may keep its broker waiting for acknowledgements, in a flow with a sync interval.
//!
//! A broker sends only a few messages that are not acknowledged, and discards the oldest of those that queue up behind them.
//! With a fixed interval, a busy source would thus lose messages.

use std::time::Duration;

/// The number of messages that one sync should acknowledge. Mosquitto sends 20 to a client that names no limit.
const TARGET_MESSAGES: u32 = 16;

/// The interval grows by doubling, which would take long from a much shorter one.
const MIN_INTERVAL: Duration = Duration::from_micros(100);

pub(super) struct AckPace {
    sync_interval: Duration,
    interval: Duration,
    /// The number of items that the source had emitted at its last flush.
    emitted: Option<u64>,
}

impl AckPace {
    pub(super) fn new(sync_interval: Duration) -> Self {
        Self { sync_interval, interval: sync_interval, emitted: None }
    }

    /// Returns how long after the last commit the next one may come, for a source that has `emitted` this many items.
    pub(super) fn next_interval(&mut self, emitted: u64) -> Duration {
        let messages = emitted - self.emitted.replace(emitted).unwrap_or(emitted);
        let messages = u32::try_from(messages).unwrap_or(u32::MAX).max(TARGET_MESSAGES / 2);
        self.interval =
            (self.interval * TARGET_MESSAGES / messages).max(MIN_INTERVAL).min(self.sync_interval);
        self.interval
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the interval after some rounds, with a broker that has `rate` messages a second and sends 20 at most.
    fn settle(pace: &mut AckPace, emitted: &mut u64, rate: u128) -> Duration {
        for _ in 0..50 {
            *emitted += u64::try_from(pace.interval.as_micros() * rate / 1_000_000).unwrap().min(20);
            pace.next_interval(*emitted);
        }
        pace.interval
    }

    #[test]
    fn interval_shrinks_only_while_the_broker_has_more_than_it_sends() {
        let mut pace = AckPace::new(Duration::from_secs(1));
        let mut emitted = 0;

        assert_eq!(settle(&mut pace, &mut emitted, 10), Duration::from_secs(1));
        assert_eq!(settle(&mut pace, &mut emitted, 1000).as_millis(), 16);
        assert_eq!(settle(&mut pace, &mut emitted, 10), Duration::from_secs(1));
    }

    #[test]
    fn flow_without_an_interval_never_waits() {
        assert_eq!(AckPace::new(Duration::ZERO).next_interval(1), Duration::ZERO);
    }
}
