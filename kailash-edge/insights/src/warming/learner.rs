//! Online Bayesian logistic regression that updates the model weights, one batch of trials at a time.
//!
//! The posterior of the weights is a normal distribution. Each batch updates it with the Laplace approximation (D. J.
//! Spiegelhalter and S. L. Lauritzen, 1990). Every trial therefore counts once and need not be stored, and the weights
//! leave the prior only as far as the data supports.

use super::math::{ln, sigmoid};
use super::model::{FEATURE_COUNT, FeatureVector, ModelWeights};
#[cfg(feature = "learn-prior")]
use super::regression;

/// One weight per feature, plus the intercept.
pub(super) const WEIGHT_COUNT: usize = FEATURE_COUNT + 1;
/// The number of buffered trials that triggers an update.
const BATCH_SIZE: usize = 8192;
/// The maximum number of trials that the posterior represents.
const MAX_EFFECTIVE_TRIALS: f32 = 1e6;
/// The iteration limit of Newton's method. Three steps are usually enough.
const MAX_NEWTON_STEPS: usize = 30;
/// The largest change in the log odds of a trial that one step may cause, and the change below which the iteration
/// stops.
const STEP_BOUNDS: [f32; 2] = [4.0, 0.02];

/// The number of trials that [`WeightLearner::refine`] takes.
#[cfg(feature = "learn-prior")]
const MAX_REFINING_TRIALS: usize = 30_000;
/// Bounds the loss of a trial that the weights held to be impossible.
const MIN_LIKELIHOOD: f32 = 1e-6;

/// One value per weight.
pub(super) type WeightVector = [f32; WEIGHT_COUNT];
/// One value per pair of weights.
pub(super) type WeightMatrix = [WeightVector; WEIGHT_COUNT];

#[derive(Clone, Copy, Debug)]
struct ReturnTrial {
    features: WeightVector,
    returned: f32,
}

/// The posterior of the weights, and the buffered trials.
#[derive(Clone, Debug)]
pub(super) struct WeightLearner {
    mean: WeightVector,
    precision: WeightMatrix,
    trials: Vec<ReturnTrial>,
    /// The number of buffered trials that triggers an update.
    batch_size: usize,
    /// The number of trials that the precision represents.
    effective_trials: f32,
    /// How well the weights predicted each trial before they learned from it.
    pub(super) loss: LogLoss,
}

/// The sum of the negative log likelihoods of some trials.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LogLoss {
    pub(super) sum: f64,
    pub(super) trials: u64,
}

impl WeightLearner {
    /// Creates a learner with the mean `weights` and a precision of `strength` times `precision`.
    pub(super) fn new(weights: &ModelWeights, precision: &WeightMatrix, strength: f32) -> Self {
        let precision = precision.map(|row| row.map(|value| value * strength));
        Self {
            mean: weights.to_vector(),
            precision,
            trials: Vec::new(),
            batch_size: BATCH_SIZE,
            effective_trials: 0.0,
            loss: LogLoss::default(),
        }
    }

    /// Adds a trial: whether a key returned in a bin that its idle time reached.
    pub(super) fn add(&mut self, features: &FeatureVector, returned: bool) {
        let features = std::array::from_fn(|index| *features.get(index).unwrap_or(&1.0));
        let chance = sigmoid(dot(&features, &self.mean));
        let likelihood = if returned { chance } else { 1.0 - chance };
        self.loss.sum -= f64::from(ln(likelihood.max(MIN_LIKELIHOOD)));
        self.loss.trials += 1;

        self.trials.push(ReturnTrial { features, returned: f32::from(u8::from(returned)) });
        if self.trials.len() >= self.batch_size {
            self.update();
        }
    }

    /// Buffers all trials until [`WeightLearner::fit_offline`].
    #[cfg(feature = "learn-prior")]
    pub(super) fn retain_all_trials(&mut self) {
        self.batch_size = usize::MAX;
    }

    /// Appends the trials of another learner.
    #[cfg(feature = "learn-prior")]
    pub(super) fn merge(&mut self, other: Self) {
        self.trials.extend(other.trials);
    }

