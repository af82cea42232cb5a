//! Derives the evidence about the next return of a key from its history, at the time of a use.
//!
//! Each past idle time is weighted by how well its predecessors match the most recent idle times (prediction by partial
//! matching, Cleary and Witten, 1984). For example, idle times of 1, 1 and 1 may predict one of 27. Counts per octave
//! provide a smooth estimate when there are few idle times.

use super::bins::{self, BIN_COUNT, BLOCK, OCTAVES};
use super::key_history::{KeyHistory, PHASES};
use super::math::{exp, ln, log_odds};
use super::pool::{self, IdleTimePool};
use super::tuning::Tuning;

/// The maximum number of idle times that a match compares.
const MAX_MATCH_DEPTH: usize = 4;
/// The number of signals: log odds that depend on both the key and the bin.
pub(super) const SIGNALS: usize = 3;
/// The number of features that depend only on the key.
pub(super) const KEY_FEATURES: usize = 4;

/// The evidence for one decision.
pub(super) struct ReturnEvidence<'a> {
    tuning: &'a Tuning,
    /// The level of the key in the pool.
    pub(super) level: usize,
    /// The weight of the idle times that ended in each bin.
    ended: [f32; BIN_COUNT],
    /// The weight of the idle times that reached the next bin.
    reached: f32,
    /// The probability of a return per tick, for each octave.
    coarse: [f32; OCTAVES],
    coarse_odds: [f32; OCTAVES],
    /// The uses in the phase of each upcoming tick, and how often each phase has occurred.
    rhythm: [f32; 64],
    passes: f32,
    /// Newness, burst size, and the two time scales of the key: its rate and its newest idle time.
    pub(super) key_features: [f32; KEY_FEATURES],
}

impl<'a> ReturnEvidence<'a> {
    /// Derives the evidence from `history` as of its last use. `since` is the tick at which observation started.
    pub(super) fn new(history: &KeyHistory, pool: &IdleTimePool, since: u32, tuning: &'a Tuning) -> Self {
        let level = pool::level(history.idles);
        let (ended, reached) = matches(history, tuning);
        let coarse: [f32; OCTAVES] = std::array::from_fn(|octave| {
            let expected = tuning.coarse_prior / pool.per_tick[level][octave];
            ((history.ended[octave] + tuning.coarse_prior) / (history.lasted[octave] + expected)).min(0.99)
        });
        let hours = (history.last - history.first) as f32 / PHASES as f32;
        let decay = tuning.hour_decay;
        let passes = (1.0 - exp(ln(decay) * hours)) / (1.0 - decay);
        let mean = history.rate / PHASES as f32;
        let expected = tuning.rhythm_prior * (mean + 0.05) / (passes + 1.0);
        let mut phase = history.last as usize % PHASES;
        let rhythm = std::array::from_fn(|_| {
            let uses = history.phases[phase] + expected;
            phase = if phase + 1 == PHASES { 0 } else { phase + 1 };
            uses
        });
        let idles = history.idles as f32;
        let rate = log_odds(idles + 0.5, (history.last - since.min(history.last)) as f32 + 30.0);
        let newest = if history.idles == 0 { 0.0 } else { ln(history.recent().0[0] as f32) };
        Self {
            tuning,
            level,
            ended,
            reached,
            coarse,
            coarse_odds: coarse.map(|probability| log_odds(probability, 1.0)),
            rhythm,
            passes: passes + tuning.rhythm_prior,
            key_features: [1.0 / (1.0 + idles), history.burst, rate, newest],
        }
    }

    /// Returns the signals for the block of bins that starts at `from`: the log odds of a return by match, rhythm and
    /// octave. The caller must request the blocks in order.
    pub(super) fn block(&mut self, from: usize) -> [[f32; BLOCK]; SIGNALS] {
        let prior = self.tuning.match_prior;
        // Every block except the first is within a single octave.
        let octaves: [usize; BLOCK] = if from == 0 {
            std::array::from_fn(|step| usize::from(bins::OCTAVE[step]))
        } else {
            [usize::from(bins::OCTAVE[from]); BLOCK]
        };
        let ended = bins::lanes(&self.ended, from);
        let widths = bins::lanes(&bins::WIDTH, from);
        let expected = |step: usize| prior * (self.coarse[octaves[step]] * widths[step]).min(0.9);
        let mut matched = [0.0; BLOCK];
        if from > 0 && ended == [0.0; BLOCK] {
            // No idle time ended in this block, which is the common case, so one logarithm is enough.
            matched = [log_odds(expected(0), self.reached.max(0.0) + prior); BLOCK];
        } else {
            let mut reached = [0.0; BLOCK];
            for (reached, ended) in reached.iter_mut().zip(ended) {
                *reached = self.reached.max(0.0) + prior;
                self.reached -= ended;
            }
            let expected: [f32; BLOCK] = std::array::from_fn(expected);
            for step in 0..BLOCK {
                matched[step] = log_odds(ended[step] + expected[step], reached[step]);
            }
        }
        let mut rhythm = [0.0; BLOCK];
        if from + BLOCK <= self.rhythm.len() {
            let uses = bins::lanes(&self.rhythm, from);
            for step in 0..BLOCK {
                rhythm[step] = log_odds(uses[step], self.passes.max(uses[step]));
            }
        }
        [matched, rhythm, octaves.map(|octave| self.coarse_odds[octave])]
    }
}

/// Returns the idle times of the key per bin, and their total weight. Each is weighted by how well its predecessors
/// match the most recent idle times.
fn matches(history: &KeyHistory, tuning: &Tuning) -> ([f32; BIN_COUNT], f32) {
    let (recent, len) = history.recent();
    let mut ended = [0.0_f32; BIN_COUNT];
    let mut sum = 0.0;
    let mut unmatched_weight = tuning.unmatched;
    for back in 0..len {
        let before = &recent[back + 1..len];
        let depth =
            before.iter().zip(&recent).take(MAX_MATCH_DEPTH).take_while(|(a, b)| is_close(**a, **b)).count();
        let weight = if depth == 0 { unmatched_weight } else { tuning.deeper_match[depth - 1] };
        unmatched_weight *= tuning.match_decay;
        sum += weight;
        if let Some(bin) = bins::bin_of(recent[back].unsigned_abs()) {
            let smeared = tuning.smear * weight;
            ended[bin] += weight - 2.0 * smeared;
            ended[(bin - 1).max(1)] += smeared;
            ended[(bin + 1).min(BIN_COUNT - 1)] += smeared;
        }
    }
    (ended, sum)
}

/// Returns whether two idle times could come from the same timer. An idle time of one tick is a burst and matches only
/// itself.
fn is_close(a: i32, b: i32) -> bool {
    (a - b).abs() <= i32::from(a > 1 && b > 1) + a / 16
}
