//! Fits the weights of a prior offline, with linfa's logistic regression.

use linfa::DatasetBase;
use linfa::traits::Fit;
use linfa_logistic::LogisticRegression;
use ndarray::{Array1, Array2};

use super::learner::{WEIGHT_COUNT, WeightVector};

/// The ridge penalty on the weights.
const RIDGE_PENALTY: f64 = 1.0;
/// The stopping criteria of the fit.
const MAX_ITERATIONS: u64 = 500;
const GRADIENT_TOLERANCE: f64 = 1e-3;

/// Returns the weights that best predict which `trials` ended with a return, with the intercept last. Returns `None` if
/// the fit fails.
pub(super) fn fit<'t>(trials: impl Iterator<Item = (&'t WeightVector, bool)>) -> Option<WeightVector> {
    let trials: Vec<_> = trials.collect();
    // Omit the last value of a trial, the constant 1: linfa fits the intercept itself.
    let records = Array2::from_shape_fn((trials.len(), WEIGHT_COUNT - 1), |(row, index)| {
        f64::from(trials[row].0[index])
    });
    let targets: Array1<bool> = trials.iter().map(|(_, returned)| *returned).collect();
    let model = LogisticRegression::default()
        .alpha(RIDGE_PENALTY)
        .max_iterations(MAX_ITERATIONS)
        .gradient_tolerance(GRADIENT_TOLERANCE);
    let fitted = model.fit(&DatasetBase::new(records, targets)).ok()?;
    let sign = if fitted.labels().pos.class { 1.0 } else { -1.0 };
    let weight = |index| *fitted.params().get(index).unwrap_or(&fitted.intercept());
    Some(std::array::from_fn(|index| (sign * weight(index)) as f32))
}
