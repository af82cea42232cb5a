//! The fitted forecast: an elastic net (Zou and Hastie, 2005) from linfa, over lag, seasonal and calendar features.
//!
//! Values are clipped to the inner 99 percent of what was learnt, so that one spike does not bend the whole fit, and
//! features are standardised before fitting. The fit is kept as plain weights, so that a forecast is one dot product.
//!
//! An elastic net depends on its examples only by the products of their columns, which a QR decomposition keeps. So the
//! search for the weights, which takes a hundred rounds and more, sees 19 rows instead of 700.

use linfa::Dataset;
use linfa::traits::Fit;
use linfa_elasticnet::ElasticNet;
use linfa_linalg::qr::QRInto;
use ndarray::{Array1, Array2, Axis};
use serde::{Deserialize, Serialize};

use super::features::{FEATURES, REACH, features, hour_of};

/// Fewer examples than these are not worth a fit.
const FEWEST_ROWS: usize = 100;
/// Larger weights are damage, and could make a forecast infinite.
const WEIGHT_LIMIT: f64 = 1e40;

/// A fitted forecast for one horizon.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Regression {
    weights: [f64; FEATURES],
    intercept: f64,
    lowest: f64,
    highest: f64,
}

impl Regression {
    /// Fits a forecast of `ahead` steps to `values`, the last of which belongs to step `index`.
    ///
    /// `None` when there are too few values, or the fit does not converge to finite weights.
    pub(crate) fn fit(values: &[f64], index: i64, ahead: usize) -> Option<Self> {
        let rows = values.len().checked_sub(REACH + ahead).filter(|rows| *rows >= FEWEST_ROWS)?;
        let mut sorted = values.to_vec();
        sorted.sort_by(f64::total_cmp);
        let margin = sorted.len() / 200;
        let (lowest, highest) = (sorted[margin], sorted[sorted.len() - 1 - margin]);
        let clipped: Vec<f64> = values.iter().map(|value| value.clamp(lowest, highest)).collect();

        // The last column is what the others are to foresee.
        let mut examples = Array2::zeros((rows, FEATURES + 1));
        for (row, mut example) in examples.axis_iter_mut(Axis(0)).enumerate() {
            let target = row + REACH + ahead;
            let hour = hour_of(index - (values.len() - 1 - target) as i64);
            let inputs = features(&clipped, row + REACH, ahead, hour);
            example.assign(&Array1::from_iter(inputs.into_iter().chain([clipped[target]])));
        }
        let (centre, spread) = (examples.mean_axis(Axis(0))?, examples.std_axis(Axis(0), 0.0));
        let (middle, scale) = (centre[FEATURES], spread[FEATURES]);
        if !(scale > 0.0 && scale.is_finite()) {
            return None;
        }
        let spread = spread.mapv(|spread| if spread > 0.0 { spread } else { 1.0 });
        let few = ((examples - &centre) / &spread).qr_into().ok()?.into_r();
        let (inputs, targets) = few.view().split_at(Axis(1), FEATURES);
        let dataset = Dataset::new(inputs.to_owned(), targets.column(0).to_owned());
        let fitted = ElasticNet::params()
            // It is multiplied by the number of rows.
            .penalty(0.01 * rows as f64 / few.nrows() as f64)
            .l1_ratio(0.1)
            .max_iterations(200)
            .tolerance(1e-4)
            .with_intercept(false)
            .fit(&dataset)
            .ok()?;
        let weights = fitted.hyperplane().iter().zip(&spread).map(|(weight, spread)| weight * scale / spread);
        let weights: [f64; FEATURES] = weights.collect::<Vec<_>>().try_into().ok()?;
        let intercept =
            middle - weights.iter().zip(&centre).map(|(weight, centre)| weight * centre).sum::<f64>();
        let fit = Self { weights, intercept, lowest, highest };
        fit.is_sound().then_some(fit)
    }

    /// The forecast `ahead` steps after the last of `values`, which belongs to step `index`.
    ///
    /// `None` when there are too few values.
    pub(crate) fn predict(&self, values: &[f64], index: i64, ahead: usize) -> Option<f64> {
        let from = values.len().checked_sub(REACH + 1)?;
        let clipped: Vec<f64> =
            values[from..].iter().map(|value| value.clamp(self.lowest, self.highest)).collect();
        let inputs = features(&clipped, REACH, ahead, hour_of(index + ahead as i64));
        let sum: f64 = inputs.iter().zip(&self.weights).map(|(input, weight)| input * weight).sum();
        Some((sum + self.intercept).clamp(self.lowest, self.highest))
    }

    /// Whether what was read back can be used.
    pub(crate) fn is_sound(&self) -> bool {
        self.weights.iter().chain([&self.intercept]).all(|weight| weight.abs() <= WEIGHT_LIMIT)
            && self.lowest <= self.highest
    }
}

#[cfg(test)]
mod tests {
    use std::f64::consts::TAU;

    use super::*;

    #[test]
    fn a_daily_wave_is_learnt() {
        let wave = |step: usize| 10.0 + 5.0 * (step as f64 * TAU / 288.0).sin();
        let values: Vec<f64> = (0..800).map(wave).collect();
        let fit = Regression::fit(&values, 799, 12).unwrap();
        assert!((fit.predict(&values, 799, 12).unwrap() - wave(811)).abs() < 0.5);
    }

    #[test]
    fn nothing_is_fitted_to_a_constant_or_to_too_few_values() {
        assert!(Regression::fit(&[3.0; 900], 900, 1).is_none());
        assert!(Regression::fit(&[1.0, 2.0, 3.0], 3, 1).is_none());
    }
}
