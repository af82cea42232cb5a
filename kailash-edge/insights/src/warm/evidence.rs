//! What the habits of one key say about its next return, at the moment of a use.
//!
//! Its own idle times count by how well what came before them matches what came just now (prediction by partial matching,
//! Cleary and Witten, 1984): after idle times of 1, 1 and 1 the next may well be 27. Doublings of the idle time give a
//! smooth picture where single idle times are few.

use super::bins::{self, BLOCK, COUNT, OCTAVES};
use super::habits::{Habits, PHASES};
use super::math::{exp, ln, log_odds};
use super::pool::{self, Pool};
use super::tuning::Tuning;

/// How many idle times back a match is followed.
const DEPTH: usize = 4;
/// Log odds per bin that differ from key to key.
pub(super) const SIGNS: usize = 3;
/// Figures that are the same for all bins.
pub(super) const PLAIN: usize = 4;

/// The evidence for one decision.
pub(super) struct Evidence<'a> {
    tuning: &'a Tuning,
    /// The pool's level for the key.
    pub(super) level: usize,
    /// Weight of idle times that ended in each bin.
    ended: [f32; COUNT],
    /// Weight of idle times that reached the next bin.
    reached: f32,
    /// Chance of a return per tick, by doubling.
    coarse: [f32; OCTAVES],
    coarse_odds: [f32; OCTAVES],
    /// Uses in the phase of each of the next ticks, and how often each phase came by.
    rhythm: [f32; 64],
    passes: f32,
    /// Newness, burst, and the two time scales of the key: its rate and its newest idle time.
    pub(super) plain: [f32; PLAIN],
}

impl<'a> Evidence<'a> {
    /// Of `habits` as of their last use; `since` is the tick from which on uses were observed.
    pub(super) fn new(habits: &Habits, pool: &Pool, since: u32, tuning: &'a Tuning) -> Self {
        let level = pool::level(habits.idles);
        let (ended, reached) = matches(habits, tuning);
        let coarse: [f32; OCTAVES] = std::array::from_fn(|octave| {
            let expected = tuning.coarse_prior / pool.per_tick[level][octave];
            ((habits.ended[octave] + tuning.coarse_prior) / (habits.lasted[octave] + expected)).min(0.99)
        });
        let hours = (habits.last - habits.first) as f32 / PHASES as f32;
        let decay = tuning.hour_decay;
        let passes = (1.0 - exp(ln(decay) * hours)) / (1.0 - decay);
        let mean = habits.rate / PHASES as f32;
        let expected = tuning.rhythm_prior * (mean + 0.05) / (passes + 1.0);
        let mut phase = habits.last as usize % PHASES;
        let rhythm = std::array::from_fn(|_| {
            let uses = habits.phases[phase] + expected;
            phase = if phase + 1 == PHASES { 0 } else { phase + 1 };
            uses
        });
        let idles = habits.idles as f32;
        let rate = log_odds(idles + 0.5, (habits.last - since.min(habits.last)) as f32 + 30.0);
        let newest = if habits.idles == 0 { 0.0 } else { ln(habits.recent().0[0] as f32) };
        Self {
            tuning,
            level,
            ended,
            reached,
            coarse,
            coarse_odds: coarse.map(|chance| log_odds(chance, 1.0)),
            rhythm,
            passes: passes + tuning.rhythm_prior,
            plain: [1.0 / (1.0 + idles), habits.burst, rate, newest],
        }
    }

    /// The signs for the bins from `from` on: log odds of a return by matches, by rhythm and by doubling. Blocks must be
    /// asked for in order.
    pub(super) fn block(&mut self, from: usize) -> [[f32; BLOCK]; SIGNS] {
        let prior = self.tuning.match_prior;
        // From the second block on, each lies within one doubling.
        let octaves: [usize; BLOCK] = if from == 0 {
            std::array::from_fn(|step| usize::from(bins::OCTAVE[step]))
        } else {
            [usize::from(bins::OCTAVE[from]); BLOCK]
        };
        let (ended, widths) = (bins::lanes(&self.ended, from), bins::lanes(&bins::WIDTH, from));
        let expected = |step: usize| prior * (self.coarse[octaves[step]] * widths[step]).min(0.9);
        let mut matched = [0.0; BLOCK];
        if from > 0 && ended == [0.0; BLOCK] {
            // As in most blocks, no idle time ended here: one logarithm is enough.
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

/// The key's idle times by bin, weighted by how well what came before them matches what came just now; and their sum.
fn matches(habits: &Habits, tuning: &Tuning) -> ([f32; COUNT], f32) {
    let (recent, known) = habits.recent();
    let (mut ended, mut sum, mut faded) = ([0.0_f32; COUNT], 0.0, tuning.unmatched);
    for back in 0..known {
        let before = &recent[back + 1..known];
        let depth = before.iter().zip(&recent).take(DEPTH).take_while(|(a, b)| is_close(**a, **b)).count();
        let weight = if depth == 0 { faded } else { tuning.deeper_match[depth - 1] };
        faded *= tuning.match_decay;
        sum += weight;
        if let Some(bin) = bins::of(recent[back].unsigned_abs()) {
            let aside = tuning.smear * weight;
            ended[bin] += weight - 2.0 * aside;
            ended[(bin - 1).max(1)] += aside;
            ended[(bin + 1).min(COUNT - 1)] += aside;
        }
    }
    (ended, sum)
}

/// Idle times that one timer may have left; one tick is a burst, and only like itself.
fn is_close(a: i32, b: i32) -> bool {
    (a - b).abs() <= i32::from(a > 1 && b > 1) + a / 16
}
