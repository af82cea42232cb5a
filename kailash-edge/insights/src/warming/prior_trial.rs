//! Fits a prior to the older part of a history, and tries it on the newest part against the active prior.
//!
//! ```text
//! |<──────── three quarters: the fit ────────>|<── one quarter ──>|
//!  the policy with the active prior ──────────┬──> log loss, cold starts
//!                        with the fitted prior └──> log loss, cold starts
//! ```
//! Both keep learning during the last quarter, as they would on the host.

use std::{collections::BTreeSet, sync::Arc};

use super::{Config, Policy, Prior, RefitComparison, UsageTrace, Use, refit::mean, trainer::ModelTrainer};

/// The number of keys whose uses a trial takes. An idle time gives up to one row for each bin, so this and the length of
/// the history bound the size of the regression.
const MAX_KEYS: usize = 512;
/// The share by which the log loss must fall. A smaller gain is within what chance gives.
const MIN_GAIN: f64 = 0.01;
/// The standard deviations by which the number of cold starts must fall. That of a count is its square root.
const MIN_SAVING: f64 = 0.5;

/// The work of one fit. It holds a copy of the history, so the policy stays usable meanwhile.
#[derive(Debug)]
pub struct PriorTrial {
    uses: Vec<Use>,
    config: Config,
    active: Arc<Prior>,
}

/// A fitted prior, and how it did.
#[derive(Debug)]
pub struct TrialOutcome {
    pub(super) prior: Arc<Prior>,
    /// The comparison with the active prior.
    pub comparison: RefitComparison,
}

/// What a policy achieved on the uses that were left out.
struct HeldOutScore {
    log_loss: f64,
    cold_starts: u64,
}

impl PriorTrial {
    pub(super) fn new(uses: Vec<Use>, config: Config, active: Arc<Prior>) -> Self {
        Self { uses, config, active }
    }

    /// Fits and compares. Blocks. Returns `None` if the history is too short to split, or if `should_stop`, which is
    /// called between the steps, returns true.
    pub fn run(mut self, should_stop: impl Fn() -> bool) -> Option<TrialOutcome> {
        self.limit_keys();
        let (_, first, _) = *self.uses.first()?;
        let (_, last, _) = *self.uses.last()?;
        let split = last - (last - first) / 4;
        let (older, newest) = self.uses.split_at(self.uses.partition_point(|(_, tick, _)| *tick <= split));

        let mut policy = Policy::with_prior(self.config.clone(), Arc::clone(&self.active)).ok()?;
        replay(&mut policy, older);
        let before = score(policy.clone(), newest)?;
        if should_stop() {
            return None;
        }

        // The fit starts from the shipped prior. The active one may have been fitted to these very uses.
        let trace = UsageTrace { uses: older.to_vec(), end: split };
        let prior = Arc::new(Prior::default().refined(&trace, &self.config.tuning));
        if should_stop() {
            return None;
        }

        policy.trainer.as_mut()?.replace_prior(&prior, &self.config.tuning);
        let fitted = score(policy, newest)?;
        let predicts_better = fitted.log_loss < before.log_loss * (1.0 - MIN_GAIN);

        // A lower loss alone can mean more cold starts later, and a saving of very few may only cost idle time.
        let saved = before.cold_starts as f64 - fitted.cold_starts as f64;
        let saves_enough = saved > MIN_SAVING * (before.cold_starts as f64).sqrt();
        let comparison = RefitComparison {
            accepted: predicts_better && saves_enough,
            fitted_uses: older.len() as u64,
            held_out_uses: newest.len() as u64,
            log_loss_before: before.log_loss,
            log_loss_fitted: fitted.log_loss,
            cold_starts_before: before.cold_starts,
            cold_starts_fitted: fitted.cold_starts,
        };
        Some(TrialOutcome { prior, comparison })
    }