    /// Returns the precision matrix of the weights.
    #[cfg(feature = "learn-prior")]
    pub(super) fn precision(&self) -> WeightMatrix {
        self.precision
    }

    /// Returns the most likely weights.
    pub(super) fn weights(&self) -> ModelWeights {
        ModelWeights::from_vector(&self.mean)
    }

    /// Updates the posterior with the buffered trials and clears them. Returns false if there were none.
    pub(super) fn update(&mut self) -> bool {
        if self.trials.is_empty() {
            return false;
        }
        let mut weights = self.mean;
        let mut precision = self.precision;
        for _ in 0..MAX_NEWTON_STEPS {
            let gradient;
            (precision, gradient) = self.hessian_and_gradient(&weights);
            let Some(step) = solve(&precision, &gradient) else {
                self.trials.clear();
                return false;
            };
            let max_change =
                self.trials.iter().map(|trial| dot(&trial.features, &step).abs()).fold(0.0, f32::max);
            let share = (STEP_BOUNDS[0] / max_change.max(1e-9)).min(1.0);
            weights.iter_mut().zip(&step).for_each(|(weight, step)| *weight -= share * step);
            if max_change < STEP_BOUNDS[1] {
                break;
            }
        }
        self.set_posterior(weights, precision);
        true
    }

    /// Fits a prior to all buffered trials at once, with [`regression`]. Changes nothing if the fit fails.
    #[cfg(feature = "learn-prior")]
    pub(super) fn fit_offline(&mut self) {
        if let Some(weights) =
            regression::fit(self.trials.iter().map(|trial| (&trial.features, trial.returned > 0.5)))
        {
            let (precision, _) = self.hessian_and_gradient(&weights);
            self.set_posterior(weights, precision);
        }
    }

    /// Fits all buffered trials at once, starting from the current weights. Changes nothing if the fit fails.
    #[cfg(feature = "learn-prior")]
    pub(super) fn refine(&mut self) {
        // Every nth trial is a fair sample, and bounds the time of the fit.
        let step = self.trials.len().div_ceil(MAX_REFINING_TRIALS).max(1);
        self.trials = self.trials.iter().step_by(step).copied().collect();

        let trials: Vec<_> = self.trials.iter().map(|trial| (trial.features, trial.returned > 0.5)).collect();
        if let Some(factor) = CholeskyFactor::of(&self.precision)
            && let Some(weights) = regression::refine(&self.mean, &factor, &trials)
        {
            let (precision, _) = self.hessian_and_gradient(&weights);
            self.set_posterior(weights, precision);
        }
    }

    /// Returns the posterior precision (the Hessian) and the gradient of the loss at `weights`.
    fn hessian_and_gradient(&self, weights: &WeightVector) -> (WeightMatrix, WeightVector) {
        let mut precision = self.precision;
        let offset: WeightVector = std::array::from_fn(|index| weights[index] - self.mean[index]);
        let mut gradient: WeightVector = std::array::from_fn(|index| dot(&self.precision[index], &offset));
        for trial in &self.trials {
            let probability = sigmoid(dot(&trial.features, weights));
            let error = probability - trial.returned;
            let variance = probability * (1.0 - probability);
            for (index, value) in trial.features.iter().enumerate() {
                gradient[index] += error * value;
                let share = variance * value;
                for (sum, other) in precision[index].iter_mut().zip(&trial.features) {
                    *sum += share * other;
                }
            }
        }
        (precision, gradient)
    }

    /// Adopts `weights` and `precision` as the posterior, and clears the buffered trials.
    fn set_posterior(&mut self, weights: WeightVector, precision: WeightMatrix) {
        self.effective_trials += self.trials.len() as f32;
        self.trials.clear();
        if weights.iter().all(|weight| weight.is_finite()) {
            self.mean = weights;
            // Old evidence decays, so that the weights can track changes.
            let decay = (MAX_EFFECTIVE_TRIALS / self.effective_trials).min(1.0);
            self.effective_trials *= decay;
            self.precision = precision.map(|row| row.map(|value| value * decay));
            // Regularize the diagonal, so that collinear signals stay separable.
            self.precision.iter_mut().enumerate().for_each(|(index, row)| row[index] += 1.0 - decay);
        }
    }
}

