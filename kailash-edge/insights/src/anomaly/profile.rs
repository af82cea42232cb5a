//! Daily and weekly profiles: the expected value for each time bucket, as a moving mean.
use serde::{Deserialize, Serialize};

const HOUR: i64 = 3_600_000_000;
/// Number of values after which the mean of a bucket starts to discount older ones.
const MEAN_WINDOW: f32 = 60.0;

/// The expected values over a day or a week.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct SeasonalProfile {
    period: i64,
    /// Number of readings that a bucket needs before its mean is used.
    trusted: f32,
    means: Vec<f32>,
    counts: Vec<f32>,
}

impl SeasonalProfile {
    /// Creates a daily profile with half-hour buckets.
    pub(super) fn daily() -> Self {
        Self { period: 24 * HOUR, trusted: 3.0, means: vec![0.0; 48], counts: vec![0.0; 48] }
    }

    /// Creates a weekly profile with one-hour buckets, usable from the second week.
    pub(super) fn weekly() -> Self {
        Self { period: 7 * 24 * HOUR, trusted: 1.0, means: vec![0.0; 168], counts: vec![0.0; 168] }
    }

    fn bucket(&self, at_micros: i64) -> usize {
        (at_micros.rem_euclid(self.period) / (self.period / self.means.len() as i64)) as usize
    }

    /// Returns the expected value at this time, if its bucket has enough readings.
    pub(super) fn expected(&self, at_micros: i64) -> Option<f64> {
        let bucket = self.bucket(at_micros);
        let count = self.counts.get(bucket)?;
        (*count >= self.trusted).then(|| self.means.get(bucket).copied().map(f64::from))?
    }

    /// Adds a value to the bucket of this time.
    pub(super) fn update(&mut self, at_micros: i64, value: f64) {
        let bucket = self.bucket(at_micros);
        if let (Some(mean), Some(count)) = (self.means.get_mut(bucket), self.counts.get_mut(bucket)) {
            *count = (*count + 1.0).min(MEAN_WINDOW);
            let old = f64::from(*mean);
            *mean = (old + (value - old) / f64::from(*count)) as f32;
        }
    }

    /// Returns the heap usage in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        (self.means.capacity() + self.counts.capacity()) * size_of::<f32>()
    }

    /// Checks that deserialized state is usable.
    pub(super) fn is_valid(&self) -> bool {
        let buckets = self.means.len();
        [(24 * HOUR, 48), (7 * 24 * HOUR, 168)].contains(&(self.period, buckets))
            && self.counts.len() == buckets
            && self.means.iter().chain(&self.counts).all(|value| value.is_finite())
    }
}
