//! The accuracy score of a prediction strategy.

use serde::{Deserialize, Serialize};

use super::strategy_weights::log_loss;

/// The number of outcomes after which older ones start to decay.
const AVERAGING_WINDOW: u64 = 1000;

/// The accuracy of past predictions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Score {
    /// The number of evaluated predictions.
    pub evaluated: u64,
    /// The mean confidence.
    pub mean_confidence: f64,
    /// The fraction of predictions that came true. For calibrated predictions, it is close to the mean confidence.
    pub came_true: f64,
    /// The mean log loss in nats; lower is better. Always predicting 0.5 scores 0.69.
    pub log_loss: f64,
}

impl Score {
    /// Records the outcome of a prediction.
    pub(super) fn record(&mut self, confidence: f64, used: bool) {
        self.evaluated = self.evaluated.saturating_add(1);
        let weight = 1.0 / self.evaluated.min(AVERAGING_WINDOW) as f64;
        self.mean_confidence += weight * (confidence - self.mean_confidence);
        self.came_true += weight * (f64::from(u8::from(used)) - self.came_true);
        self.log_loss += weight * (log_loss(confidence, used) - self.log_loss);
    }
}
