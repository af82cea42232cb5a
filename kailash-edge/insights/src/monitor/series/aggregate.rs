//! Summary statistics of the samples in a time span. A single sample is an aggregate with count 1.

use serde::{Deserialize, Serialize};

/// Summary statistics of a time span, which merge without loss.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Aggregate {
    /// Timestamp of a single sample, or the start of the span, in microseconds since the epoch.
    pub at: i64,
    /// Number of samples; at least 1.
    pub count: u64,
    /// The lowest value.
    pub min: f64,
    /// The highest value.
    pub max: f64,
    /// The sum of all values, clamped to the finite range.
    pub sum: f64,
    /// The value with the latest timestamp.
    pub last: f64,
    /// The sum of squared deviations from the mean.
    pub squares: f64,
}

impl Aggregate {
    /// Creates the aggregate of one sample.
    #[must_use]
    pub fn sample(at: i64, value: f64) -> Self {
        Self { at, count: 1, min: value, max: value, sum: value, last: value, squares: 0.0 }
    }

    /// Checks that finite values could have produced this aggregate. The other methods may fail on an invalid one.
    pub(super) fn is_valid(&self) -> bool {
        let values = [self.min, self.max, self.sum, self.last, self.squares];
        self.count > 0
            && values.into_iter().all(f64::is_finite)
            && (self.min..=self.max).contains(&self.last)
            && self.squares >= 0.0
    }

    /// Returns the mean of the values.
    #[must_use]
    pub fn mean(&self) -> f64 {
        // Rounding in the sum can push the mean out of the range.
        (self.sum / self.count as f64).clamp(self.min, self.max)
    }

    /// Returns the sample standard deviation (divisor count - 1); 0 for one value.
    #[must_use]
    pub fn deviation(&self) -> f64 {
        (self.squares / self.count.saturating_sub(1).max(1) as f64).sqrt()
    }

    /// Merges `later`, whose samples follow those of `self`. The start time does not change.
    ///
    /// The squared deviations are merged as in Chan, Golub and LeVeque (1979).
    pub fn merge(&mut self, later: &Self) {
        let ours = self.count as f64;
        let theirs = later.count as f64;
        let delta = later.mean() - self.mean();
        let between = delta * delta * (ours * theirs / (ours + theirs));
        self.squares = finite(self.squares + later.squares + between);
        self.sum = finite(self.sum + later.sum);
        self.count = self.count.saturating_add(later.count);
        self.min = self.min.min(later.min);
        self.max = self.max.max(later.max);
        self.last = later.last;
    }
}

/// Clamps `value` to the finite range.
fn finite(value: f64) -> f64 {
    value.clamp(f64::MIN, f64::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn all(values: &[f64]) -> Aggregate {
        let mut samples = values.iter().map(|value| Aggregate::sample(7, *value));
        let mut all = samples.next().unwrap();
        samples.for_each(|sample| all.merge(&sample));
        all
    }

    proptest! {
        #[test]
        fn merged_parts_equal_the_aggregate_of_all_values(
            values in prop::collection::vec(-1e6_f64..1e6, 2..50), cut in 1_usize..49,
        ) {
            let cut = cut.min(values.len() - 1);
            let mut merged = all(&values[..cut]);
            merged.merge(&all(&values[cut..]));
            let mean = values.iter().sum::<f64>() / values.len() as f64;
            let squares: f64 = values.iter().map(|value| (value - mean).powi(2)).sum();
            let deviation = (squares / (values.len() - 1) as f64).sqrt();
            prop_assert_eq!(merged.count, values.len() as u64);
            prop_assert!((merged.mean() - mean).abs() < 1e-6);
            prop_assert!((merged.deviation() - deviation).abs() < 1e-4);
            prop_assert_eq!(merged.last, *values.last().unwrap());
        }
    }

    #[test]
    fn huge_values_stay_finite() {
        let all = all(&[1e308, 1e308, -1e308, 1e308]);
        assert!(all.sum.is_finite() && all.squares.is_finite() && all.deviation().is_finite());
        assert!((all.min..=all.max).contains(&all.mean()));
    }
}
