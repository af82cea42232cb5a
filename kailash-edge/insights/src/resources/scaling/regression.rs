//! The regression forecast: linfa's elastic net (Zou and Hastie, 2005) over lag, seasonal and calendar features.
//!
//! Values are clipped to the central 99 percent of the training data, so that one spike does not distort the fit.
//! Features are standardized before fitting. The model is stored as plain weights, so a forecast is one dot product.
//!
//! An elastic net depends on its examples only through the inner products of their columns, which a QR decomposition
//! preserves. The solver, which needs a hundred iterations or more, therefore processes 19 rows instead of 700.

use linfa::Dataset;
use linfa::traits::Fit;
use linfa_elasticnet::ElasticNet;
use linfa_linalg::qr::QRInto;
use ndarray::{Array1, Array2, Axis};
use serde::{Deserialize, Serialize};

use super::features::{FEATURE_COUNT, LOOKBACK_STEPS, day_fraction, features};

/// The minimum number of examples for a fit.
const MIN_ROWS: usize = 100;
/// Larger weights indicate damage and could make a forecast infinite.
const MAX_WEIGHT: f64 = 1e40;

/// The fitted model for one horizon.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ElasticNetModel {
    weights: [f64; FEATURE_COUNT],
    intercept: f64,
    lowest: f64,
    highest: f64,
}

impl ElasticNetModel {
    /// Fits a model that predicts `ahead` steps into the future. The last of `values` belongs to step `index`.
    ///
    /// Returns `None` if there are too few values, or if the fit does not converge to finite weights.
    pub(crate) fn fit(values: &[f64], index: i64, ahead: usize) -> Option<Self> {
        let rows = values.len().checked_sub(LOOKBACK_STEPS + ahead).filter(|rows| *rows >= MIN_ROWS)?;
        let mut sorted = values.to_vec();
        sorted.sort_by(f64::total_cmp);
        let margin = sorted.len() / 200;
        let lowest = sorted[margin];
        let highest = sorted[sorted.len() - 1 - margin];
        let clipped: Vec<f64> = values.iter().map(|value| value.clamp(lowest, highest)).collect();

        // The last column is the target.
        let mut examples = Array2::zeros((rows, FEATURE_COUNT + 1));
        for (row, mut example) in examples.axis_iter_mut(Axis(0)).enumerate() {
            let target = row + LOOKBACK_STEPS + ahead;
            let time_of_day = day_fraction(index - (values.len() - 1 - target) as i64);
            let inputs = features(&clipped, row + LOOKBACK_STEPS, ahead, time_of_day);
            example.assign(&Array1::from_iter(inputs.into_iter().chain([clipped[target]])));
        }
        let means = examples.mean_axis(Axis(0))?;
        let spread = examples.std_axis(Axis(0), 0.0);
        let target_mean = means[FEATURE_COUNT];
        let scale = spread[FEATURE_COUNT];
        if !(scale > 0.0 && scale.is_finite()) {
            return None;
        }
        let spread = spread.mapv(|spread| if spread > 0.0 { spread } else { 1.0 });
        let reduced = ((examples - &means) / &spread).qr_into().ok()?.into_r();
        let (inputs, targets) = reduced.view().split_at(Axis(1), FEATURE_COUNT);
        let dataset = Dataset::new(inputs.to_owned(), targets.column(0).to_owned());
        let fitted = ElasticNet::params()
            // linfa multiplies the penalty by the number of rows.
            .penalty(0.01 * rows as f64 / reduced.nrows() as f64)
            .l1_ratio(0.1)
            .max_iterations(200)
            .tolerance(1e-4)
            .with_intercept(false)
            .fit(&dataset)
            .ok()?;
        let weights = fitted.hyperplane().iter().zip(&spread).map(|(weight, spread)| weight * scale / spread);
        let weights: [f64; FEATURE_COUNT] = weights.collect::<Vec<_>>().try_into().ok()?;
        let intercept =
            target_mean - weights.iter().zip(&means).map(|(weight, mean)| weight * mean).sum::<f64>();
        let fit = Self { weights, intercept, lowest, highest };
        fit.is_valid().then_some(fit)
    }

    /// Predicts the value `ahead` steps after the last of `values`, which belongs to step `index`.
    ///
    /// Returns `None` if there are too few values.
    pub(crate) fn predict(&self, values: &[f64], index: i64, ahead: usize) -> Option<f64> {
        let from = values.len().checked_sub(LOOKBACK_STEPS + 1)?;
        let clipped: Vec<f64> =
            values[from..].iter().map(|value| value.clamp(self.lowest, self.highest)).collect();
        let inputs = features(&clipped, LOOKBACK_STEPS, ahead, day_fraction(index + ahead as i64));
        let sum: f64 = inputs.iter().zip(&self.weights).map(|(input, weight)| input * weight).sum();
        Some((sum + self.intercept).clamp(self.lowest, self.highest))
    }

    /// Returns whether a fitted or deserialized model is usable.
    pub(crate) fn is_valid(&self) -> bool {
        self.weights.iter().chain([&self.intercept]).all(|weight| weight.abs() <= MAX_WEIGHT)
            && self.lowest <= self.highest
    }
}

#[cfg(test)]
mod tests {
    use std::f64::consts::TAU;

    use super::*;

    #[test]
    fn regression_learns_a_daily_wave() {
        let wave = |step: usize| 10.0 + 5.0 * (step as f64 * TAU / 288.0).sin();
        let values: Vec<f64> = (0..800).map(wave).collect();
        let fit = ElasticNetModel::fit(&values, 799, 12).unwrap();
        assert!((fit.predict(&values, 799, 12).unwrap() - wave(811)).abs() < 0.5);
    }

    #[test]
    fn fit_fails_for_a_constant_or_too_few_values() {
        assert!(ElasticNetModel::fit(&[3.0; 900], 900, 1).is_none());
        assert!(ElasticNetModel::fit(&[1.0, 2.0, 3.0], 3, 1).is_none());
    }
}
