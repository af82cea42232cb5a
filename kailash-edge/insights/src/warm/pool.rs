//! What the idle times of all keys look like: the first guess for each single one.
//!
//! Idle times are pooled by how many their key had before, because the second use of a key says little about the hundredth.
//! A key adds at most as much to a level as that level is wide, so that busy keys do not outvote the others. Keys that have
//! not come back count among those at risk up to their age (Kaplan and Meier, 1958): without them one would believe that
//! everything returns.

use serde::{Deserialize, Serialize};

use super::array;
use super::bins::{self, COUNT, OCTAVES};
use super::prior::Prior;
use super::tuning::Tuning;

/// How many levels there are: 0, 1..=2, 3..=6, 7..=14, 15..=30 and more idle times before.
pub(super) const LEVELS: usize = 6;

/// The level of a key that had `idles` idle times.
pub(super) fn level(idles: u32) -> usize {
    (idles.saturating_add(1).ilog2() as usize).min(LEVELS - 1)
}

/// Idle times of one level.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Idles {
    #[serde(with = "array")]
    ended: [f32; COUNT],
    /// Those out of range.
    #[serde(with = "array::one")]
    beyond: f32,
    /// Those that still last, by age, at the newest count.
    #[serde(with = "array")]
    lasting: [f32; COUNT],
}

impl Idles {
    const NONE: Self = Self { ended: [0.0; COUNT], beyond: 0.0, lasting: [0.0; COUNT] };

    #[cfg(feature = "learn-prior")]
    fn add(&mut self, other: &Self) {
        let sums = self.ended.iter_mut().chain(&mut self.lasting);
        sums.zip(other.ended.iter().chain(&other.lasting)).for_each(|(sum, more)| *sum += more);
        self.beyond += other.beyond;
    }

    /// Chance of a return in each bin, given none before; as if `strength` idle times had shown those of `towards`.
    fn hazards(&self, towards: &[f32; COUNT], strength: f32) -> [f32; COUNT] {
        let mut at_risk = self.beyond + strength;
        let mut hazards = [0.0; COUNT];
        for bin in (1..COUNT).rev() {
            // Those whose age lies in a bin were at risk for half of it.
            at_risk += self.ended[bin] + 0.5 * self.lasting[bin];
            hazards[bin] = ((self.ended[bin] + strength * towards[bin]) / at_risk).clamp(1e-5, 0.99);
            at_risk += 0.5 * self.lasting[bin];
        }
        hazards
    }
}

/// The idle times of all keys, and the hazards that follow from them.
#[derive(Clone, Debug)]
pub(super) struct Pool {
    pub(super) levels: [Idles; LEVELS],
    /// Chance of a return in each bin, given none before.
    pub(super) hazards: [[f32; COUNT]; LEVELS],
    /// The same per tick, by doubling.
    pub(super) per_tick: [[f32; OCTAVES]; LEVELS],
    /// The hazards believed before.
    prior: [[f32; COUNT]; LEVELS],
}

impl Pool {
    pub(super) fn new(tuning: &Tuning, prior: &Prior) -> Self {
        Self::resume([Idles::NONE; LEVELS], tuning, prior)
    }

    /// One that goes on with the idle times of another.
    pub(super) fn resume(levels: [Idles; LEVELS], tuning: &Tuning, prior: &Prior) -> Self {
        let mut pool = Self {
            prior: prior.hazards,
            levels,
            hazards: [[0.0; COUNT]; LEVELS],
            per_tick: [[0.0; OCTAVES]; LEVELS],
        };
        pool.refresh(tuning);
        pool
    }

    /// Notes that a key with `idles` idle times before returned after `ticks`.
    pub(super) fn returned(&mut self, idles: u32, ticks: u32) {
        let sums = &mut self.levels[level(idles)];
        match bins::of(ticks) {
            Some(bin) => sums.ended[bin] += share(idles),
            None => sums.beyond += share(idles),
        }
    }

    /// Begins to count anew which idle times still last.
    pub(super) fn recount(&mut self) {
        self.levels.iter_mut().for_each(|sums| sums.lasting = [0.0; COUNT]);
    }

    /// Notes that a key has been idle for `ticks` and still is.
    pub(super) fn lasts(&mut self, idles: u32, ticks: u32) {
        self.levels[level(idles)].lasting[bins::of(ticks).unwrap_or(COUNT - 1)] += share(idles);
    }

    /// Hazards of each level, drawn towards those of all levels, drawn towards a heavy tail.
    #[cfg(feature = "learn-prior")]
    pub(super) fn smooth(&self, tuning: &Tuning) -> [[f32; COUNT]; LEVELS] {
        let mut all = Idles::NONE;
        self.levels.iter().for_each(|sums| all.add(sums));
        let all = all.hazards(&super::prior::tail(), tuning.tail_strength);
        self.levels.each_ref().map(|level| level.hazards(&all, tuning.tail_strength))
    }

    /// Adds the idle times of another.
    #[cfg(feature = "learn-prior")]
    pub(super) fn join(&mut self, other: &Self) {
        self.levels.iter_mut().zip(&other.levels).for_each(|(sum, more)| sum.add(more));
    }

    /// Works out the hazards: those of a level, drawn towards what was believed before.
    pub(super) fn refresh(&mut self, tuning: &Tuning) {
        for level in 0..LEVELS {
            self.hazards[level] = self.levels[level].hazards(&self.prior[level], tuning.pool_strength);
            self.per_tick[level] = per_tick(&self.hazards[level]);
        }
    }
}

/// What one idle time of a key counts, so that a level takes at most one in all from each key.
fn share(idles: u32) -> f32 {
    let level = level(idles);
    if level == LEVELS - 1 { 1.0 / (idles as f32 + 1.0) } else { 1.0 / (1 << level) as f32 }
}

fn per_tick(hazards: &[f32; COUNT]) -> [f32; OCTAVES] {
    let (mut returns, mut ticks, mut alive) = ([0.0; OCTAVES], [0.0_f32; OCTAVES], 1.0);
    for (bin, hazard) in hazards.iter().enumerate().skip(1) {
        let octave = usize::from(bins::OCTAVE[bin]);
        returns[octave] += alive * hazard;
        ticks[octave] += alive * bins::WIDTH[bin];
        alive *= 1.0 - hazard;
    }
    std::array::from_fn(|octave| (returns[octave] / ticks[octave].max(1e-9)).clamp(1e-5, 0.99))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_does_not_return_lowers_the_hazard() {
        let tuning = Tuning::default();
        let mut pool = Pool::new(&tuning, &Prior::ignorant());
        (0..50).for_each(|_| pool.returned(0, 10));
        pool.refresh(&tuning);
        let hopeful = pool.hazards[0][10];
        (0..50).for_each(|_| pool.lasts(0, 500));
        pool.refresh(&tuning);
        assert!(hopeful > 0.6 && pool.hazards[0][10] < 0.6 * hopeful, "{hopeful} {}", pool.hazards[0][10]);
        pool.recount();
        pool.refresh(&tuning);
        assert_eq!(pool.hazards[0][10], hopeful);
    }

    #[test]
    fn a_busy_key_adds_no_more_than_others() {
        let sum: f32 = (15..31).map(share).sum();
        assert_eq!(sum, 1.0);
        assert!(share(u32::MAX) > 0.0);
    }
}
