//! Small histograms that replace the published crate `base2histogram` 0.2.3.
//!
//! openraft counts its batch sizes with that crate. Its first histogram allocates 26 MB of permanent tables, more than
//! the rest of a cluster member uses. Kailash never reads these counts: openraft reports them only with its feature
//! `runtime-stats`, which is off. This crate provides the interface that openraft uses, with one bucket per power of
//! two and 520 bytes per histogram. Remove it when the published crate builds its tables lazily.

mod chart;
mod stats;

pub use chart::AsciiChart;
pub use stats::PercentileStats;

use std::marker::PhantomData;

/// A histogram with one bucket per power of two.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    /// Counts by bit length of the value: 0, 1, 2..=3, 4..=7 and so on.
    counts: [u64; 65],
    marker: PhantomData<T>,
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self { counts: [0; 65], marker: PhantomData }
    }
}

impl<T> Histogram<T> {
    /// Creates an empty histogram.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Counts a value.
    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Counts a value `times` times.
    pub fn record_n(&mut self, value: u64, times: u64) {
        let bits = (u64::BITS - value.leading_zeros()) as usize;
        self.counts[bits] += times;
    }

    /// Returns the number of recorded values.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Returns the upper bound of the bucket that contains the quantile `permille` / 1000, or 0 if the histogram is
    /// empty.
    #[must_use]
    pub fn permille(&self, permille: u64) -> u64 {
        let rank = (self.total() * permille).div_ceil(1000).max(1);
        let mut seen = 0;
        let bucket = self.counts.iter().position(|count| {
            seen += count;
            seen >= rank
        });
        bucket.map_or(0, bucket_max)
    }

    /// Returns the sample count and percentiles.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.total(),
            p0_1: self.permille(1),
            p1: self.permille(10),
            p5: self.permille(50),
            p10: self.permille(100),
            p50: self.permille(500),
            p90: self.permille(900),
            p99: self.permille(990),
            p99_9: self.permille(999),
        }
    }
}

/// Returns the largest value of this bit length.
fn bucket_max(bits: usize) -> u64 {
    match bits {
        0 => 0,
        bits => u64::MAX >> (64 - bits),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_counted_by_their_powers_of_two() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!((histogram.total(), histogram.permille(500)), (0, 0));
        for value in [0, 1, 2, 3, 100, u64::MAX] {
            histogram.record(value);
        }
        let stats = histogram.percentile_stats();
        assert_eq!((stats.samples, stats.p0_1, stats.p50, stats.p99_9), (6, 0, 3, u64::MAX));
        assert_eq!(histogram.permille(750), 127);
    }
}
