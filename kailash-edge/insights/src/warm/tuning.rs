//! The constants of the prediction, in one place so that a harness can vary them; [`Tuning::default`] is what was chosen.

use serde::{Deserialize, Serialize};

/// Constants of the prediction. Strengths are in idle times: how many it takes to outweigh the first guess.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Tuning {
    /// Worth of the first return of a new key, above that of any return.
    pub first_return: f32,
    /// Worth of a later return above that of any: each key's own share of cold starts counts.
    pub rare_return: f32,
    /// Chance of a return per tick from which on staying loaded pays, while the budget is kept exactly.
    pub price: f32,
    /// How much the logarithm of the price rises with the share of the budget that is overspent.
    pub gain: f32,
    /// Idle times after which only half of that is left.
    pub settled: f32,
    /// Ticks until the share overspent counts half.
    pub settling: f64,
    /// So many equal idle times in a row are a steady pace.
    pub steady: u32,
    /// Cost of loading once more, in loaded ticks.
    pub reload: f32,
    /// Shortest time for which unloading is considered, in ticks.
    pub shortest_unload: u32,
    /// Weight of an idle time by how many idle times before it match: one, two, three, four.
    pub deeper_match: [f32; 4],
    /// Weight of the newest idle time when nothing before it matches.
    pub unmatched: f32,
    /// How much less each older one weighs then.
    pub match_decay: f32,
    /// Share of an idle time that goes to each neighbouring bin.
    pub smear: f32,
    /// Strength of the smooth picture against single idle times.
    pub match_prior: f32,
    /// Strength of the pool against a key's own doublings.
    pub coarse_prior: f32,
    /// Strength of a key's mean rate against its rhythm.
    pub rhythm_prior: f32,
    /// What is left of a doubling's counts after one more idle time.
    pub octave_decay: f32,
    /// What is left of the rhythm's counts after one more hour.
    pub hour_decay: f32,
    /// Strength of what was learnt beforehand against the idle times of all keys.
    pub pool_strength: f32,
    /// Strength of a heavy tail against all keys, and of all keys against those of a level, where a prior is learnt.
    pub tail_strength: f32,
    /// Whether the weights of the signs are learnt from own uses; otherwise those learnt beforehand decide.
    pub learns: bool,
    /// How much the weights learnt beforehand count, against as many trials as they were learnt from.
    pub learn_strength: f32,
    /// Idle times of a key that are all learnt from; of later ones ever fewer.
    pub lessons: f32,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            first_return: 10.0,
            rare_return: 12.0,
            price: 0.042,
            gain: 6.0,
            settled: 6.0,
            settling: 1440.0,
            steady: 4,
            reload: 0.5,
            shortest_unload: 2,
            deeper_match: [1.0, 2.0, 4.0, 8.0],
            unmatched: 0.3,
            match_decay: 0.98,
            smear: 0.001,
            match_prior: 0.7,
            coarse_prior: 1.5,
            rhythm_prior: 3.0,
            octave_decay: 0.99,
            hour_decay: 0.9,
            pool_strength: 8.0,
            tail_strength: 3.0,
            learns: true,
            learn_strength: 1.0,
            lessons: 5.0,
        }
    }
}
