//! Ticks that only go forward, from clocks that may not.
//!
//! A use that comes a little late keeps its place in time. A clock set back by more than the range of idle times starts
//! anew where time stands, and a leap forward counts as little more than that range: what was loaded then is long gone.

use serde::{Deserialize, Serialize};

use super::bins::RANGE;
use super::habits::PHASES;

/// Turns microseconds since the Unix epoch into ticks since the first use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Clock {
    tick_micros: i64,
    /// The newest stamp, in whole ticks of the outer clock.
    newest: Option<i64>,
    now: u32,
}

impl Clock {
    pub(super) fn new(tick_micros: i64) -> Self {
        Self { tick_micros: tick_micros.max(1), newest: None, now: 0 }
    }

    /// The tick of the newest use.
    pub(super) fn now(&self) -> u32 {
        self.now
    }

    /// Whether both have ticks of the same length.
    pub(super) fn has_tick_of(&self, other: &Self) -> bool {
        self.tick_micros == other.tick_micros
    }

    /// The tick of a use at `at`. Earlier than [`Clock::now`] only for one that comes late.
    pub(super) fn tick(&mut self, at: i64) -> u32 {
        let tick = at.div_euclid(self.tick_micros);
        let Some(newest) = self.newest.replace(tick) else {
            // The range of idle times lies before the first use, so that late ones have a place.
            let phase = tick.rem_euclid(PHASES as i64) as u32;
            self.now = RANGE.next_multiple_of(PHASES as u32) + phase;
            return self.now;
        };
        let range = i64::from(RANGE);
        let step = tick.saturating_sub(newest);
        if step <= -range {
            return self.now;
        }
        if step < 0 {
            self.newest = Some(newest);
            return self.now.saturating_sub(step.unsigned_abs() as u32);
        }
        // The place within the hour stays right.
        let step = if step <= range { step } else { range + (step - range) % PHASES as i64 };
        self.now = self.now.saturating_add(step as u32);
        self.now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000_000;

    #[test]
    fn time_goes_on_in_whole_ticks() {
        let mut clock = Clock::new(MINUTE);
        let first = clock.tick(7 * MINUTE);
        assert_eq!(first % 60, 7);
        assert_eq!(clock.tick(10 * MINUTE - 1) - first, 2);
        assert_eq!(clock.tick(8 * MINUTE) - first, 1, "a late use keeps its place");
        assert_eq!(clock.now() - first, 2);
    }

    #[test]
    fn a_clock_that_leaps_or_is_set_back_does_not_stop_time() {
        let mut clock = Clock::new(MINUTE);
        let first = clock.tick(0);
        let leapt = clock.tick(i64::MAX);
        assert!(leapt - first < 2 * RANGE);
        let back = clock.tick(i64::MIN);
        assert_eq!(back, leapt);
        assert_eq!(clock.tick(i64::MIN + 5 * MINUTE) - back, 5);
    }
}
