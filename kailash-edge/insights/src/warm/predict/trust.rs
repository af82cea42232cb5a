//! How much each strategy counts: by how good it was.
//!
//! Exponential weights on the log loss, which is the mean that Bayes' rule gives. A strategy that says nothing loses as much as
//! all together, so that silence neither pays nor costs (Y. Freund and others, Using and combining predictors that specialize,
//! 1997). Old losses fade, so that the weights follow what changes.

use serde::{Deserialize, Serialize};

/// How many strategies there are to mix.
pub(super) const MIXED: usize = 4;
/// What is left of a loss after one more.
const DECAY: f64 = 0.99;

/// Losses of the strategies so far, beyond that of the best.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Trust([f64; MIXED]);

/// The loss of having said `probability`: what it was short of certainty, in nats.
pub(super) fn log_loss(probability: f64, used: bool) -> f64 {
    let right = if used { probability } else { 1.0 - probability };
    -right.clamp(1e-6, 1.0).ln()
}

impl Trust {
    /// The weights of those that say something; their sum is 1 unless there are none.
    pub(super) fn weights(&self, said: &[Option<f64>; MIXED]) -> [f64; MIXED] {
        let least = self.0.iter().zip(said).filter(|(_, said)| said.is_some()).map(|(loss, _)| *loss);
        let least = least.fold(f64::INFINITY, f64::min);
        let mut weights = [0.0; MIXED];
        for ((weight, loss), said) in weights.iter_mut().zip(self.0).zip(said) {
            if said.is_some() {
                *weight = (least - loss).exp();
            }
        }
        let sum: f64 = weights.iter().sum();
        if sum > 0.0 { weights.map(|weight| weight / sum) } else { weights }
    }

    /// What all say together.
    pub(super) fn mix(&self, said: &[Option<f64>; MIXED]) -> Option<f64> {
        let sum =
            self.weights(said).iter().zip(said).map(|(weight, said)| weight * said.unwrap_or(0.0)).sum();
        said.iter().any(Option::is_some).then_some(sum)
    }

    /// Learns what came of what was said.
    pub(super) fn learn(&mut self, said: &[Option<f64>; MIXED], used: bool) {
        let Some(mixed) = self.mix(said) else { return };
        for (loss, said) in self.0.iter_mut().zip(said) {
            *loss = DECAY * *loss + log_loss(said.unwrap_or(mixed), used);
        }
        let least = self.0.iter().copied().fold(f64::INFINITY, f64::min);
        self.0.iter_mut().for_each(|loss| *loss -= least);
    }

    pub(super) fn is_sound(&self) -> bool {
        self.0.iter().all(|loss| loss.is_finite() && *loss >= 0.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_better_one_counts_more_and_silence_costs_nothing() {
        let mut trust = Trust::default();
        let said = [Some(0.9), Some(0.2), None, None];
        assert_eq!(trust.weights(&said), [0.5, 0.5, 0.0, 0.0]);
        (0..20).for_each(|_| trust.learn(&said, true));
        let weights = trust.weights(&[Some(0.5); MIXED]);
        assert!(weights[0] > weights[2] && weights[2] > weights[1], "{weights:?}");
        assert!(trust.mix(&said).unwrap() > 0.85);
        (0..200).for_each(|_| trust.learn(&said, false));
        assert!(trust.mix(&said).unwrap() < 0.25, "what changes is followed");
        assert_eq!(trust.mix(&[None; MIXED]), None);
    }
}