pub(super) fn dot(a: &WeightVector, b: &WeightVector) -> f32 {
    a.iter().zip(b).map(|(a, b)| a * b).sum()
}

/// Solves `matrix * x = right` for a positive definite matrix.
fn solve(matrix: &WeightMatrix, right: &WeightVector) -> Option<WeightVector> {
    let factor = CholeskyFactor::of(matrix)?;
    Some(factor.solve_upper(factor.solve_lower(right)).map(|value| value as f32))
}

/// The lower triangular matrix `L` for which `L` times its transpose is a given matrix.
pub(super) struct CholeskyFactor([[f64; WEIGHT_COUNT]; WEIGHT_COUNT]);

impl CholeskyFactor {
    /// Returns `None` unless `matrix` is positive definite.
    fn of(matrix: &WeightMatrix) -> Option<Self> {
        let mut lower = [[0.0_f64; WEIGHT_COUNT]; WEIGHT_COUNT];
        for row in 0..WEIGHT_COUNT {
            for column in 0..=row {
                let sum: f64 = (0..column).map(|index| lower[row][index] * lower[column][index]).sum();
                let remainder = f64::from(matrix[row][column]) - sum;
                lower[row][column] = if row == column {
                    if remainder <= 0.0 || !remainder.is_finite() {
                        return None;
                    }
                    remainder.sqrt()
                } else {
                    remainder / lower[column][column]
                };
            }
        }
        Some(Self(lower))
    }

    /// Solves `L * x = right`.
    pub(super) fn solve_lower(&self, right: &WeightVector) -> [f64; WEIGHT_COUNT] {
        let mut x = [0.0_f64; WEIGHT_COUNT];
        for row in 0..WEIGHT_COUNT {
            let sum: f64 = (0..row).map(|index| self.0[row][index] * x[index]).sum();
            x[row] = (f64::from(right[row]) - sum) / self.0[row][row];
        }
        x
    }

    /// Solves the same for the transpose of `L`.
    pub(super) fn solve_upper(&self, mut x: [f64; WEIGHT_COUNT]) -> [f64; WEIGHT_COUNT] {
        for row in (0..WEIGHT_COUNT).rev() {
            let sum: f64 = (row + 1..WEIGHT_COUNT).map(|index| self.0[index][row] * x[index]).sum();
            x[row] = (x[row] - sum) / self.0[row][row];
        }
        x
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn untrained() -> WeightLearner {
        let identity =
            std::array::from_fn(|row| std::array::from_fn(|column| f32::from(u8::from(row == column))));
        WeightLearner::new(&ModelWeights::UNTRAINED, &identity, 1.0)
    }

    /// Trains on trials whose outcome depends only on the second feature.
    fn train(learner: &mut WeightLearner, trials: u32) {
        let mut state = 7_u32;
        let mut random = || {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (state >> 8) as f32 / (1 << 24) as f32
        };
        for _ in 0..trials {
            let mut features: FeatureVector = std::array::from_fn(|_| random() - 0.5);
            features[1] *= 8.0;
            let returned = random() < sigmoid(features[1]);
            learner.add(&features, returned);
        }
        learner.update();
    }

    #[test]
    fn predictive_feature_gets_the_weight() {
        let mut learner = untrained();
        train(&mut learner, 20_000);
        let weights = learner.weights();
        assert!((weights.features[1] - 1.0).abs() < 0.1, "{weights:?}");
        assert!(weights.features[0].abs() < 0.3 && weights.features[2].abs() < 0.3, "{weights:?}");
    }

    #[test]
    fn few_trials_barely_change_the_weights() {
        let mut learner = untrained();
        train(&mut learner, 3);
        assert!((learner.weights().features[0] - 1.0).abs() < 0.2);
        assert!(!learner.update(), "no trials are buffered");
    }

    #[test]
    fn nan_trials_leave_the_weights_unchanged() {
        let mut learner = untrained();
        learner.add(&[f32::NAN; FEATURE_COUNT], true);
        learner.update();
        assert_eq!(learner.weights(), ModelWeights::UNTRAINED);
        assert!(learner.trials.is_empty());
    }
}
