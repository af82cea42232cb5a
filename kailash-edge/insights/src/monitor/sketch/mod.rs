//! A quantile sketch with bounded memory and 1 % relative error.
//!
//! This is DDSketch (Masson, Rim and Lee, VLDB 2019): values are counted in bins whose limits grow by a constant factor.
//! Sketches merge without loss.

mod bins;

use bins::LogBins;

use super::varint;

/// Maximum error of a quantile, relative to the value at its rank.
pub const RELATIVE_ERROR: f64 = 0.01;

const GROWTH: f64 = (1.0 + RELATIVE_ERROR) / (1.0 - RELATIVE_ERROR);

/// Counts values and estimates their quantiles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sketch {
    positive: LogBins,
    negative: LogBins,
    zeros: u64,
}

impl Sketch {
    /// Adds `value`. Ignores non-finite values, and counts magnitudes below 1e-307 as 0.
    pub fn add(&mut self, value: f64) {
        if !value.is_finite() {
            return;
        }
        if value.abs() < 1e-307 {
            self.zeros = self.zeros.saturating_add(1);
            return;
        }
        let bin = (value.abs().ln() / GROWTH.ln()).ceil() as i32;
        if value > 0.0 { self.positive.add(bin, 1) } else { self.negative.add(bin, 1) }
    }

    /// Adds all values of `other`.
    pub fn merge(&mut self, other: &Self) {
        self.positive.merge(&other.positive);
        self.negative.merge(&other.negative);
        self.zeros = self.zeros.saturating_add(other.zeros);
    }

    /// Returns the number of values.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.positive.total().saturating_add(self.negative.total()).saturating_add(self.zeros)
    }

    /// Estimates the `quantile`, from 0 to 1; `None` if the sketch is empty.
    ///
    /// The result is within [`RELATIVE_ERROR`]. If the values span more than 17 orders of magnitude, the smallest are
    /// overestimated.
    #[must_use]
    pub fn quantile(&self, quantile: f64) -> Option<f64> {
        let last = self.count().checked_sub(1)?;
        let rank = (quantile.clamp(0.0, 1.0) * last as f64).floor() as u64;
        let size = |bin| (2.0 * GROWTH.powi(bin) / (GROWTH + 1.0)).min(f64::MAX);
        let negative = self.negative.iter().rev().map(|(bin, count)| (-size(bin), count));
        let positive = self.positive.iter().map(|(bin, count)| (size(bin), count));
        let mut seen = 0_u64;
        let mut values = negative.chain([(0.0, self.zeros)]).chain(positive);
        values.find_map(|(value, count)| {
            seen = seen.saturating_add(count);
            (seen > rank).then_some(value)
        })
    }

    /// Encodes the sketch in a few bytes per non-empty bin.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        varint::put(&mut out, self.zeros);
        self.positive.write(&mut out);
        self.negative.write(&mut out);
        out
    }

    /// Decodes the output of [`Sketch::to_bytes`]; `None` for invalid bytes.
    #[must_use]
    pub fn from_bytes(mut bytes: &[u8]) -> Option<Self> {
        let zeros = varint::read(&mut bytes)?;
        let positive = LogBins::read(&mut bytes)?;
        let negative = LogBins::read(&mut bytes)?;
        bytes.is_empty().then_some(Self { positive, negative, zeros })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sketch_of(values: &[f64]) -> Sketch {
        let mut sketch = Sketch::default();
        values.iter().for_each(|value| sketch.add(*value));
        sketch
    }

    proptest! {
        #[test]
        fn every_quantile_is_within_the_stated_error(
            mut values in prop::collection::vec(prop_oneof![-1e3_f64..1e6, 1e-6_f64..1.0, Just(0.0)], 1..200),
            quantile in 0.0_f64..=1.0,
        ) {
            let estimate = sketch_of(&values).quantile(quantile).unwrap();
            values.sort_by(f64::total_cmp);
            let exact = values[(quantile * (values.len() - 1) as f64).floor() as usize];
            prop_assert!((estimate - exact).abs() <= exact.abs() * (RELATIVE_ERROR + 1e-9), "{estimate} for {exact}");
        }

        #[test]
        fn merged_sketches_are_the_sketch_of_all(
            one in prop::collection::vec(-1e9_f64..1e9, 0..50), other in prop::collection::vec(-1e9_f64..1e9, 0..50),
        ) {
            let mut merged = sketch_of(&one);
            merged.merge(&sketch_of(&other));
            let whole = sketch_of(&[one, other].concat());
            prop_assert_eq!(merged.to_bytes(), whole.to_bytes());
            prop_assert_eq!(Sketch::from_bytes(&whole.to_bytes()).unwrap().to_bytes(), whole.to_bytes());
        }

        #[test]
        fn arbitrary_bytes_decode_without_panic(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            if let Some(sketch) = Sketch::from_bytes(&bytes) {
                prop_assert_eq!(sketch.quantile(0.5).is_some(), sketch.count() > 0);
            }
        }
    }

    #[test]
    fn sketch_ignores_non_finite_values_and_counts_extremes() {
        let sketch = sketch_of(&[f64::NAN, f64::INFINITY, 1e300, f64::MAX, f64::MIN_POSITIVE, -1e300]);
        assert_eq!(sketch.count(), 4);
        assert!(sketch.quantile(1.0).unwrap().is_finite());
        assert_eq!(Sketch::default().quantile(0.5), None);
    }
}
