//! Pooled idle times of all keys, which provide the initial estimate for each single key.
//!
//! Idle times are grouped into levels by how many their key had before, because the second use of a key predicts little
//! about the hundredth. The idle times of a key are weighted by the inverse width of their level, so that busy keys do
//! not dominate. Keys that have not returned count as at risk up to their age (Kaplan and Meier, 1958). Without these
//! censored observations, every key would appear to return.

use serde::{Deserialize, Serialize};

use super::bins::{self, BIN_COUNT, OCTAVES};
use super::prior::Prior;
use super::serde_array;
use super::tuning::Tuning;

/// The number of levels: 0, 1..=2, 3..=6, 7..=14, 15..=30 and more previous idle times.
pub(super) const LEVELS: usize = 6;

/// Returns the level of a key with `idles` previous idle times.
pub(super) fn level(idles: u32) -> usize {
    (idles.saturating_add(1).ilog2() as usize).min(LEVELS - 1)
}

/// The idle times of one level.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct IdleHistogram {
    #[serde(with = "serde_array")]
    ended: [f32; BIN_COUNT],
    /// The idle times that are out of range.
    #[serde(with = "serde_array::scalar")]
    beyond: f32,
    /// The censored (still open) idle times by age, as of the latest count.
    #[serde(with = "serde_array")]
    lasting: [f32; BIN_COUNT],
}

impl IdleHistogram {
    const EMPTY: Self = Self { ended: [0.0; BIN_COUNT], beyond: 0.0, lasting: [0.0; BIN_COUNT] };

    #[cfg(feature = "learn-prior")]
    fn add(&mut self, other: &Self) {
        let sums = self.ended.iter_mut().chain(&mut self.lasting);
        sums.zip(other.ended.iter().chain(&other.lasting)).for_each(|(sum, addend)| *sum += addend);
        self.beyond += other.beyond;
    }

    /// Returns the probability of a return in each bin, given no earlier return. `prior` counts as `strength` idle
    /// times.
    fn hazards(&self, prior: &[f32; BIN_COUNT], strength: f32) -> [f32; BIN_COUNT] {
        let mut at_risk = self.beyond + strength;
        let mut hazards = [0.0; BIN_COUNT];
        for bin in (1..BIN_COUNT).rev() {
            // A censored idle time was at risk for half of its last bin.
            at_risk += self.ended[bin] + 0.5 * self.lasting[bin];
            hazards[bin] = ((self.ended[bin] + strength * prior[bin]) / at_risk).clamp(1e-5, 0.99);
            at_risk += 0.5 * self.lasting[bin];
        }
        hazards
    }
}

/// The idle times of all keys, and the hazards derived from them.
#[derive(Clone, Debug)]
pub(super) struct IdleTimePool {
    pub(super) levels: [IdleHistogram; LEVELS],
    /// The probability of a return in each bin, given no earlier return.
    pub(super) hazards: [[f32; BIN_COUNT]; LEVELS],
    /// The same probability per tick, for each octave.
    pub(super) per_tick: [[f32; OCTAVES]; LEVELS],
    /// The prior hazards.
    prior: [[f32; BIN_COUNT]; LEVELS],
}

impl IdleTimePool {
    pub(super) fn new(tuning: &Tuning, prior: &Prior) -> Self {
        Self::resume([IdleHistogram::EMPTY; LEVELS], tuning, prior)
    }

    /// Creates a pool from saved idle times.
    pub(super) fn resume(levels: [IdleHistogram; LEVELS], tuning: &Tuning, prior: &Prior) -> Self {
        let mut pool = Self {
            prior: prior.hazards,
            levels,
            hazards: [[0.0; BIN_COUNT]; LEVELS],
            per_tick: [[0.0; OCTAVES]; LEVELS],
        };
        pool.refresh(tuning);
        pool
    }