    /// Keeps the keys with the lowest hashes, which are a random sample.
    fn limit_keys(&mut self) {
        let keys: BTreeSet<u32> = self.uses.iter().map(|(key, ..)| *key).collect();
        if let Some(first_dropped) = keys.into_iter().nth(MAX_KEYS) {
            self.uses.retain(|(key, ..)| *key < first_dropped);
        }
    }
}

fn replay(policy: &mut Policy<u32>, uses: &[Use]) {
    let tick_micros = policy.config.tick.as_micros() as i64;
    for (key, tick, count) in uses {
        policy.record_use(key, i64::from(*tick) * tick_micros, *count);
    }
}

fn score(mut policy: Policy<u32>, uses: &[Use]) -> Option<HeldOutScore> {
    let loss_before = policy.trainer.as_ref().map(ModelTrainer::loss)?;
    let counts_before = policy.metrics();
    replay(&mut policy, uses);

    // The keys that have not returned count too. Otherwise a model would gain by expecting every key back.
    let trainer = policy.trainer.as_mut()?;
    let histories = policy.keys.values().map(|state| &state.history);
    trainer.observe(histories, policy.keys.len(), policy.clock.now(), &policy.config.tuning);
    let loss = trainer.loss();

    let counts = policy.metrics();
    Some(HeldOutScore {
        log_loss: mean(loss.sum - loss_before.sum, loss.trials - loss_before.trials)?,
        cold_starts: (counts.uses - counts.warm) - (counts_before.uses - counts_before.warm),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::warming::PriorOrigin;

    const MINUTE: i64 = 60_000_000;

    /// Returns a prior that is certain that no key ever returns.
    fn misleading_prior() -> Arc<Prior> {
        let mut prior = Prior::default();
        for (weights, precision) in prior.weights.iter_mut().zip(&mut prior.precision) {
            weights.intercept -= 12.0;
            precision.as_flattened_mut().iter_mut().for_each(|value| *value *= 1e4);
        }
        Arc::new(prior)
    }

    /// Returns a policy after two hours with thirty timers, at which its first fit is due.
    fn after_two_hours(prior: Arc<Prior>) -> Policy<u32> {
        let mut policy = Policy::with_prior(Config::default(), prior).unwrap().with_refits();
        for minute in 0..=125 {
            for key in (0..30).filter(|key| (minute + key) % 5 == 0) {
                policy.record_use(&key, i64::from(minute) * MINUTE, 1);
            }
        }
        policy
    }

    #[test]
    fn fit_that_does_better_replaces_the_prior() {
        let mut policy = after_two_hours(misleading_prior());

        policy.refit_if_due();

        let report = policy.model_report();
        assert_eq!(report.active, PriorOrigin::Fitted, "{report:?}");
        let comparison = report.last_fit.unwrap();
        assert_eq!(comparison.cold_starts_before, comparison.held_out_uses);
        assert!(comparison.cold_starts_fitted < comparison.held_out_uses / 2, "{comparison:?}");
    }

    #[test]
    fn fit_that_saves_no_cold_start_is_dropped() {
        let mut policy = after_two_hours(Arc::default());

        policy.refit_if_due();

        let report = policy.model_report();
        assert_eq!(report.fits, 1);
        assert_eq!(report.active, PriorOrigin::Shipped);
        assert_eq!(*policy.prior, Prior::default());
    }

    #[test]
    fn fit_gives_up_when_its_time_is_over() {
        let trial = after_two_hours(misleading_prior()).begin_refit().unwrap();

        assert!(trial.run(|| true).is_none());
    }

    #[test]
    fn fitted_prior_is_saved_whole() {
        let mut policy = after_two_hours(misleading_prior());
        policy.refit_if_due();

        let bytes = rmp_serde::to_vec_named(&policy.saved_refits()).unwrap();
        let saved: crate::warming::refit::SavedRefits = rmp_serde::from_slice(&bytes).unwrap();

        assert!(saved.is_valid());
        assert_eq!(saved.prior(), policy.prior);
    }
}
