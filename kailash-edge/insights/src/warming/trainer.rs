//! Updates the pool and the models from a sample of the keys, at growing intervals and bounded cost.
//!
//! The sample, called the panel, is every nth key, up to 4096 keys. Each bin that an idle time of the panel reaches
//! becomes exactly one trial, whether or not the key has returned. Otherwise the models would learn only from keys that
//! return.

use super::bins::{self, BIN_COUNT, BLOCK};
use super::evidence::ReturnEvidence;
use super::key_history::KeyHistory;
use super::learner::{LogLoss, WeightLearner, WeightMatrix};
use super::model::{HazardModel, ModelWeights, features};
use super::pool::IdleTimePool;
use super::prior::Prior;
use super::tuning::Tuning;

const MAX_PANEL_KEYS: usize = 4096;
/// The minimum and maximum number of uses between two training rounds.
const MIN_TRAINING_INTERVAL: u64 = 16;
const MAX_TRAINING_INTERVAL: u64 = 1 << 20;
/// The number of models: one each for keys with no, few and many idle times.
pub(super) const STAGES: usize = 3;

/// The pool, the models and their learners.
#[derive(Clone, Debug)]
pub(super) struct ModelTrainer {
    pub(super) pool: IdleTimePool,
    models: [HazardModel; STAGES],
    learners: [WeightLearner; STAGES],
    /// The tick up to which open idle times have been converted to trials.
    pub(super) counted_until: u32,
    /// The tick at which observation started.
    pub(super) since: u32,
    uses: u64,
    next_training: u64,
    pub(super) fits: u64,
}

fn stage(idles: u32) -> usize {
    match idles {
        0 => 0,
        1..5 => 1,
        _ => 2,
    }
}

impl ModelTrainer {
    pub(super) fn new(since: u32, tuning: &Tuning, prior: &Prior) -> Self {
        Self::resume(since, IdleTimePool::new(tuning, prior), prior.weights, &prior.precision, tuning)
    }

    /// Creates a trainer from a saved pool and saved weights.
    pub(super) fn resume(
        since: u32,
        pool: IdleTimePool,
        priors: [ModelWeights; STAGES],
        precision: &[WeightMatrix; STAGES],
        tuning: &Tuning,
    ) -> Self {
        let models = priors.map(|weights| HazardModel::new(weights, &pool));
        let learners = std::array::from_fn(|stage| {
            WeightLearner::new(&priors[stage], &precision[stage], tuning.learn_strength)
        });
        Self {
            pool,
            models,
            learners,
            counted_until: since,
            since,
            uses: 0,
            next_training: MIN_TRAINING_INTERVAL,
            fits: 0,
        }
    }

    /// Starts the models again from `prior`. The observed idle times stay.
    #[cfg(feature = "learn-prior")]
    pub(super) fn replace_prior(&mut self, prior: &Prior, tuning: &Tuning) {
        let pool = IdleTimePool::resume(self.pool.levels.clone(), tuning, prior);
        let fresh = Self::resume(self.since, pool, prior.weights, &prior.precision, tuning);
        self.pool = fresh.pool;
        self.models = fresh.models;
        self.learners = fresh.learners;
    }

    /// Returns how well the models have predicted since they started from their prior.
    pub(super) fn loss(&self) -> LogLoss {
        let mut total = LogLoss::default();
        for learner in &self.learners {
            total.sum += learner.loss.sum;
            total.trials += learner.loss.trials;
        }
        total
    }

    /// Returns whether the key at `index`, out of `key_count` keys, belongs to the panel.
    pub(super) fn in_panel(index: usize, key_count: usize) -> bool {
        index.is_multiple_of(key_count.div_ceil(MAX_PANEL_KEYS).next_power_of_two())
    }

    /// Returns the model for a key.
    pub(super) fn model(&self, history: &KeyHistory) -> &HazardModel {
        &self.models[stage(history.idles)]
    }

    /// Returns the weights of the models.
    pub(super) fn weights(&self) -> [ModelWeights; STAGES] {
        std::array::from_fn(|stage| self.models[stage].weights)
    }

