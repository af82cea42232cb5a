//! Weights the strategies by their past accuracy.
//!
//! Uses exponential weights on the log loss, which is Bayesian model averaging. A strategy that abstains is charged the
//! loss of the mixture, so abstaining has no effect (Y. Freund and others, Using and combining predictors that
//! specialize, 1997). Old losses decay, so that the weights track changes.

use serde::{Deserialize, Serialize};

/// The number of strategies that the hybrid strategy mixes.
pub(super) const BASE_STRATEGIES: usize = 4;
/// The decay factor of the losses, per outcome.
const LOSS_DECAY: f64 = 0.99;

/// The accumulated loss of each strategy, relative to the best one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct StrategyWeights([f64; BASE_STRATEGIES]);

/// Returns the log loss of predicting `probability` for the outcome `used`, in nats.
pub(super) fn log_loss(probability: f64, used: bool) -> f64 {
    let likelihood = if used { probability } else { 1.0 - probability };
    -likelihood.clamp(1e-6, 1.0).ln()
}

impl StrategyWeights {
    /// Returns the weights of the strategies that made a prediction. They sum to 1, unless all strategies abstained.
    pub(super) fn weights(&self, predicted: &[Option<f64>; BASE_STRATEGIES]) -> [f64; BASE_STRATEGIES] {
        let min_loss =
            self.0.iter().zip(predicted).filter(|(_, predicted)| predicted.is_some()).map(|(loss, _)| *loss);
        let min_loss = min_loss.fold(f64::INFINITY, f64::min);
        let mut weights = [0.0; BASE_STRATEGIES];
        for ((weight, loss), predicted) in weights.iter_mut().zip(self.0).zip(predicted) {
            if predicted.is_some() {
                *weight = (min_loss - loss).exp();
            }
        }
        let sum: f64 = weights.iter().sum();
        if sum > 0.0 { weights.map(|weight| weight / sum) } else { weights }
    }

    /// Returns the weighted mean of the predictions.
    pub(super) fn mix(&self, predicted: &[Option<f64>; BASE_STRATEGIES]) -> Option<f64> {
        let sum = self
            .weights(predicted)
            .iter()
            .zip(predicted)
            .map(|(weight, predicted)| weight * predicted.unwrap_or(0.0))
            .sum();
        predicted.iter().any(Option::is_some).then_some(sum)
    }

    /// Updates the losses with the outcome of a prediction.
    pub(super) fn record(&mut self, predicted: &[Option<f64>; BASE_STRATEGIES], used: bool) {
        let Some(mixed) = self.mix(predicted) else { return };
        for (loss, predicted) in self.0.iter_mut().zip(predicted) {
            *loss = LOSS_DECAY * *loss + log_loss(predicted.unwrap_or(mixed), used);
        }
        let min_loss = self.0.iter().copied().fold(f64::INFINITY, f64::min);
        self.0.iter_mut().for_each(|loss| *loss -= min_loss);
    }

    pub(super) fn is_valid(&self) -> bool {
        self.0.iter().all(|loss| loss.is_finite() && *loss >= 0.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn better_strategy_gains_weight_and_abstaining_is_neutral() {
        let mut mixer = StrategyWeights::default();
        let predicted = [Some(0.9), Some(0.2), None, None];
        assert_eq!(mixer.weights(&predicted), [0.5, 0.5, 0.0, 0.0]);
        (0..20).for_each(|_| mixer.record(&predicted, true));
        let weights = mixer.weights(&[Some(0.5); BASE_STRATEGIES]);
        assert!(weights[0] > weights[2] && weights[2] > weights[1], "{weights:?}");
        assert!(mixer.mix(&predicted).unwrap() > 0.85);
        (0..200).for_each(|_| mixer.record(&predicted, false));
        assert!(mixer.mix(&predicted).unwrap() < 0.25, "the weights track a change");
        assert_eq!(mixer.mix(&[None; BASE_STRATEGIES]), None);
    }
}
