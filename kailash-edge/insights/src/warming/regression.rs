//! Fits the weights of a prior with linfa's logistic regression: from nothing, or starting from another prior.

use linfa::DatasetBase;
use linfa::traits::Fit;
use linfa_logistic::LogisticRegression;
use ndarray::{Array1, Array2};

use super::learner::{CholeskyFactor, WEIGHT_COUNT, WeightVector, dot};

/// The ridge penalty on the weights.
const RIDGE_PENALTY: f64 = 1.0;
/// The stopping criteria of the fit.
const MAX_ITERATIONS: u64 = 500;
const GRADIENT_TOLERANCE: f64 = 1e-3;
/// The same for [`refine`], which runs on hosts. Its features have similar scales, so it needs few iterations.
const MAX_REFINING_ITERATIONS: u64 = 30;
const REFINING_TOLERANCE: f64 = 0.05;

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

/// Like [`fit`], for weights that are believed to be near `mean`, with the precision whose Cholesky factor is `factor`.
///
/// linfa only penalises the distance from zero, equally in all directions. So the features are transformed until that
/// penalty is the belief. One further feature is the prediction of `mean`, whose weight should come out near 1.
pub(super) fn refine(
    mean: &WeightVector,
    factor: &CholeskyFactor,
    trials: &[(WeightVector, bool)],
) -> Option<WeightVector> {
    let mut records = Array2::zeros((trials.len(), WEIGHT_COUNT + 1));
    for (mut row, (features, _)) in records.rows_mut().into_iter().zip(trials) {
        for (column, value) in factor.solve_lower(features).into_iter().enumerate() {
            row[column] = value;
        }
        row[WEIGHT_COUNT] = f64::from(dot(features, mean));
    }
    let targets: Array1<bool> = trials.iter().map(|(_, returned)| *returned).collect();

    let model = LogisticRegression::default()
        .alpha(RIDGE_PENALTY)
        .with_intercept(false)
        .max_iterations(MAX_REFINING_ITERATIONS)
        .gradient_tolerance(REFINING_TOLERANCE);
    let fitted = model.fit(&DatasetBase::new(records, targets)).ok()?;

    let sign = if fitted.labels().pos.class { 1.0 } else { -1.0 };
    let scale = sign * fitted.params()[WEIGHT_COUNT];
    let change = factor.solve_upper(std::array::from_fn(|index| sign * fitted.params()[index]));
    Some(std::array::from_fn(|index| (scale * f64::from(mean[index]) + change[index]) as f32))
}
