//! The hazard model: a logistic model of the probability that a key returns in each bin, given no earlier return.
//!
//! This is discrete-time survival analysis (D. R. Cox, 1972). Each bin that an idle time reaches is one trial, and the
//! model combines several estimates of its probability.

use serde::{Deserialize, Serialize};

use super::bins::{self, BIN_COUNT, BLOCK};
use super::evidence::{KEY_FEATURES, ReturnEvidence, SIGNALS};
use super::learner::WeightVector;
use super::math::{ln, log_odds, sigmoid};
use super::pool::{IdleTimePool, LEVELS};

/// The number of features of a trial: the signals, three bin features, the key features and the time scale
/// interactions.
pub(super) const FEATURE_COUNT: usize = SIGNALS + 3 + KEY_FEATURES + TIME_SCALES;
/// The number of time scales of a key, which are its last key features. Each changes the slope of the hazard over the
/// idle time.
const TIME_SCALES: usize = 2;

/// The features of one bin.
pub(super) type FeatureVector = [f32; FEATURE_COUNT];

/// The weights of the features.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct ModelWeights {
    pub(super) intercept: f32,
    pub(super) features: FeatureVector,
}

impl ModelWeights {
    /// The weights before any training: only the match signal counts.
    #[cfg(any(test, feature = "learn-prior"))]
    pub(super) const UNTRAINED: Self = {
        let mut features = [0.0; FEATURE_COUNT];
        features[0] = 1.0;
        Self { intercept: 0.0, features }
    };

    /// Creates weights from a vector with the features in order and the intercept last.
    pub(super) fn from_vector(vector: &WeightVector) -> Self {
        Self { intercept: vector[FEATURE_COUNT], features: std::array::from_fn(|index| vector[index]) }
    }

    /// Returns a vector with the features in order and the intercept last.
    pub(super) fn to_vector(self) -> WeightVector {
        std::array::from_fn(|index| *self.features.get(index).unwrap_or(&self.intercept))
    }

    /// Returns whether deserialized weights are usable.
    pub(super) fn is_valid(&self) -> bool {
        self.intercept.is_finite() && self.features.iter().all(|weight| weight.is_finite())
    }
}

/// A logistic model, with the terms that depend only on the bin precomputed.
#[derive(Clone, Debug)]
pub(super) struct HazardModel {
    pub(super) weights: ModelWeights,
    table: [[f32; BIN_COUNT]; LEVELS],
    /// The logarithm of the start of each bin.
    log_starts: [f32; BIN_COUNT],
}

impl HazardModel {
    pub(super) fn new(weights: ModelWeights, pool: &IdleTimePool) -> Self {
        let mut table = [[0.0; BIN_COUNT]; LEVELS];
        for (level, row) in table.iter_mut().enumerate() {
            for (bin, sum) in row.iter_mut().enumerate().skip(1) {
                let values = bin_features(bin, level, pool);
                let weighted =
                    values.iter().zip(&weights.features[SIGNALS..]).map(|(value, weight)| value * weight);
                *sum = weights.intercept + weighted.sum::<f32>();
            }
        }
        let log_starts = std::array::from_fn(|bin| ln(bins::START[bin].max(1) as f32));
        Self { weights, table, log_starts }
    }

    /// Returns the offset that the evidence adds to the log odds of every bin, and its slope over the logarithm of the
    /// idle time.
    pub(super) fn offset_and_slope(&self, evidence: &ReturnEvidence<'_>) -> (f32, f32) {
        let key_weights = &self.weights.features[SIGNALS + 3..];
        let (key_weights, slope_weights) = key_weights.split_at(KEY_FEATURES);
        let sum =
            |values: &[f32], weights: &[f32]| values.iter().zip(weights).map(|(a, b)| a * b).sum::<f32>();
        (
            sum(&evidence.key_features, key_weights),
            sum(&evidence.key_features[KEY_FEATURES - TIME_SCALES..], slope_weights),
        )
    }

    /// Returns the hazards of the block of bins that starts at `from`.
    pub(super) fn hazards(
        &self,
        (offset, slope): (f32, f32),
        evidence: &mut ReturnEvidence<'_>,
        from: usize,
    ) -> [f32; BLOCK] {
        let table = bins::lanes(&self.table[evidence.level], from);
        let log_starts = bins::lanes(&self.log_starts, from);
        let [matched, rhythm, coarse] = evidence.block(from);
        let [first, second, third, ..] = self.weights.features;
        let mut hazards = [0.0; BLOCK];
        for step in 0..BLOCK {
            let signals = first * matched[step] + second * rhythm[step] + third * coarse[step];
            hazards[step] = sigmoid(offset + slope * log_starts[step] + table[step] + signals);
        }
        hazards
    }
}

fn bin_features(bin: usize, level: usize, pool: &IdleTimePool) -> [f32; 3] {
    [log_odds(pool.hazards[level][bin], 1.0), ln(bins::WIDTH[bin]), ln(bins::START[bin] as f32)]
}

/// Returns the features of `bin`. `signals` must be those of the block that contains it.
pub(super) fn features(
    bin: usize,
    signals: &[[f32; BLOCK]; SIGNALS],
    evidence: &ReturnEvidence<'_>,
    pool: &IdleTimePool,
) -> FeatureVector {
    let [matched, rhythm, coarse] = signals.map(|signal| signal[bin % BLOCK]);
    let [pooled, width, start] = bin_features(bin, evidence.level, pool);
    let [newness, burst, rate, newest] = evidence.key_features;
    [
        matched,
        rhythm,
        coarse,
        pooled,
        width,
        start,
        newness,
        burst,
        rate,
        newest,
        start * rate,
        start * newest,
    ]
}
