//! Replaces the prior of a policy by one that is fitted to its own history, and reports which one is active.
//!
//! ```text
//! recent uses ──> PriorTrial::run, on any thread ──> TrialOutcome ──> Policy::finish_refit
//! ```

use std::{array, hash::Hash, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    Policy, Prior,
    bins::BIN_COUNT,
    learner::WeightMatrix,
    model::ModelWeights,
    pool::LEVELS,
    trainer::{ModelTrainer, STAGES},
    usage_history::UsageHistory,
};
#[cfg(feature = "learn-prior")]
use super::{PriorTrial, TrialOutcome};

/// Where the prior of a policy comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum PriorOrigin {
    /// The prior that the policy was created with.
    #[default]
    Shipped,
    /// A fit to the policy's own history.
    Fitted,
}

/// How a fitted prior and the one before it did on the uses that were left out of the fit.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RefitComparison {
    /// Whether the fitted prior replaced the one before.
    pub accepted: bool,
    /// The number of uses that the prior was fitted to.
    pub fitted_uses: u64,
    /// The number of uses that were left out.
    pub held_out_uses: u64,
    /// The mean log loss with the prior before. Lower is better.
    pub log_loss_before: f64,
    /// The mean log loss with the fitted prior.
    pub log_loss_fitted: f64,
    /// The cold starts with the prior before.
    pub cold_starts_before: u64,
    /// The cold starts with the fitted prior.
    pub cold_starts_fitted: u64,
}

/// Which model a policy uses, and how well it predicts.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct ModelReport {
    /// The origin of the active prior.
    pub active: PriorOrigin,
    /// The mean log loss of the model's predictions, since the process started or the prior was replaced.
    pub log_loss: Option<f64>,
    /// The share of uses for which the key was loaded, since the process started.
    pub warm_share: Option<f64>,
    /// The number of fits that were compared with the active prior.
    pub fits: u64,
    /// The number of those that replaced it.
    pub accepted_fits: u64,
    /// The newest comparison.
    pub last_fit: Option<RefitComparison>,
}

/// The results of the fits so far.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct RefitCounts {
    pub(super) fits: u64,
    pub(super) accepted: u64,
    pub(super) last: Option<RefitComparison>,
}

/// The results of the fits and the prior that they led to, as a host saves them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct SavedRefits {
    pub(super) counts: RefitCounts,
    prior: Option<SavedPrior>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct SavedPrior {
    weights: [ModelWeights; STAGES],
    precision: [WeightMatrix; STAGES],
    /// The hazards of all levels, one level after the other.
    hazards: Vec<f32>,
}

impl SavedRefits {
    /// Returns whether the deserialized values are usable.
    pub(super) fn is_valid(&self) -> bool {
        let Some(prior) = &self.prior else { return true };
        prior.weights.iter().all(ModelWeights::is_valid)
            && prior.precision.as_flattened().as_flattened().iter().all(|value| value.is_finite())
            && prior.hazards.len() == LEVELS * BIN_COUNT
            && prior.hazards.iter().all(|hazard| (0.0..=1.0).contains(hazard))
    }

    /// Returns the fitted prior, or else the default one. The values must be valid.
    pub(super) fn prior(&self) -> Arc<Prior> {
        let Some(saved) = &self.prior else { return Arc::default() };
        let hazards = array::from_fn(|level| array::from_fn(|bin| saved.hazards[level * BIN_COUNT + bin]));
        Arc::new(Prior { weights: saved.weights, precision: saved.precision, hazards })
    }
}

impl<K: Eq + Hash + Clone> Policy<K> {
    pub(super) fn saved_refits(&self) -> SavedRefits {
        let mut saved = SavedRefits { counts: self.refits, prior: None };
        if self.refits.accepted > 0 {
            let Prior { weights, precision, hazards } = *self.prior;
            saved.prior = Some(SavedPrior { weights, precision, hazards: hazards.as_flattened().to_vec() });
        }
        saved
    }

    /// Makes the policy keep its recent uses, so that its prior can be fitted to them.
    #[must_use]
    pub fn with_refits(mut self) -> Self {
        self.history = Some(UsageHistory::default());
        self
    }

    /// Returns the work of a fit, if one is due. Run it where it blocks nothing, and pass its outcome to
    /// [`Policy::finish_refit`].
    #[cfg(feature = "learn-prior")]
    pub fn begin_refit(&mut self) -> Option<PriorTrial> {
        let uses = self.history.as_mut()?.take_due(self.clock.now())?;
        Some(PriorTrial::new(uses, self.config.clone(), Arc::clone(&self.prior)))
    }

    /// Records the outcome of a fit, and adopts its prior if that did better.
    #[cfg(feature = "learn-prior")]
    pub fn finish_refit(&mut self, outcome: TrialOutcome) {
        let TrialOutcome { prior, comparison } = outcome;
        self.refits.fits += 1;
        self.refits.last = Some(comparison);
        if !comparison.accepted {
            return;
        }

        self.refits.accepted += 1;
        if let Some(trainer) = &mut self.trainer {
            trainer.replace_prior(&prior, &self.config.tuning);
        }
        self.prior = prior;
    }

    /// Fits the prior on this thread, if that is due. It has no time limit, so a simulation can be repeated exactly.
    #[cfg(feature = "learn-prior")]
    pub fn refit_if_due(&mut self) {
        if let Some(trial) = self.begin_refit()
            && let Some(outcome) = trial.run(|| false)
        {
            self.finish_refit(outcome);
        }
    }

    /// Returns which model is active, and how well it predicts.
    #[must_use]
    pub fn model_report(&self) -> ModelReport {
        let loss = self.trainer.as_ref().map(ModelTrainer::loss).unwrap_or_default();
        let metrics = self.metrics();
        let RefitCounts { fits, accepted, last } = self.refits;
        ModelReport {
            active: if accepted > 0 { PriorOrigin::Fitted } else { PriorOrigin::Shipped },
            log_loss: mean(loss.sum, loss.trials),
            warm_share: mean(metrics.warm as f64, metrics.uses),
            fits,
            accepted_fits: accepted,
            last_fit: last,
        }
    }
}

pub(super) fn mean(sum: f64, count: u64) -> Option<f64> {
    if count == 0 {
        return None;
    }
    Some(sum / count as f64)
}
