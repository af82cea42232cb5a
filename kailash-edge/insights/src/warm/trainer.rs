//! Keeps pool and models up to date with a panel of the keys: at growing intervals, and never at more than a bounded cost.
//!
//! The panel is every nth key, at most 4096. Each bin that an idle time of the panel reaches becomes one trial, exactly once,
//! whether the key has come back or not. Otherwise the models would only learn from those that do come back.

use super::bins::{self, BLOCK, COUNT};
use super::evidence::Evidence;
use super::habits::Habits;
use super::learner::{Learner, Matrix};
use super::model::{Model, Weights, features};
use super::pool::Pool;
use super::prior::Prior;
use super::tuning::Tuning;

const PANEL: usize = 4096;
/// Uses before the first count, and at most between two.
const SOONEST: u64 = 16;
const LATEST: u64 = 1 << 20;
/// Models for keys with no, few and more idle times.
pub(super) const STAGES: usize = 3;

/// Pool and models, and what they learn from.
#[derive(Clone, Debug)]
pub(super) struct Trainer {
    pub(super) pool: Pool,
    models: [Model; STAGES],
    learners: [Learner; STAGES],
    /// Until where idle times that last have become trials.
    pub(super) counted: u32,
    /// First tick from which on uses were observed.
    pub(super) since: u32,
    uses: u64,
    next: u64,
    pub(super) fits: u64,
}

fn stage(idles: u32) -> usize {
    match idles {
        0 => 0,
        1..5 => 1,
        _ => 2,
    }
}

impl Trainer {
    pub(super) fn new(since: u32, tuning: &Tuning, prior: &Prior) -> Self {
        Self::resume(since, Pool::new(tuning, prior), prior.weights, &prior.precision, tuning)
    }

    /// One that goes on with the pool and the weights of another.
    pub(super) fn resume(
        since: u32,
        pool: Pool,
        priors: [Weights; STAGES],
        precision: &[Matrix; STAGES],
        tuning: &Tuning,
    ) -> Self {
        let models = priors.map(|weights| Model::new(weights, &pool));
        let learners =
            std::array::from_fn(|at| Learner::new(&priors[at], &precision[at], tuning.learn_strength));
        Self { pool, models, learners, counted: since, since, uses: 0, next: SOONEST, fits: 0 }
    }

    /// Whether the key at `place` of `keys` belongs to the panel.
    pub(super) fn observes(place: usize, keys: usize) -> bool {
        place.is_multiple_of(keys.div_ceil(PANEL).next_power_of_two())
    }

    /// The model for a key.
    pub(super) fn model(&self, habits: &Habits) -> &Model {
        &self.models[stage(habits.idles)]
    }

    /// What the models weigh.
    pub(super) fn weights(&self) -> [Weights; STAGES] {
        std::array::from_fn(|stage| self.models[stage].weights)
    }

    /// Learns from the return of a key of the panel; `habits` are those before it.
    pub(super) fn returned(&mut self, habits: &Habits, now: u32, tuning: &Tuning) {
        self.lesson(habits, now, true, tuning);
        self.pool.returned(habits.idles, now - habits.last);
    }

    /// Counts a use, and says whether it is time for [`Trainer::train`].
    pub(super) fn is_due(&mut self) -> bool {
        self.uses += 1;
        self.uses >= self.next
    }

    /// Learns from the idle times that still last, and fits the models anew; `keys` are known in all.
    pub(super) fn train<'a>(
        &mut self,
        panel: impl Iterator<Item = &'a Habits>,
        keys: usize,
        now: u32,
        tuning: &Tuning,
    ) {
        self.observe(panel, keys, now, tuning);
        self.fit();
    }

    /// One that keeps all trials until [`Trainer::study`].
    #[cfg(feature = "learn-prior")]
    pub(super) fn collecting(mut self) -> Self {
        self.learners.iter_mut().for_each(Learner::collect);
        self
    }

    /// Both together: idle times and trials.
    #[cfg(feature = "learn-prior")]
    pub(super) fn join(mut self, other: Self) -> Self {
        self.pool.join(&other.pool);
        self.learners.iter_mut().zip(other.learners).for_each(|(own, more)| own.join(more));
        self
    }

    /// Learns from the idle times that still last.
    pub(super) fn observe<'a>(
        &mut self,
        panel: impl Iterator<Item = &'a Habits>,
        keys: usize,
        now: u32,
        tuning: &Tuning,
    ) {
        // More keys than the panel holds bring more uses, but no more to learn from.
        let beyond = keys.saturating_sub(PANEL) as u64 * 8;
        self.next = self.uses + (self.uses / 8).max(beyond).clamp(SOONEST, LATEST);
        self.pool.recount();
        for habits in panel {
            let age = now.saturating_sub(habits.last);
            self.pool.lasts(habits.idles, age);
            self.lesson(habits, now, false, tuning);
        }
        self.counted = now;
        self.pool.refresh(tuning);
    }

    /// Fits the models to the trials since.
    fn fit(&mut self) {
        for (model, learner) in self.models.iter_mut().zip(&mut self.learners) {
            self.fits += u64::from(learner.learn());
            *model = Model::new(learner.weights(), &self.pool);
        }
    }

    /// What all trials together say that is to be believed beforehand: weights, and how certain they are.
    #[cfg(feature = "learn-prior")]
    pub(super) fn study(mut self) -> ([Weights; STAGES], [Matrix; STAGES]) {
        self.learners.iter_mut().for_each(Learner::study);
        (self.learners.each_ref().map(Learner::weights), self.learners.each_ref().map(Learner::precision))
    }

    /// Makes trials of the bins that an idle time reached since the last count. Busy keys are asked less often.
    fn lesson(&mut self, habits: &Habits, now: u32, returned: bool, tuning: &Tuning) {
        let every = (habits.idles + 1).div_ceil((tuning.lessons as u32).max(1)).next_power_of_two();
        if !tuning.learns || !habits.idles.is_multiple_of(every) {
            return;
        }
        let age = now.saturating_sub(habits.last);
        let counted = self.counted.saturating_sub(habits.last);
        let end = bins::of(age).unwrap_or(COUNT);
        let mut evidence = Evidence::new(habits, &self.pool, self.since, tuning);
        let learner = &mut self.learners[stage(habits.idles)];
        for from in (0..COUNT).step_by(BLOCK).take_while(|from| *from <= end) {
            let signs = evidence.block(from);
            for bin in from.max(1)..(from + BLOCK).min(end + usize::from(returned)) {
                if bins::BEGIN[bin + 1] > counted {
                    let features = features(bin, &signs, &evidence, &self.pool);
                    learner.add(&features, returned && bin == end);
                }
            }
        }
    }
}
