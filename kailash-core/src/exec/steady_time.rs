//! The steady clock for waits. It does not jump when the wall clock is set, so a wait keeps its duration.
//!
//! Nodes name the end of a wait in wall-clock time. The runtime converts it to steady time when the node is suspended, and
//! the journal stores that. Both times are equal until the wall clock jumps.

use std::time::Duration;

use super::{Clock, Monotonic, Timestamp};
use crate::node::Wake;

/// A smaller change of the wall clock against the monotonic one is drift, which the steady time follows.
const MAX_DRIFT_MICROS: i64 = 100_000;

/// A smaller difference between wall-clock time and steady time is ignored for display.
const MIN_SHOWN_SKEW_MICROS: i64 = 1_000_000;

/// One moment in wall-clock time and in steady time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClockReading {
    /// The time that nodes see.
    pub wall: Timestamp,
    /// The time that deadlines are compared with.
    pub steady: Timestamp,
}

impl ClockReading {
    /// Creates a reading of both clocks.
    #[must_use]
    pub const fn new(wall: Timestamp, steady: Timestamp) -> Self {
        Self { wall, steady }
    }

    /// Returns how far the steady time is ahead of the wall clock, in microseconds.
    #[must_use]
    pub fn skew_micros(self) -> i64 {
        self.steady.unix_micros() - self.wall.unix_micros()
    }

    /// Converts a deadline to wall-clock time for display.
    #[must_use]
    pub fn to_wall(self, deadline: Timestamp) -> Timestamp {
        let skew = self.skew_micros();
        if skew.abs() < MIN_SHOWN_SKEW_MICROS { deadline } else { shift(deadline, -skew) }
    }

    /// Converts the time in `wake` to steady time.
    #[doc(hidden)]
    pub fn to_steady(self, wake: &mut Wake) {
        if let Wake::At(at) | Wake::Either { at, .. } = wake {
            *at = shift(*at, self.skew_micros());
        }
    }
}

/// Derives a steady time from a [`Clock`]: the wall-clock time without its jumps. By default it starts at the wall-clock
/// time of the first reading.
#[derive(Clone, Copy, Debug, Default)]
pub struct SteadyTime {
    /// Wall-clock time minus monotonic time at the last reading, and the uncertainty of that.
    origin: Option<(i64, i64)>,
    skew_micros: i64,
}

impl SteadyTime {
    /// Reads `clock`, which must be the same each time.
    pub fn read(&mut self, clock: &dyn Clock) -> ClockReading {
        // The thread may be descheduled between two clocks; that must not count as a jump.
        let before = clock.monotonic();
        let wall = clock.now();
        let after = clock.monotonic();
        let origin = wall.unix_micros() - micros(before.saturating_since(Monotonic::default()));
        let uncertainty = micros(after.saturating_since(before));
        if let Some((last, last_uncertainty)) = self.origin.replace((origin, uncertainty))
            && (origin - last).abs() > MAX_DRIFT_MICROS + uncertainty + last_uncertainty
        {
            self.skew_micros -= origin - last;
        }
        ClockReading { wall, steady: shift(wall, self.skew_micros) }
    }

    /// Sets the steady time as of `reading`, the last one, to `steady`.
    pub fn set(&mut self, reading: ClockReading, steady: Timestamp) {
        self.skew_micros = ClockReading { steady, ..reading }.skew_micros();
    }
}

fn micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}

fn shift(at: Timestamp, micros: i64) -> Timestamp {
    if micros == 0 { at } else { Timestamp::from_unix_micros(at.unix_micros().saturating_add(micros)) }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, Ordering};

    use super::*;
    use crate::exec::ManualClock;

    #[derive(Default)]
    struct SettableClock(ManualClock, AtomicI64);

    impl Clock for SettableClock {
        fn now(&self) -> Timestamp {
            shift(self.0.now(), self.1.load(Ordering::SeqCst) * 1000)
        }

        fn monotonic(&self) -> Monotonic {
            self.0.monotonic()
        }
    }

    #[test]
    fn steady_time_ignores_jumps_and_follows_drift() {
        let clock = SettableClock::default();
        let mut time = SteadyTime::default();
        let errors = [0, 3_600_000, 0, -3_600_000, 1_800_000_000_000, 1_800_000_000_020];
        let steady = errors.map(|error| {
            clock.1.store(error, Ordering::SeqCst);
            clock.0.advance(Duration::from_secs(1));
            time.read(&clock).steady.unix_millis()
        });
        assert_eq!(steady, [1000, 2000, 3000, 4000, 5000, 6020]);
    }

    #[test]
    fn a_deadline_is_stored_in_steady_time_and_shown_in_wall_clock_time() {
        let at = Timestamp::from_unix_millis;
        let reading = ClockReading::new(at(50_000), at(10_000));
        let mut wake = Wake::Either { signal: "go".into(), at: at(55_000) };
        reading.to_steady(&mut wake);
        assert_eq!(wake.at(), Some(at(15_000)));
        assert_eq!(reading.to_wall(at(15_000)), at(55_000));
    }
}
