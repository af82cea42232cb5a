//! How good the predictions of a strategy were.

use serde::{Deserialize, Serialize};

use super::trust::log_loss;

/// After how many outcomes older ones fade.
const MOST: u64 = 1000;

/// What came of predictions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Score {
    /// How many outcomes are known.
    pub evaluated: u64,
    /// The mean confidence.
    pub mean_confidence: f64,
    /// The share that came true: where it is near the mean confidence, the confidences hold.
    pub came_true: f64,
    /// The mean log loss in nats; 0.69 is that of always saying one half, and less is better.
    pub log_loss: f64,
}

impl Score {
    /// Notes what came of a prediction.
    pub(super) fn note(&mut self, confidence: f64, used: bool) {
        self.evaluated = self.evaluated.saturating_add(1);
        let share = 1.0 / self.evaluated.min(MOST) as f64;
        self.mean_confidence += share * (confidence - self.mean_confidence);
        self.came_true += share * (f64::from(u8::from(used)) - self.came_true);
        self.log_loss += share * (log_loss(confidence, used) - self.log_loss);
    }
}
