//! A monotonic tick counter, derived from timestamps that may jump.
//!
//! A slightly late use retains its own tick. If the clock is set back by more than the range of idle times, counting
//! continues from the current tick. A forward jump counts as little more than that range, because all keys are unloaded
//! by then.

use serde::{Deserialize, Serialize};

use super::bins::RANGE_TICKS;
use super::key_history::PHASES;

/// Converts microseconds since the Unix epoch to ticks since the first use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TickClock {
    tick_micros: i64,
    /// The newest timestamp, in whole ticks since the Unix epoch.
    newest: Option<i64>,
    now: u32,
}

impl TickClock {
    pub(super) fn new(tick_micros: i64) -> Self {
        Self { tick_micros: tick_micros.max(1), newest: None, now: 0 }
    }

    /// Returns the tick of the newest use.
    pub(super) fn now(&self) -> u32 {
        self.now
    }

    /// Returns whether both clocks have the same tick length.
    pub(super) fn has_same_tick(&self, other: &Self) -> bool {
        self.tick_micros == other.tick_micros
    }

    /// Returns the tick of a use at `at`. Only a late use gets a tick before [`TickClock::now`].
    pub(super) fn tick(&mut self, at: i64) -> u32 {
        let tick = at.div_euclid(self.tick_micros);
        let Some(newest) = self.newest.replace(tick) else {
            // Start one full range of idle times above zero, so that late uses also get a valid tick.
            let phase = tick.rem_euclid(PHASES as i64) as u32;
            self.now = RANGE_TICKS.next_multiple_of(PHASES as u32) + phase;
            return self.now;
        };
        let range = i64::from(RANGE_TICKS);
        let step = tick.saturating_sub(newest);
        if step <= -range {
            return self.now;
        }
        if step < 0 {
            self.newest = Some(newest);
            return self.now.saturating_sub(step.unsigned_abs() as u32);
        }
        // Preserve the phase within the hour.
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
    fn clock_advances_in_whole_ticks() {
        let mut clock = TickClock::new(MINUTE);
        let first = clock.tick(7 * MINUTE);
        assert_eq!(first % 60, 7);
        assert_eq!(clock.tick(10 * MINUTE - 1) - first, 2);
        assert_eq!(clock.tick(8 * MINUTE) - first, 1, "a late use retains its own tick");
        assert_eq!(clock.now() - first, 2);
    }

    #[test]
    fn clock_keeps_advancing_after_jumps_in_both_directions() {
        let mut clock = TickClock::new(MINUTE);
        let first = clock.tick(0);
        let jumped = clock.tick(i64::MAX);
        assert!(jumped - first < 2 * RANGE_TICKS);
        let back = clock.tick(i64::MIN);
        assert_eq!(back, jumped);
        assert_eq!(clock.tick(i64::MIN + 5 * MINUTE) - back, 5);
    }
}
