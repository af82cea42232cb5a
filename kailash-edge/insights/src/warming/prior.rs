//! The prior of the policy: its model before it has observed any use.
//!
//! Most applications return after the same few idle times: a minute, or the period of a timer (5, 10, 15, 30, 60). A
//! policy that starts with this distribution keeps fewer keys loaded unnecessarily. [`Prior::default`] contains it as
//! population statistics. It is trained on one-minute ticks, so with another tick it is only a rough estimate, which
//! observed uses soon outweigh.

#[cfg(any(test, feature = "learn-prior"))]
use super::bins;
use super::bins::BIN_COUNT;
use super::default_prior;
use super::learner::{WEIGHT_COUNT, WeightMatrix, WeightVector};
use super::model::ModelWeights;
use super::pool::LEVELS;
use super::trainer::STAGES;

/// The initial model of a policy: the population distribution of idle times, and the weights of a key's signals.
#[derive(Clone, Debug, PartialEq)]
pub struct Prior {
    pub(super) weights: [ModelWeights; STAGES],
    /// The precision of the weights: the inverse of their covariance.
    pub(super) precision: [WeightMatrix; STAGES],
    /// The probability of a return in each bin, given no earlier return.
    pub(super) hazards: [[f32; BIN_COUNT]; LEVELS],
}

impl Default for Prior {
    fn default() -> Self {
        let matrix = |triangle: &[WeightVector; WEIGHT_COUNT]| {
            std::array::from_fn(|row| {
                std::array::from_fn(|column| triangle[row.max(column)][row.min(column)])
            })
        };
        Self {
            weights: default_prior::WEIGHTS.map(|row| ModelWeights::from_vector(&row)),
            precision: std::array::from_fn(|stage| matrix(&default_prior::PRECISION[stage])),
            hazards: default_prior::HAZARDS.map(|row| row.map(|scaled| f32::from(scaled) / 10_000.0)),
        }
    }
}

impl Prior {
    /// Returns a prior without training data. Only the match signal counts, and the hazard falls with the idle time.
    #[cfg(any(test, feature = "learn-prior"))]
    pub(super) fn untrained() -> Self {
        let identity =
            std::array::from_fn(|row| std::array::from_fn(|column| f32::from(u8::from(row == column))));
        Self {
            weights: [ModelWeights::UNTRAINED; STAGES],
            precision: [identity; STAGES],
            hazards: [heavy_tail(); LEVELS],
        }
    }

    /// Returns this prior as Rust source for `default_prior.rs`, the data of [`Prior::default`].
    #[must_use]
    pub fn to_source(&self) -> String {
        let row = |weights: &ModelWeights| weights.to_vector().map(|weight| (weight * 1e3).round() / 1e3);
        // Only half of the symmetric matrix is printed. With six digits it stays positive definite.
        let round = |value: f32| format!("{value:.5e}").parse::<f32>().unwrap_or(value);
        let lower_triangle = |matrix: &WeightMatrix| -> WeightMatrix {
            std::array::from_fn(|row| {
                std::array::from_fn(|column| if column > row { 0.0 } else { round(matrix[row][column]) })
            })
        };
        let scaled = self.hazards.map(|row| row.map(|hazard| (hazard * 10_000.0).round() as u16));
        format!(
            "pub(super) static WEIGHTS: [WeightVector; STAGES] = {:?};\n\npub(super) static PRECISION: [WeightMatrix; STAGES] = {:?};\n\n\
             pub(super) static HAZARDS: [[u16; BIN_COUNT]; LEVELS] = {scaled:?};\n",
            self.weights.each_ref().map(row),
            self.precision.each_ref().map(lower_triangle),
        )
    }
}

/// Returns hazards that amount to about a third per octave of the idle time.
#[cfg(any(test, feature = "learn-prior"))]
pub(super) fn heavy_tail() -> [f32; BIN_COUNT] {
    std::array::from_fn(|bin| 0.35 * bins::WIDTH[bin] / (bins::START[bin] as f32 + bins::WIDTH[bin]))
}

#[cfg(test)]
mod tests {
    use super::super::{learner::WeightLearner, model::FEATURE_COUNT};
    use super::*;

    #[test]
    fn default_prior_supports_online_updates() {
        let Prior { weights, precision, .. } = Prior::default();
        for (weights, precision) in weights.iter().zip(&precision) {
            let mut learner = WeightLearner::new(weights, precision, 1.0);
            learner.add(&[0.5; FEATURE_COUNT], true);
            assert!(learner.update(), "the precision is not positive definite");
        }
    }

    #[test]
    fn default_prior_peaks_at_timer_periods() {
        let Prior { hazards, .. } = Prior::default();
        for (period, level) in [(5, 1), (10, 2), (15, 2), (60, 1)] {
            assert!(
                hazards[level][bins::bin_of(period).unwrap()] > 2.0 * hazards[level][period as usize - 2]
            );
        }
    }
}
