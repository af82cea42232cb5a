//! The tuning parameters of the policy, grouped so that a test harness can vary them.

use serde::{Deserialize, Serialize};

/// The tuning parameters of the prediction. [`Tuning::default`] has the chosen values. A strength is the number of idle
/// times needed to outweigh the initial estimate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Tuning {
    /// The extra value of the first return of a new key, on top of the value of any return.
    pub first_return: f32,
    /// The extra value of a later return, which accounts for the cold start rate per key.
    pub rare_return: f32,
    /// The probability of a return per tick above which a key is worth keeping loaded, when the load exactly meets the
    /// budget.
    pub price: f32,
    /// The increase in the logarithm of the price per overspent share of the budget.
    pub gain: f32,
    /// The number of idle times after which `rare_return` is halved.
    pub settled: f32,
    /// The number of ticks after which the overspent share has half its full effect.
    pub settling: f64,
    /// The number of consecutive equal idle times above which a key counts as steady.
    pub steady: u32,
    /// The cost of a reload, in loaded ticks.
    pub reload: f32,
    /// The shortest time for which unloading is considered, in ticks.
    pub shortest_unload: u32,
    /// The weight of an idle time when one, two, three or four of its predecessors match.
    pub deeper_match: [f32; 4],
    /// The weight of the newest idle time when none of its predecessors match.
    pub unmatched: f32,
    /// The decay of that weight for each older idle time.
    pub match_decay: f32,
    /// The share of an idle time that is assigned to each neighboring bin.
    pub smear: f32,
    /// The strength of the per-octave estimate against individual idle times.
    pub match_prior: f32,
    /// The strength of the pool against the per-octave counts of a key.
    pub coarse_prior: f32,
    /// The strength of the mean rate of a key against its rhythm.
    pub rhythm_prior: f32,
    /// The decay factor of the per-octave counts, per idle time.
    pub octave_decay: f32,
    /// The decay factor of the rhythm counts, per hour.
    pub hour_decay: f32,
    /// The strength of the prior against the idle times of all keys.
    pub pool_strength: f32,
    /// The strength of a heavy tail against all keys, and of all keys against one level. Used only to train a prior.
    pub tail_strength: f32,
    /// Whether the signal weights are updated from observed uses. If false, the weights of the prior apply.
    pub learns: bool,
    /// The weight of the prior, relative to the number of trials that it was trained on.
    pub learn_strength: f32,
    /// The number of initial idle times of a key that are all used for training. Later ones are subsampled at a falling
    /// rate.
    pub lessons: f32,
    /// The mean idle time at which a key gets half of `rare_return`, in ticks. Busier keys get less. With 0, every key
    /// gets all of it.
    pub rare_idle: f32,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            first_return: 10.0,
            rare_return: 12.0,
            price: 0.03,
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
            rare_idle: 30.0,
        }
    }
}
