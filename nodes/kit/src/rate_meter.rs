//! Measures the arrival rate of items.

use std::time::Duration;

/// The time without a frame after which a picture says that its stream is silent.
pub const SILENT_AFTER: Duration = Duration::from_millis(800);

/// The length of the window in seconds, including the current second.
const WINDOW_SECONDS: usize = 5;

/// Counts arrivals in buckets of one second.
#[derive(Default)]
pub struct RateMeter {
    /// The time of the first arrival. Until a whole window has passed, the rate is that since then.
    first_at: Option<Duration>,
    /// The current second, counted from an arbitrary start.
    second: u64,
    /// The arrivals in the current second and the preceding ones, newest first.
    counts: [u64; WINDOW_SECONDS],
}

impl RateMeter {
    /// Records `count` arrivals at `now`, the time since the start.
    pub fn record(&mut self, now: Duration, count: u64) {
        self.first_at.get_or_insert(now);
        let expired = self.expired_buckets(now);
        self.counts.rotate_right(expired);
        self.counts[..expired].fill(0);
        self.counts[0] += count;
        self.second = now.as_secs();
    }

    /// Returns the arrivals per second at `now`.
    #[must_use]
    pub fn per_second(&self, now: Duration) -> f64 {
        let total: u64 = self.counts[..WINDOW_SECONDS - self.expired_buckets(now)].iter().sum();
        let fraction = f64::from(now.subsec_millis()) / 1000.0;
        let since_first = now.saturating_sub(self.first_at.unwrap_or_default()).as_secs_f64();
        total as f64 / since_first.clamp(1.0, WINDOW_SECONDS as f64 - 1.0 + fraction)
    }

    /// Returns the number of buckets that have expired at `now`.
    fn expired_buckets(&self, now: Duration) -> usize {
        let elapsed = now.as_secs().saturating_sub(self.second);
        usize::try_from(elapsed).map_or(WINDOW_SECONDS, |elapsed| elapsed.min(WINDOW_SECONDS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_matches_a_steady_stream_and_decays_when_it_stops() {
        let mut meter = RateMeter::default();
        for tick in 0..200 {
            meter.record(Duration::from_millis(tick * 50), 1);
        }
        let rates = [10_000, 12_000, 13_999, 15_000].map(|at| meter.per_second(Duration::from_millis(at)));
        assert!((rates[0] - 20.0).abs() < 0.1, "{rates:?}");
        assert!(rates[0] > rates[1] && rates[1] > rates[2], "{rates:?}");
        assert!(rates[3].abs() < f64::EPSILON, "{rates:?}");
    }

    #[test]
    fn rate_is_right_a_second_after_the_first_arrival() {
        let mut meter = RateMeter::default();
        for tick in 0..15 {
            meter.record(Duration::from_millis(60_000 + tick * 100), 3);
        }
        assert!((meter.per_second(Duration::from_millis(61_500)) - 30.0).abs() < 0.1);
    }
}
