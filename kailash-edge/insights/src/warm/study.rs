//! Learns a prior from the uses of hosts that were watched before.
//!
//! The keys of each host are halved. The idle times of all halves but one make the pool by which that one is judged, as it
//! would be on a host of its own; so the weights don't learn to trust what the pool only knows from the same keys.

use std::collections::HashMap;

use super::bins::RANGE;
use super::habits::Habits;
use super::pool::Pool;
use super::prior::Prior;
use super::trainer::Trainer;
use super::tuning::Tuning;

/// A use of a key in a tick: key, tick, and how many uses it had.
pub type Use = (u32, u32, u64);

/// The uses of one host, in order of time.
#[derive(Clone, Debug)]
pub struct Watched {
    /// At most one for each key and tick.
    pub uses: Vec<Use>,
    /// The tick until which it was watched.
    pub end: u32,
}

impl Prior {
    /// Learns from what hosts did.
    #[must_use]
    pub fn learn(hosts: &[Watched], tuning: &Tuning) -> Self {
        let half = |host: &Watched, odd| Watched {
            uses: host.uses.iter().filter(|(key, ..)| key % 2 == odd).copied().collect(),
            end: host.end,
        };
        let halves: Vec<_> = hosts.iter().flat_map(|host| [half(host, 0), half(host, 1)]).collect();
        let ignorant = Self::ignorant();
        let unlearnt = Tuning { learns: false, ..tuning.clone() };
        let pools: Vec<_> = halves.iter().map(|half| watch(half, &ignorant, &unlearnt).pool).collect();
        let without = |left_out: usize| {
            let mut all = Pool::new(tuning, &ignorant);
            let others = pools.iter().enumerate().filter(|(at, _)| *at != left_out);
            others.for_each(|(_, pool)| all.join(pool));
            all.smooth(tuning)
        };
        let judged = halves
            .iter()
            .enumerate()
            .map(|(at, half)| watch(half, &Self { hazards: without(at), ..ignorant.clone() }, tuning));
        let Some(all) = judged.reduce(Trainer::join) else {
            return ignorant;
        };
        let (weights, precision) = all.study();
        Self { weights, precision, hazards: without(usize::MAX) }
    }
}

/// Collects the idle times and trials of a host, without a fit.
fn watch(host: &Watched, prior: &Prior, tuning: &Tuning) -> Trainer {
    let (mut places, mut known) = (HashMap::new(), Vec::<Habits>::new());
    // As on a clock: the range of idle times lies before the first use.
    let at = |tick: u32| tick.saturating_add(RANGE);
    let first = host.uses.first().map_or(0, |(_, tick, _)| *tick);
    let mut trainer = Trainer::new(at(first), tuning, prior).collecting();
    for (key, tick, count) in &host.uses {
        let now = at(*tick);
        if trainer.is_due() {
            trainer.observe(known.iter(), known.len(), now, tuning);
        }
        match places.get(key).and_then(|place: &usize| known.get_mut(*place)) {
            Some(habits) if now > habits.last => {
                trainer.returned(habits, now, tuning);
                habits.used(now, *count, tuning);
            }
            Some(_) => {}
            None => {
                places.insert(*key, known.len());
                known.push(Habits::new(now, *count));
            }
        }
    }
    trainer.observe(known.iter(), known.len(), at(host.end), tuning);
    trainer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_hosts_did_is_expected_of_the_next() {
        // Sixty timers of seven minutes.
        let mut uses: Vec<Use> =
            (0..60).flat_map(|key| (0..40).map(move |n| (key, key % 7 + n * 7, 1))).collect();
        uses.sort_unstable_by_key(|(key, tick, _)| (*tick, *key));
        let prior = Prior::learn(&[Watched { uses, end: 290 }], &Tuning::default());
        assert!(prior.hazards[0][7] > 0.8 && prior.hazards[0][6] < 0.1, "{:?}", &prior.hazards[0][..10]);
        assert!(prior.weights.iter().all(Weights::is_sound));
    }

    #[test]
    fn without_hosts_nothing_is_learnt() {
        assert_eq!(Prior::learn(&[], &Tuning::default()), Prior::ignorant());
    }

    use super::super::model::Weights;
}