    /// Records the return of a panel key. `history` must not include that return yet.
    pub(super) fn record_return(&mut self, history: &KeyHistory, now: u32, tuning: &Tuning) {
        self.add_trials(history, now, true, tuning);
        self.pool.record_return(history.idles, now - history.last);
    }

    /// Counts a use, and returns whether [`ModelTrainer::train`] is due.
    pub(super) fn is_due(&mut self) -> bool {
        self.uses += 1;
        self.uses >= self.next_training
    }

    /// Records the open idle times of the panel and refits the models. `key_count` is the total number of keys.
    pub(super) fn train<'a>(
        &mut self,
        panel: impl Iterator<Item = &'a KeyHistory>,
        key_count: usize,
        now: u32,
        tuning: &Tuning,
    ) {
        self.observe(panel, key_count, now, tuning);
        self.fit();
    }

    /// Buffers all trials until [`ModelTrainer::fit_offline`].
    #[cfg(feature = "learn-prior")]
    pub(super) fn retain_all_trials(mut self) -> Self {
        self.learners.iter_mut().for_each(WeightLearner::retain_all_trials);
        self
    }

    /// Merges the idle times and trials of two trainers.
    #[cfg(feature = "learn-prior")]
    pub(super) fn merge(mut self, other: Self) -> Self {
        self.pool.merge(&other.pool);
        self.learners
            .iter_mut()
            .zip(other.learners)
            .for_each(|(learner, other_learner)| learner.merge(other_learner));
        self
    }

    /// Records the open idle times of the panel.
    pub(super) fn observe<'a>(
        &mut self,
        panel: impl Iterator<Item = &'a KeyHistory>,
        key_count: usize,
        now: u32,
        tuning: &Tuning,
    ) {
        // Keys outside the panel add uses, but no training data.
        let min_interval = key_count.saturating_sub(MAX_PANEL_KEYS) as u64 * 8;
        self.next_training =
            self.uses + (self.uses / 8).max(min_interval).clamp(MIN_TRAINING_INTERVAL, MAX_TRAINING_INTERVAL);
        self.pool.clear_censored();
        for history in panel {
            let age = now.saturating_sub(history.last);
            self.pool.record_censored(history.idles, age);
            self.add_trials(history, now, false, tuning);
        }
        self.counted_until = now;
        self.pool.refresh(tuning);
    }

    /// Updates the models with the buffered trials.
    fn fit(&mut self) {
        for (model, learner) in self.models.iter_mut().zip(&mut self.learners) {
            self.fits += u64::from(learner.update());
            *model = HazardModel::new(learner.weights(), &self.pool);
        }
    }

    /// Fits each model to all its buffered trials with `fit`. Returns the weights and their precision.
    #[cfg(feature = "learn-prior")]
    pub(super) fn fit_offline(
        mut self,
        fit: fn(&mut WeightLearner),
    ) -> ([ModelWeights; STAGES], [WeightMatrix; STAGES]) {
        self.learners.iter_mut().for_each(fit);
        (
            self.learners.each_ref().map(WeightLearner::weights),
            self.learners.each_ref().map(WeightLearner::precision),
        )
    }

    /// Adds a trial for each bin that an idle time reached since the last count. Busy keys are subsampled.
    fn add_trials(&mut self, history: &KeyHistory, now: u32, returned: bool, tuning: &Tuning) {
        let stride = (history.idles + 1).div_ceil((tuning.lessons as u32).max(1)).next_power_of_two();
        if !tuning.learns || !history.idles.is_multiple_of(stride) {
            return;
        }
        let age = now.saturating_sub(history.last);
        let counted = self.counted_until.saturating_sub(history.last);
        let end = bins::bin_of(age).unwrap_or(BIN_COUNT);
        let mut evidence = ReturnEvidence::new(history, &self.pool, self.since, tuning);
        let learner = &mut self.learners[stage(history.idles)];
        for from in (0..BIN_COUNT).step_by(BLOCK).take_while(|from| *from <= end) {
            let signals = evidence.block(from);
            for bin in from.max(1)..(from + BLOCK).min(end + usize::from(returned)) {
                if bins::START[bin + 1] > counted {
                    let features = features(bin, &signals, &evidence, &self.pool);
                    learner.add(&features, returned && bin == end);
                }
            }
        }
    }
}
