//! The timers of a stage, and the time that they follow.

use std::{collections::BTreeSet, time::Duration};

use super::StageState;
use crate::{
    Value,
    exec::{Clock, ClockReading, SteadyTime, Timestamp},
};

/// The state key of the last reading of the clock. No stage's own key starts with NUL.
const CLOCK_KEY: &str = "\0clock";

/// Timers in the order of their due times, in microseconds since 1970.
///
/// A stage stores each due time in the [`StageState`] entry that it belongs to, and sets the timers again when it
/// [resumes](super::Stage::resume). State and timers are thus one checkpoint, and move together. It tells the runtime
/// through [`next_wake`](super::Stage::next_wake) when the first one is due.
///
/// Due times may be in any time base, such as that of the items. [`Timers::read`] provides one for waits, which does
/// not jump when the wall clock is set.
#[derive(Clone, Debug)]
pub struct Timers<K> {
    pending: BTreeSet<(i64, K)>,
    steady: SteadyTime,
}

impl<K> Default for Timers<K> {
    fn default() -> Self {
        Self { pending: BTreeSet::new(), steady: SteadyTime::default() }
    }
}

impl<K: Ord> Timers<K> {
    /// Sets a timer for `key`. A key may have several.
    pub fn set(&mut self, due: i64, key: K) {
        self.pending.insert((due, key));
    }

    /// Cancels the timer that was set with these arguments.
    pub fn cancel(&mut self, due: i64, key: K) {
        self.pending.remove(&(due, key));
    }

    /// Returns the due time of the first timer.
    #[must_use]
    pub fn next_due(&self) -> Option<i64> {
        self.pending.first().map(|(due, _)| *due)
    }

    /// Removes the first timer if it is due at `now`. Timers with the same due time fire in the order of their keys.
    pub fn pop_due(&mut self, now: i64) -> Option<(i64, K)> {
        self.next_due().filter(|due| *due <= now).and_then(|_| self.pending.pop_first())
    }

    /// Returns how long after `now` the first timer is due.
    #[must_use]
    pub fn until_next(&self, now: i64) -> Option<Duration> {
        self.next_due().map(|due| Duration::from_micros(due.saturating_sub(now).try_into().unwrap_or(0)))
    }

    /// Returns the present in wall-clock time and in steady time. `clock` must be the same each time.
    pub fn read(&mut self, clock: &dyn Clock) -> ClockReading {
        self.steady.read(clock)
    }

    /// Stores the steady time, which a stage does along with any change of a timer in that time.
    pub fn save_clock(&mut self, state: &mut StageState, clock: &dyn Clock) {
        let ClockReading { wall, steady } = self.read(clock);
        state.set(CLOCK_KEY, Value::list(vec![wall.unix_micros().into(), steady.unix_micros().into()]));
    }

    /// Continues the steady time that `state` holds. Downtime counts, unless the wall clock went back meanwhile.
    pub fn restore_clock(&mut self, state: &StageState, clock: &dyn Clock) {
        let saved = state.get(CLOCK_KEY).and_then(Value::as_list).unwrap_or_default();
        let mut times = saved.iter().filter_map(Value::as_i64).map(Timestamp::from_unix_micros);
        if let (Some(wall), Some(steady)) = (times.next(), times.next()) {
            let now = self.read(clock);
            self.steady.set(now, steady.after(now.wall.saturating_since(wall)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exec::ManualClock;

    fn clock_at(seconds: u64) -> ManualClock {
        let clock = ManualClock::default();
        clock.advance(Duration::from_secs(seconds));
        clock
    }

    #[test]
    fn timers_fire_by_due_time_and_then_by_key() {
        let mut timers = Timers::default();
        for (due, key) in [(30, "c"), (10, "b"), (10, "a"), (20, "cancelled")] {
            timers.set(due, key);
        }
        timers.cancel(20, "cancelled");
        assert_eq!(timers.until_next(4), Some(Duration::from_micros(6)));
        assert_eq!(std::iter::from_fn(|| timers.pop_due(29)).collect::<Vec<_>>(), [(10, "a"), (10, "b")]);
        assert_eq!(timers.until_next(31), Some(Duration::ZERO));
    }

    #[test]
    fn the_steady_time_includes_downtime_and_never_goes_back() {
        let mut state = StageState::default();
        Timers::<u8>::default().save_clock(&mut state, &clock_at(100));
        for (wall, expected) in [(160, 160), (5, 100)] {
            let clock = clock_at(wall);
            let mut timers = Timers::<u8>::default();
            timers.restore_clock(&state, &clock);
            assert_eq!(timers.read(&clock).steady.unix_millis(), expected * 1000);
        }
    }
}
