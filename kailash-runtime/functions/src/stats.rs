//! Counts and durations of calls, in constant space.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Each doubling of the duration has `2^PRECISION_BITS` buckets, so a bucket is at most 12.5 % wide.
const PRECISION_BITS: u32 = 3;

/// What is known about a set of calls. A failed call is a call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct CallStats {
    /// The calls that have ended.
    pub calls: u64,
    /// The calls that have failed.
    pub errors: u64,
    /// The calls that began before a call had succeeded or the function was warmed up.
    pub cold_starts: u64,
    /// The total duration of the successful calls.
    pub success_time: Duration,
    /// The total duration of the failed calls.
    pub error_time: Duration,
    /// The successful calls by duration. Failures are left out, because quick ones would hide a slow version.
    buckets: Vec<u64>,
}

impl CallStats {
    /// Counts a call.
    pub fn record(&mut self, duration: Duration, is_success: bool) {
        self.calls += 1;
        if is_success {
            self.success_time = self.success_time.saturating_add(duration);
            let index = bucket_of(u32::try_from(duration.as_micros()).unwrap_or(u32::MAX));
            if self.buckets.len() <= index {
                self.buckets.resize(index + 1, 0);
            }
            self.buckets[index] += 1;
        } else {
            self.errors += 1;
            self.error_time = self.error_time.saturating_add(duration);
        }
    }

    /// Adds the calls of `other`.
    pub fn merge(&mut self, other: &Self) {
        self.calls += other.calls;
        self.errors += other.errors;
        self.cold_starts += other.cold_starts;
        self.success_time = self.success_time.saturating_add(other.success_time);
        self.error_time = self.error_time.saturating_add(other.error_time);
        self.buckets.resize(self.buckets.len().max(other.buckets.len()), 0);
        self.buckets.iter_mut().zip(&other.buckets).for_each(|(own, other)| *own += other);
    }

    /// Returns the number of successful calls.
    #[must_use]
    pub fn successes(&self) -> u64 {
        self.calls.saturating_sub(self.errors)
    }

    /// Returns the share of successful calls in percent, which is 100 without calls.
    #[must_use]
    pub fn success_rate(&self) -> f64 {
        if self.calls == 0 { 100.0 } else { 100.0 * self.successes() as f64 / self.calls as f64 }
    }

    /// Returns the mean duration of the successful calls in milliseconds, or 0.
    #[must_use]
    pub fn avg_latency_ms(&self) -> f64 {
        mean_ms(self.success_time, self.successes())
    }

    /// Returns the mean duration of all calls in milliseconds, or 0.
    #[must_use]
    pub fn avg_duration_ms(&self) -> f64 {
        mean_ms(self.success_time.saturating_add(self.error_time), self.calls)
    }

    /// Returns the duration that the share `quantile` of the successful calls did not exceed, rounded up to a bucket.
    #[must_use]
    pub fn quantile(&self, quantile: f64) -> Option<Duration> {
        let rank = (quantile.clamp(0.0, 1.0) * self.successes() as f64).ceil().max(1.0) as u64;
        let mut seen = 0;
        self.buckets().find_map(|(bound, count)| {
            seen += count;
            (seen >= rank).then_some(bound)
        })
    }

    /// Returns the exclusive upper bound and the number of successful calls of each bucket, shortest first.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> + '_ {
        let counts = self.buckets.iter().take(bucket_of(u32::MAX) + 1).enumerate();
        counts.map(|(index, count)| (Duration::from_micros(lower_bound(index + 1)), *count))
    }
}

fn mean_ms(total: Duration, count: u64) -> f64 {
    if count == 0 { 0.0 } else { total.as_secs_f64() * 1000.0 / count as f64 }
}

/// Returns the index of a duration's bucket: its exponent, followed by its leading bits.
fn bucket_of(micros: u32) -> usize {
    let shift = (micros | 1).ilog2().saturating_sub(PRECISION_BITS);
    ((shift << PRECISION_BITS) + (micros >> shift)) as usize
}

fn lower_bound(index: usize) -> u64 {
    let shift = (index >> PRECISION_BITS).saturating_sub(1);
    ((index - (shift << PRECISION_BITS)) as u64) << shift
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn bucket_contains_its_duration(bits: u32, shift in 0..32_u32) {
            let micros = u64::from(bits >> shift);
            let index = bucket_of(bits >> shift);
            prop_assert!((lower_bound(index)..lower_bound(index + 1)).contains(&micros));
            prop_assert!(lower_bound(index + 1) <= micros + micros / 8 + 1);
        }

        #[test]
        fn merged_stats_equal_stats_of_all_calls(calls: Vec<(u32, bool, bool)>) {
            let mut all = CallStats::default();
            let mut halves = [CallStats::default(), CallStats::default()];
            for (micros, is_success, half) in calls {
                all.record(Duration::from_micros(micros.into()), is_success);
                halves[usize::from(half)].record(Duration::from_micros(micros.into()), is_success);
            }
            let [mut merged, other] = halves;
            merged.merge(&other);
            prop_assert_eq!(merged, all);
        }
    }

    #[test]
    fn quantile_ignores_failures() {
        let mut stats = CallStats::default();
        stats.record(Duration::ZERO, false);
        assert_eq!(stats.quantile(0.95), None);
        (1..=100).for_each(|millis| stats.record(Duration::from_millis(millis), true));
        assert!((95..=107).contains(&stats.quantile(0.95).unwrap().as_millis()));
    }
}
