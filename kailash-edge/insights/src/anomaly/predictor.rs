//! A linear forecast of the next reading from the last ones, trained by normalised least mean squares.
use serde::{Deserialize, Serialize};

use super::{mean::MovingMean, tuning::Tuning};

const LAGS: usize = 12;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Predictor {
    centre: MovingMean,
    /// The last readings minus `centre`, newest first.
    lags: [f32; LAGS],
    weights: [f32; LAGS],
    /// The usual energy of the lags. It keeps a quiet stretch from causing large updates.
    energy: MovingMean,
}

impl Predictor {
    pub(super) fn forecast(&self) -> f64 {
        let terms = self.lags.iter().zip(&self.weights).map(|(lag, weight)| f64::from(lag * weight));
        self.centre.value + terms.sum::<f64>()
    }

    /// Continues at `value`, without learning from the jump to it.
    pub(super) fn restart(&mut self, value: f64) {
        self.centre.value = value;
        self.lags = [0.0; LAGS];
    }

    pub(super) fn update(&mut self, value: f64, tuning: &Tuning) {
        let error = value - self.forecast();
        let energy = self.lags.iter().map(|lag| f64::from(*lag).powi(2)).sum::<f64>() + error * error;
        let norm = energy + self.energy.update(energy, tuning.baseline_window) + f64::MIN_POSITIVE;
        let gain = tuning.learning_rate * error / norm;
        let before = self.centre.value;
        let centre = self.centre.update(value, tuning.burst_window);
        for (lag, weight) in self.lags.iter_mut().zip(&mut self.weights) {
            *weight += (gain * f64::from(*lag)) as f32;
            *lag += (before - centre) as f32;
        }
        self.lags.copy_within(..LAGS - 1, 1);
        self.lags[0] = (value - centre) as f32;
    }
}
