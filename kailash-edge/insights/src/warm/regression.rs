//! Weights from many trials at once: linfa's logistic regression, for what is believed before anything was seen.

use linfa::DatasetBase;
use linfa::traits::Fit;
use linfa_logistic::LogisticRegression;
use ndarray::{Array1, Array2};

use super::learner::{Row, SIZE};

/// Ridge penalty on the weights.
const RIDGE: f64 = 1.0;
/// Steps of the fit, and how flat it must be to be the last.
const STEPS: u64 = 500;
const FLAT: f64 = 1e-3;

/// The weights that explain best which of `trials` ended with a return; the intercept last. `None` if they can't be told.
pub(super) fn fit<'t>(trials: impl Iterator<Item = (&'t Row, bool)>) -> Option<Row> {
    let trials: Vec<_> = trials.collect();
    // The last number of a trial is 1, for the intercept, which linfa has itself.
    let records = Array2::from_shape_fn((trials.len(), SIZE - 1), |(row, at)| f64::from(trials[row].0[at]));
    let targets: Array1<bool> = trials.iter().map(|(_, returned)| *returned).collect();
    let model = LogisticRegression::default().alpha(RIDGE).max_iterations(STEPS).gradient_tolerance(FLAT);
    let fitted = model.fit(&DatasetBase::new(records, targets)).ok()?;
    let sign = if fitted.labels().pos.class { 1.0 } else { -1.0 };
    let weight = |at| *fitted.params().get(at).unwrap_or(&fitted.intercept());
    Some(std::array::from_fn(|at| (sign * weight(at)) as f32))
}
