//! The usage history of one key: recent idle times, idle time counts per octave, and uses per minute of the hour.
//!
//! The recent idle times reveal sequences, such as 28 after 2. The counts per octave retain the rare long gaps of busy
//! keys. The phases of the hour reveal timers, even several at once, because most periods divide an hour.

use serde::{Deserialize, Serialize};

use super::bins::OCTAVES;
use super::math::{exp, ln};
use super::serde_array;
use super::tuning::Tuning;

/// The length of the rhythm in ticks: the minutes of an hour.
pub(super) const PHASES: usize = 60;
/// The number of idle times that are stored individually.
pub(super) const RECENT_IDLES: usize = 32;

/// The usage history of one key, in ticks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct KeyHistory {
    /// The tick of the first use.
    pub(super) first: u32,
    /// The tick of the newest use.
    pub(super) last: u32,
    /// The number of completed idle times.
    pub(super) idles: u32,
    /// The logarithm of the number of uses in the newest tick.
    pub(super) burst: f32,
    /// The number of consecutive equal idle times, up to the newest.
    streak: u32,
    /// The recent idle times, in a ring buffer.
    recent: [u16; RECENT_IDLES],
    /// The number of idle times that ended in each octave.
    #[serde(with = "serde_array")]
    pub(super) ended: [f32; OCTAVES],
    /// The ticks that idle times spent in each octave.
    #[serde(with = "serde_array")]
    pub(super) lasted: [f32; OCTAVES],
    /// The uses in each phase of the hour, with exponential decay.
    #[serde(with = "serde_array")]
    pub(super) phases: [f32; PHASES],
    /// The sum of `phases`.
    pub(super) rate: f32,
}

impl KeyHistory {
    /// Creates the history of a key at its first use.
    pub(super) fn new(now: u32, count: u64) -> Self {
        let mut phases = [0.0; PHASES];
        phases[now as usize % PHASES] = 1.0;
        Self {
            first: now,
            last: now,
            idles: 0,
            burst: burst(count),
            streak: 0,
            recent: [0; RECENT_IDLES],
            ended: [0.0; OCTAVES],
            lasted: [0.0; OCTAVES],
            phases,
            rate: 1.0,
        }
    }

    /// Records a use after an idle time. `now` must be later than the last use.
    pub(super) fn record_use(&mut self, now: u32, count: u64, tuning: &Tuning) {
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
        let previous = self.recent[(self.idles as usize + RECENT_IDLES - 1) % RECENT_IDLES];
        self.streak = if idle == previous { self.streak.saturating_add(1) } else { 1 };
        self.recent[self.idles as usize % RECENT_IDLES] = idle;
        self.idles = self.idles.saturating_add(1);
    }

    /// Returns whether the key has repeated the same idle time for so long that a new prediction would hardly differ.
    /// Returns false periodically even for such a key.
    pub(super) fn is_steady(&self, min_streak: u32) -> bool {
        self.streak > min_streak && !self.streak.is_multiple_of(4)
    }

    /// Records further uses in the same tick as the last one.
    pub(super) fn record_repeat(&mut self, count: u64) {
        self.burst = burst(count).max(self.burst);
    }

    /// Returns the stored idle times, newest first, and their number.
    pub(super) fn recent(&self) -> ([i32; RECENT_IDLES], usize) {
        let len = (self.idles as usize).min(RECENT_IDLES);
        let newest = self.idles as usize + RECENT_IDLES - 1;
        (std::array::from_fn(|back| i32::from(self.recent[(newest - back) % RECENT_IDLES])), len)
    }

    /// Returns whether a deserialized history is usable.
    pub(super) fn is_valid(&self, now: u32) -> bool {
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
    fn idle_times_are_returned_newest_first() {
        let mut history = KeyHistory::new(100, 1);
        for now in [103, 110, 170] {
            history.record_use(now, 1, &Tuning::default());
        }
        let (recent, len) = history.recent();
        assert_eq!((&recent[..len], history.idles), ([60, 7, 3].as_slice(), 3));
    }

    #[test]
    fn history_stores_only_the_recent_idle_times() {
        let mut history = KeyHistory::new(0, 1);
        let mut now = 0;
        for idle in 1..=100 {
            now += idle;
            history.record_use(now, 1, &Tuning::default());
        }
        let (recent, len) = history.recent();
        assert_eq!((recent[0], recent[RECENT_IDLES - 1], len), (100, 69, RECENT_IDLES));
    }
}