    /// Records that a key with `idles` previous idle times returned after `ticks`.
    pub(super) fn record_return(&mut self, idles: u32, ticks: u32) {
        let histogram = &mut self.levels[level(idles)];
        match bins::bin_of(ticks) {
            Some(bin) => histogram.ended[bin] += sample_weight(idles),
            None => histogram.beyond += sample_weight(idles),
        }
    }

    /// Clears the censored idle times before a new count.
    pub(super) fn clear_censored(&mut self) {
        self.levels.iter_mut().for_each(|histogram| histogram.lasting = [0.0; BIN_COUNT]);
    }

    /// Records that a key has been idle for `ticks` and has not returned yet.
    pub(super) fn record_censored(&mut self, idles: u32, ticks: u32) {
        self.levels[level(idles)].lasting[bins::bin_of(ticks).unwrap_or(BIN_COUNT - 1)] +=
            sample_weight(idles);
    }

    /// Returns the hazards of each level, shrunk towards those of all levels, which are shrunk towards a heavy tail.
    #[cfg(feature = "learn-prior")]
    pub(super) fn smooth(&self, tuning: &Tuning) -> [[f32; BIN_COUNT]; LEVELS] {
        let mut all = IdleHistogram::EMPTY;
        self.levels.iter().for_each(|histogram| all.add(histogram));
        let all = all.hazards(&super::prior::heavy_tail(), tuning.tail_strength);
        self.levels.each_ref().map(|level| level.hazards(&all, tuning.tail_strength))
    }

    /// Adds the idle times of another pool.
    #[cfg(feature = "learn-prior")]
    pub(super) fn merge(&mut self, other: &Self) {
        self.levels.iter_mut().zip(&other.levels).for_each(|(sum, addend)| sum.add(addend));
    }

    /// Recomputes the hazards of each level, shrunk towards the prior.
    pub(super) fn refresh(&mut self, tuning: &Tuning) {
        for level in 0..LEVELS {
            self.hazards[level] = self.levels[level].hazards(&self.prior[level], tuning.pool_strength);
            self.per_tick[level] = per_tick(&self.hazards[level]);
        }
    }
}

/// Returns the weight of one idle time, chosen so that each key contributes at most 1 to a level.
fn sample_weight(idles: u32) -> f32 {
    let level = level(idles);
    if level == LEVELS - 1 { 1.0 / (idles as f32 + 1.0) } else { 1.0 / (1 << level) as f32 }
}

fn per_tick(hazards: &[f32; BIN_COUNT]) -> [f32; OCTAVES] {
    let mut returns = [0.0; OCTAVES];
    let mut ticks = [0.0_f32; OCTAVES];
    let mut survival = 1.0;
    for (bin, hazard) in hazards.iter().enumerate().skip(1) {
        let octave = usize::from(bins::OCTAVE[bin]);
        returns[octave] += survival * hazard;
        ticks[octave] += survival * bins::WIDTH[bin];
        survival *= 1.0 - hazard;
    }
    std::array::from_fn(|octave| (returns[octave] / ticks[octave].max(1e-9)).clamp(1e-5, 0.99))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn censored_idle_times_lower_the_hazard() {
        let tuning = Tuning::default();
        let mut pool = IdleTimePool::new(&tuning, &Prior::untrained());
        (0..50).for_each(|_| pool.record_return(0, 10));
        pool.refresh(&tuning);
        let uncensored = pool.hazards[0][10];
        (0..50).for_each(|_| pool.record_censored(0, 500));
        pool.refresh(&tuning);
        assert!(
            uncensored > 0.6 && pool.hazards[0][10] < 0.6 * uncensored,
            "{uncensored} {}",
            pool.hazards[0][10]
        );
        pool.clear_censored();
        pool.refresh(&tuning);
        assert_eq!(pool.hazards[0][10], uncensored);
    }

    #[test]
    fn busy_key_contributes_no_more_than_others() {
        let sum: f32 = (15..31).map(sample_weight).sum();
        assert_eq!(sum, 1.0);
        assert!(sample_weight(u32::MAX) > 0.0);
    }
}
