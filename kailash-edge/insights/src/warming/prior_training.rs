//! Trains a prior on the usage traces of hosts.
//!
//! Training uses cross-validation. The keys of each trace are split in half, and each half is evaluated with a pool
//! built from all other halves. This matches the situation on a new host, and keeps the weights from overrating a pool
//! that contains the same keys.

use std::collections::HashMap;

use super::bins::RANGE_TICKS;
use super::key_history::KeyHistory;
use super::learner::WeightLearner;
use super::pool::IdleTimePool;
use super::prior::Prior;
use super::trainer::ModelTrainer;
use super::tuning::Tuning;

/// The uses of a key in one tick: key, tick and number of uses.
pub type Use = (u32, u32, u64);

/// The uses recorded on one host, in chronological order.
#[derive(Clone, Debug)]
pub struct UsageTrace {
    /// The uses, with at most one entry per key and tick.
    pub uses: Vec<Use>,
    /// The tick at which the recording ended.
    pub end: u32,
}

impl Prior {
    /// Trains a prior on `traces`.
    #[must_use]
    pub fn learn(traces: &[UsageTrace], tuning: &Tuning) -> Self {
        let half = |trace: &UsageTrace, odd| UsageTrace {
            uses: trace.uses.iter().filter(|(key, ..)| key % 2 == odd).copied().collect(),
            end: trace.end,
        };
        let halves: Vec<_> = traces.iter().flat_map(|trace| [half(trace, 0), half(trace, 1)]).collect();
        let untrained = Self::untrained();
        let frozen = Tuning { learns: false, ..tuning.clone() };
        let pools: Vec<_> = halves.iter().map(|half| replay(half, &untrained, &frozen).pool).collect();
        let hazards_without = |held_out: usize| {
            let mut all = IdleTimePool::new(tuning, &untrained);
            let others = pools.iter().enumerate().filter(|(index, _)| *index != held_out);
            others.for_each(|(_, pool)| all.merge(pool));
            all.smooth(tuning)
        };
        let trainers = halves.iter().enumerate().map(|(index, half)| {
            replay(half, &Self { hazards: hazards_without(index), ..untrained.clone() }, tuning)
        });
        let Some(all) = trainers.reduce(ModelTrainer::merge) else {
            return untrained;
        };
        let (weights, precision) = all.fit_offline(WeightLearner::fit_offline);
        Self { weights, precision, hazards: hazards_without(usize::MAX) }
    }

    /// Returns this prior with weights that are fitted to `trace`. One host has too few keys to learn them from nothing.
    pub(super) fn refined(&self, trace: &UsageTrace, tuning: &Tuning) -> Self {
        let (weights, precision) = replay(trace, self, tuning).fit_offline(WeightLearner::refine);
        Self { weights, precision, hazards: self.hazards }
    }
}

/// Collects the idle times and trials of a trace, without fitting a model.
fn replay(trace: &UsageTrace, prior: &Prior, tuning: &Tuning) -> ModelTrainer {
    let mut indices = HashMap::new();
    let mut histories = Vec::<KeyHistory>::new();
    // As in the tick clock, start one full range of idle times above zero.
    let shift = |tick: u32| tick.saturating_add(RANGE_TICKS);
    let first = trace.uses.first().map_or(0, |(_, tick, _)| *tick);
    let mut trainer = ModelTrainer::new(shift(first), tuning, prior).retain_all_trials();
    for (key, tick, count) in &trace.uses {
        let now = shift(*tick);
        if trainer.is_due() {
            trainer.observe(histories.iter(), histories.len(), now, tuning);
        }
        match indices.get(key).and_then(|index: &usize| histories.get_mut(*index)) {
            Some(history) if now > history.last => {
                trainer.record_return(history, now, tuning);
                history.record_use(now, *count, tuning);
            }
            Some(_) => {}
            None => {
                indices.insert(*key, histories.len());
                histories.push(KeyHistory::new(now, *count));
            }
        }
    }
    trainer.observe(histories.iter(), histories.len(), shift(trace.end), tuning);
    trainer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prior_learns_the_period_of_the_traces() {
        // Sixty timers with a period of seven minutes.
        let mut uses: Vec<Use> =
            (0..60).flat_map(|key| (0..40).map(move |n| (key, key % 7 + n * 7, 1))).collect();
        uses.sort_unstable_by_key(|(key, tick, _)| (*tick, *key));
        let prior = Prior::learn(&[UsageTrace { uses, end: 290 }], &Tuning::default());
        assert!(prior.hazards[0][7] > 0.8 && prior.hazards[0][6] < 0.1, "{:?}", &prior.hazards[0][..10]);
        assert!(prior.weights.iter().all(ModelWeights::is_valid));
    }

    #[test]
    fn prior_without_traces_is_untrained() {
        assert_eq!(Prior::learn(&[], &Tuning::default()), Prior::untrained());
    }

    use super::super::model::ModelWeights;
}
