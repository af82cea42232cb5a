//! Estimates the tail probability of a value, including values above the observed maximum.
//!
//! The method is peaks over threshold (Pickands 1975; for streams: Siffer et al., "Anomaly Detection in Streams with
//! Extreme Value Theory", KDD 2017). The estimator stores the largest values and models their excess over the smallest
//! of them as exponential. It assumes no distribution for ordinary values, so one threshold fits every kind of stream.
use serde::{Deserialize, Serialize};

/// Caps each excess at this multiple of the 90th percentile of the excesses. Otherwise one glitch would make all later
/// values look ordinary.
const GLITCH_FACTOR: f32 = 100.0;
/// Cap on the surprise; larger values add no information.
const MAX_SURPRISE: f64 = 30.0;

/// Models the tail of a stream from its largest values.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct TailEstimator {
    /// In ascending order.
    peaks: Vec<f32>,
    #[serde(rename = "room")]
    capacity: usize,
    seen: u64,
}

impl TailEstimator {
    /// Creates an estimator that stores the `capacity` largest values. It reports no surprise until it is full.
    pub(super) fn new(capacity: usize) -> Self {
        Self { peaks: Vec::with_capacity(capacity), capacity, seen: 0 }
    }

    /// Returns the negative natural logarithm of the probability of a value this large, or 0 for an ordinary value.
    /// Then adds the value.
    pub(super) fn surprise(&mut self, value: f64) -> f64 {
        self.seen = self.seen.saturating_add(1);
        let value = value as f32;
        let index = self.peaks.partition_point(|peak| *peak < value);
        if self.peaks.len() < self.capacity {
            self.peaks.insert(index, value);
            return 0.0;
        }
        if index == 0 {
            return 0.0;
        }
        let surprise = self.estimate_surprise(value);
        // Evict the smallest peak.
        self.peaks.copy_within(1..index, 0);
        if let Some(free) = self.peaks.get_mut(index - 1) {
            *free = value;
        }
        surprise
    }

    fn estimate_surprise(&self, value: f32) -> f64 {
        let floor = self.floor();
        let limit = self.p90_excess().map_or(f32::MAX, |p90_excess| GLITCH_FACTOR * p90_excess);
        let excess =
            self.peaks.iter().map(|peak| (peak - floor).min(limit)).sum::<f32>() / self.capacity as f32;
        // A constant stream has no excess, so any step beyond rounding error is a surprise.
        let excess = excess.max(1e-6 * floor.abs()).max(f32::MIN_POSITIVE);
        let exceeding = (self.seen as f64 / self.capacity as f64).ln();
        (exceeding + f64::from(value - floor) / f64::from(excess)).min(MAX_SURPRISE)
    }

    fn floor(&self) -> f32 {
        self.peaks.first().copied().unwrap_or_default()
    }

    /// Returns the 90th percentile of the excesses over the smallest peak; `None` if the peaks are too few or all
    /// equal.
    fn p90_excess(&self) -> Option<f32> {
        let p90_excess = self.peaks.get(self.capacity * 9 / 10).copied()? - self.floor();
        (p90_excess > 0.0).then_some(p90_excess)
    }

    /// Returns the largest value that is not treated as a glitch, if there is an estimate.
    pub(super) fn max_plausible(&self) -> Option<f64> {
        self.p90_excess().map(|p90_excess| f64::from(self.floor() + GLITCH_FACTOR * p90_excess))
    }

    /// Returns the heap usage in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.peaks.capacity() * size_of::<f32>()
    }

    /// Checks that deserialized state is usable.
    pub(super) fn is_valid(&self, capacity: usize) -> bool {
        self.capacity == capacity
            && self.peaks.len() <= capacity
            && self.seen >= self.peaks.len() as u64
            && self.peaks.iter().all(|peak| peak.is_finite() && *peak >= 0.0)
            && self.peaks.is_sorted()
    }
}

#[cfg(test)]
mod tests {
    use super::TailEstimator;

    #[test]
    fn tail_extrapolates_the_probability_of_unseen_values() {
        let mut tail = TailEstimator::new(128);
        // Shuffled quantiles of an exponential distribution with mean 1: the probability of exceeding x is e^-x.
        for number in 0..10_000_u32 {
            tail.surprise(-((f64::from(number * 7919 % 10_000) + 0.5) / 10_000.0).ln());
        }
        assert_eq!(tail.clone().surprise(3.0), 0.0);
        for value in [6.0, 12.0, 20.0] {
            let surprise = tail.clone().surprise(value);
            assert!((surprise - value).abs() < 0.1 * value, "{value}: {surprise}");
        }
    }
}
