//! What a policy believes before it has seen anything.
//!
//! Most applications return after the same idle times: a minute, or the period of a timer (5, 10, 15, 30, 60). A policy
//! that knows this from the start keeps fewer of them in vain. [`Prior::default`] holds it as population statistics; it is
//! learnt in minutes, so with another tick it is only a first guess, which own uses soon outweigh.

#[cfg(any(test, feature = "learn-prior"))]
use super::bins;
use super::bins::COUNT;
use super::learner::{Matrix, Row, SIZE};
use super::learnt;
use super::model::Weights;
use super::pool::LEVELS;
use super::trainer::STAGES;

/// What is believed before anything was seen: how idle times end in general, and what the signs of a key are worth.
#[derive(Clone, Debug, PartialEq)]
pub struct Prior {
    pub(super) weights: [Weights; STAGES],
    /// How certain the weights are, as the inverse of their covariance.
    pub(super) precision: [Matrix; STAGES],
    /// Chance of a return in each bin, given none before.
    pub(super) hazards: [[f32; COUNT]; LEVELS],
}

impl Default for Prior {
    fn default() -> Self {
        let matrix = |triangle: &[Row; SIZE]| {
            std::array::from_fn(|row| {
                std::array::from_fn(|column| triangle[row.max(column)][row.min(column)])
            })
        };
        Self {
            weights: learnt::WEIGHTS.map(|row| Weights::from_row(&row)),
            precision: std::array::from_fn(|stage| matrix(&learnt::PRECISION[stage])),
            hazards: learnt::HAZARDS.map(|row| row.map(|parts| f32::from(parts) / 10_000.0)),
        }
    }
}

impl Prior {
    /// Of someone who never saw a trace: the matches alone count, and the longer something has been idle, the longer it will
    /// be.
    #[cfg(any(test, feature = "learn-prior"))]
    pub(super) fn ignorant() -> Self {
        let one = std::array::from_fn(|row| std::array::from_fn(|column| f32::from(u8::from(row == column))));
        Self { weights: [Weights::PRIOR; STAGES], precision: [one; STAGES], hazards: [tail(); LEVELS] }
    }

    /// The data of [`Prior::default`] as source text, for the file `learnt.rs`.
    #[must_use]
    pub fn to_source(&self) -> String {
        let row = |weights: &Weights| weights.to_row().map(|weight| (weight * 1e3).round() / 1e3);
        // Half of a symmetric matrix; with six digits it stays positive definite.
        let short = |value: f32| format!("{value:.5e}").parse::<f32>().unwrap_or(value);
        let half = |matrix: &Matrix| -> Matrix {
            std::array::from_fn(|row| {
                std::array::from_fn(|column| if column > row { 0.0 } else { short(matrix[row][column]) })
            })
        };
        let parts = self.hazards.map(|row| row.map(|hazard| (hazard * 10_000.0).round() as u16));
        format!(
            "pub(super) static WEIGHTS: [Row; STAGES] = {:?};\n\npub(super) static PRECISION: [Matrix; STAGES] = {:?};\n\n\
             pub(super) static HAZARDS: [[u16; COUNT]; LEVELS] = {parts:?};\n",
            self.weights.each_ref().map(row),
            self.precision.each_ref().map(half),
        )
    }
}

/// A chance of about a third per doubling of the idle time.
#[cfg(any(test, feature = "learn-prior"))]
pub(super) fn tail() -> [f32; COUNT] {
    std::array::from_fn(|bin| 0.35 * bins::WIDTH[bin] / (bins::BEGIN[bin] as f32 + bins::WIDTH[bin]))
}

#[cfg(test)]
mod tests {
    use super::super::{learner::Learner, model::FEATURES};
    use super::*;

    #[test]
    fn own_uses_can_be_learnt_from_on_top_of_it() {
        let Prior { weights, precision, .. } = Prior::default();
        for (weights, precision) in weights.iter().zip(&precision) {
            let mut learner = Learner::new(weights, precision, 1.0);
            learner.add(&[0.5; FEATURES], true);
            assert!(learner.learn(), "the precision is not positive definite");
        }
    }

    #[test]
    fn the_periods_of_timers_stand_out() {
        let Prior { hazards, .. } = Prior::default();
        for (period, level) in [(5, 1), (10, 2), (15, 2), (60, 1)] {
            assert!(hazards[level][bins::of(period).unwrap()] > 2.0 * hazards[level][period as usize - 2]);
        }
    }
}
