//! What is remembered of one key: its last idle times, how long idle times last in general, and its minutes of the hour.
//!
//! The last idle times show patterns ("after 2 comes 28"). Counts per doubling of the idle time remember rare long gaps
//! of busy keys. The phases of an hour show timers, also several at once, since most periods divide an hour.

use serde::{Deserialize, Serialize};

use super::array;
use super::bins::OCTAVES;
use super::math::{exp, ln};
use super::tuning::Tuning;

/// How many ticks a rhythm has: an hour of minutes.
pub(super) const PHASES: usize = 60;
/// How many idle times are remembered one by one.
pub(super) const RECENT: usize = 32;

/// The habits of one key, in ticks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Habits {
    /// Tick of the first use.
    pub(super) first: u32,
    /// Tick of the newest use.
    pub(super) last: u32,
    /// How many idle times ended.
    pub(super) idles: u32,
    /// Logarithm of how many uses the newest tick had.
    pub(super) burst: f32,
    /// How many of the newest idle times are the same.
    streak: u32,
    /// The last idle times, in a ring.
    recent: [u16; RECENT],
    /// Idle times that ended in each doubling.
    #[serde(with = "array")]
    pub(super) ended: [f32; OCTAVES],
    /// Ticks that idle times spent in each doubling.
    #[serde(with = "array")]
    pub(super) lasted: [f32; OCTAVES],
    /// Uses in each phase of the hour; older ones count less.
    #[serde(with = "array")]
    pub(super) phases: [f32; PHASES],
    /// Their sum.
    pub(super) rate: f32,
}

impl Habits {
    /// Those of a key that was never used before.
    pub(super) fn new(now: u32, count: u64) -> Self {
        let mut phases = [0.0; PHASES];
        phases[now as usize % PHASES] = 1.0;
        Self {
            first: now,
            last: now,
            idles: 0,
            burst: burst(count),
            streak: 0,
            recent: [0; RECENT],
            ended: [0.0; OCTAVES],
            lasted: [0.0; OCTAVES],
            phases,
            rate: 1.0,
        }
    }

    /// Notes a use after an idle time; `now` is later than the last use.
    pub(super) fn used(&mut self, now: u32, count: u64, tuning: &Tuning) {
        let idle = now.saturating_sub(self.last).max(1);
        self.last = now;
        self.burst = burst(count);
        let fade = exp(ln(tuning.hour_decay) * idle as f32 / PHASES as f32);
        self.phases.iter_mut().for_each(|uses| *uses *= fade);
        self.phases[now as usize % PHASES] += 1.0;
        self.rate = self.rate * fade + 1.0;
        self.ended.iter_mut().chain(&mut self.lasted).for_each(|sum| *sum *= tuning.octave_decay);
        let top = (idle.ilog2() as usize).min(OCTAVES - 1);
        for octave in 0..=top {
            self.lasted[octave] += ((idle + 1).min(2 << octave) - (1 << octave)) as f32;
        }
        self.ended[top] += 1.0;
        let idle = u16::try_from(idle).unwrap_or(u16::MAX);
        let before = self.recent[(self.idles as usize + RECENT - 1) % RECENT];
        self.streak = if idle == before { self.streak.saturating_add(1) } else { 1 };
        self.recent[self.idles as usize % RECENT] = idle;
        self.idles = self.idles.saturating_add(1);
    }

    /// Whether the key goes on as it did for long, so that hardly anything new is to be learnt about its next return. Now
    /// and then this is false all the same.
    pub(super) fn is_steady(&self, steady: u32) -> bool {
        self.streak > steady && !self.streak.is_multiple_of(4)
    }

    /// Notes more uses in the tick of the last one.
    pub(super) fn used_again(&mut self, count: u64) {
        self.burst = burst(count).max(self.burst);
    }

    /// The remembered idle times, newest first, and how many there are.
    pub(super) fn recent(&self) -> ([i32; RECENT], usize) {
        let known = (self.idles as usize).min(RECENT);
        let newest = self.idles as usize + RECENT - 1;
        (std::array::from_fn(|back| i32::from(self.recent[(newest - back) % RECENT])), known)
    }

    /// Whether numbers read from outside can be worked with.
    pub(super) fn is_sound(&self, now: u32) -> bool {
        let newest = self.recent().0[0];
        self.first <= self.last
            && self.last <= now
            && self.burst.is_finite()
            && (self.idles == 0 || newest > 0)
    }
}

fn burst(count: u64) -> f32 {
    ln(1.0 + count as f32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_times_are_remembered_newest_first() {
        let mut habits = Habits::new(100, 1);
        for now in [103, 110, 170] {
            habits.used(now, 1, &Tuning::default());
        }
        let (recent, known) = habits.recent();
        assert_eq!((&recent[..known], habits.idles), ([60, 7, 3].as_slice(), 3));
    }

    #[test]
    fn only_the_last_idle_times_are_kept_one_by_one() {
        let mut habits = Habits::new(0, 1);
        let mut now = 0;
        for idle in 1..=100 {
            now += idle;
            habits.used(now, 1, &Tuning::default());
        }
        let (recent, known) = habits.recent();
        assert_eq!((recent[0], recent[RECENT - 1], known), (100, 69, RECENT));
    }
}
