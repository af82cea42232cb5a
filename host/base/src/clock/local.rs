//! Computes the steady time of one host across restarts, and the age of its runs. Does no I/O.
//!
//! While the process runs, the monotonic clock measures time. Only the wall clock can measure the downtime between two
//! processes; a downtime that would be negative counts as zero.

use std::time::Duration;

use kailash_core::exec::{Clock, Monotonic, Timestamp};
pub use kailash_nodes_kit::timetable::is_set;
use kailash_runtime::{ClockReading, SteadyTime};
use serde::{Deserialize, Serialize};

/// A smaller change of the skew does not count as a jump.
const JUMP_TOLERANCE_MICROS: u64 = 500_000;
const FORMAT: u32 = 1;

/// The state that the next process needs to continue the steady time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ClockCheckpoint {
    format: u32,
    /// The steady time of the checkpoint.
    steady: Timestamp,
    /// Steady time minus wall-clock time when the wall clock was last set; none if the downtime cannot be measured.
    skew_micros: Option<i64>,
}

impl ClockCheckpoint {
    pub(super) const fn without_skew(at: Timestamp) -> Self {
        Self { format: FORMAT, steady: at, skew_micros: Some(0) }
    }

    /// Returns the same moment with the steady time reset to the wall-clock time, or `None` if they are equal.
    pub(super) fn reset(self) -> Option<Self> {
        let skew = self.skew_micros;
        (skew != Some(0)).then(|| Self::without_skew(shift(self.steady, skew.unwrap_or(0).saturating_neg())))
    }

    /// Returns the wall-clock time of the checkpoint, if the clock was set.
    pub(super) fn wall(self) -> Option<Timestamp> {
        Some(shift(self.steady, self.skew_micros?.saturating_neg())).filter(|wall| is_set(*wall))
    }

    pub(super) fn has_skew_of(self, other: Self) -> bool {
        match (self.skew_micros, other.skew_micros) {
            (Some(own), Some(other)) => own.abs_diff(other) < JUMP_TOLERANCE_MICROS,
            (own, other) => own == other,
        }
    }
}

/// The steady time of a host.
#[derive(Debug)]
pub(super) struct LocalTime {
    steady: SteadyTime,
    /// The skew of the checkpoint, until the wall clock is set and the downtime is added.
    pending_skew: Option<i64>,
    /// The lowest recent value of wall-clock time minus uptime, and the uptime at which it was last seen.
    lowest_origin: Option<(i64, Duration)>,
}

impl LocalTime {
    pub(super) fn resume(checkpoint: ClockCheckpoint, clock: &dyn Clock) -> Self {
        let mut steady = SteadyTime::default();
        let reading = steady.read(clock);
        steady.set(reading, checkpoint.steady);
        let mut time = Self { steady, pending_skew: checkpoint.skew_micros, lowest_origin: None };
        time.read(clock);
        time
    }

    pub(super) fn read(&mut self, clock: &dyn Clock) -> ClockReading {
        let mut reading = self.steady.read(clock);
        if !is_set(reading.wall) {
            return reading;
        }
        if let Some(skew) = self.pending_skew.take().filter(|skew| *skew > reading.skew_micros()) {
            self.steady.set(reading, shift(reading.wall, skew));
            reading = self.steady.read(clock);
        }
        let uptime = uptime(clock);
        let origin = reading.wall.unix_micros() - micros(uptime);
        match &mut self.lowest_origin {
            Some((lowest, _)) if origin > lowest.saturating_add_unsigned(JUMP_TOLERANCE_MICROS) => {}
            lowest => *lowest = Some((origin, uptime)),
        }
        reading
    }

    /// Records that a wait starts. Downtime that is still unknown is never added later, because it would end this wait
    /// early.
    pub(super) fn start_wait(&mut self, clock: &dyn Clock) {
        self.read(clock);
        self.pending_skew = None;
    }

    /// Adopts the steady time of the cluster.
    pub(super) fn set(&mut self, steady: Timestamp, clock: &dyn Clock) {
        let reading = self.read(clock);
        self.steady.set(reading, steady);
        self.pending_skew = None;
    }

    pub(super) fn checkpoint(&mut self, clock: &dyn Clock) -> ClockCheckpoint {
        let reading = self.read(clock);
        let skew_micros = if is_set(reading.wall) { Some(reading.skew_micros()) } else { self.pending_skew };
        ClockCheckpoint { format: FORMAT, steady: reading.steady, skew_micros }
    }

    /// Returns the cutoff for runs older than `max_age`. A forward jump counts only after `max_age`, so it expires no
    /// recent run.
    pub(super) fn retention(&mut self, max_age: Duration, clock: &dyn Clock) -> RetentionCutoff {
        let uptime = uptime(clock);
        self.lowest_origin = self.lowest_origin.filter(|(_, seen)| uptime.saturating_sub(*seen) < max_age);
        let wall = self.read(clock).wall;
        let lowest = self.lowest_origin.map(|(origin, _)| origin + micros(uptime));
        let now = lowest.map_or(wall.unix_micros(), |lowest| lowest.min(wall.unix_micros()));
        RetentionCutoff {
            cutoff: now.saturating_sub(micros(max_age)),
            keeps_undated: is_set(wall) && uptime < max_age,
        }
    }
}

/// Decides which ended runs are too old.
#[derive(Clone, Copy, Debug)]
pub struct RetentionCutoff {
    cutoff: i64,
    /// Whether to retain runs that ended while the clock was unset. They may be as recent as this process.
    keeps_undated: bool,
}

impl RetentionCutoff {
    /// Also retains runs younger than `max_age` at `now`, and all runs if `now` is unknown.
    pub(super) fn not_after(self, now: Option<Timestamp>, max_age: Duration) -> Self {
        let cutoff = now.map_or(i64::MIN, |now| now.unix_micros().saturating_sub(micros(max_age)));
        Self { cutoff: self.cutoff.min(cutoff), ..self }
    }

    /// Returns whether something that ended at `ended` may be deleted.
    pub fn is_expired(self, ended: Timestamp) -> bool {
        ended.unix_micros() < self.cutoff && (is_set(ended) || !self.keeps_undated)
    }
}

pub(super) fn uptime(clock: &dyn Clock) -> Duration {
    clock.monotonic().saturating_since(Monotonic::default())
}

fn micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}

fn shift(at: Timestamp, micros: i64) -> Timestamp {
    Timestamp::from_unix_micros(at.unix_micros().saturating_add(micros))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3600;
    const DAY: i64 = 24 * HOUR;
    const TODAY: i64 = 1_800_000_000;
    const MONTH: Duration = Duration::from_secs(30 * DAY as u64);

    /// The wall clock and the uptime, in seconds.
    struct FakeClock(i64, i64);

    impl Clock for FakeClock {
        fn now(&self) -> Timestamp {
            second(self.0)
        }

        fn monotonic(&self) -> Monotonic {
            Monotonic::default().after(Duration::from_secs(self.1.unsigned_abs()))
        }
    }

    fn second(second: i64) -> Timestamp {
        Timestamp::from_unix_millis(second * 1000)
    }

    fn started_at(wall: i64) -> LocalTime {
        LocalTime::resume(ClockCheckpoint::without_skew(second(wall)), &FakeClock(wall, 0))
    }

    #[test]
    fn steady_time_ignores_a_jump_and_counts_downtime_after_a_restart() {
        for jump in [HOUR, -HOUR] {
            let checkpoint = started_at(TODAY).checkpoint(&FakeClock(TODAY + 10 + jump, 10));
            let restart = FakeClock(TODAY + 70 + jump, 0);
            assert_eq!(LocalTime::resume(checkpoint, &restart).read(&restart).steady, second(TODAY + 70));
            let reset = LocalTime::resume(checkpoint.reset().unwrap(), &restart).read(&restart);
            assert_eq!(reset.steady, reset.wall);
        }
    }

    #[test]
    fn a_clock_that_was_set_back_during_the_downtime_stalls_nothing() {
        let mut time =
            LocalTime::resume(ClockCheckpoint::without_skew(second(TODAY)), &FakeClock(TODAY - HOUR, 0));
        assert_eq!(time.read(&FakeClock(TODAY - HOUR + 5, 5)).steady, second(TODAY + 5));
        assert_eq!(time.read(&FakeClock(TODAY + 6, 6)).steady, second(TODAY + 6));
    }

    #[test]
    fn a_start_in_1970_continues_and_adds_the_downtime_once_the_clock_is_set() {
        let mut time = LocalTime::resume(ClockCheckpoint::without_skew(second(TODAY)), &FakeClock(0, 0));
        assert_eq!(time.read(&FakeClock(5, 5)).steady, second(TODAY + 5));
        let mut restarted = LocalTime::resume(time.checkpoint(&FakeClock(5, 5)), &FakeClock(0, 0));
        assert_eq!(restarted.read(&FakeClock(TODAY + DAY, 9)).steady, second(TODAY + DAY));
    }

    #[test]
    fn a_wait_that_starts_in_1970_does_not_end_when_the_clock_is_set() {
        let mut time = started_at(0);
        time.start_wait(&FakeClock(1, 1));
        let unset = time.checkpoint(&FakeClock(2, 2));
        assert_eq!(time.read(&FakeClock(TODAY, 5)).steady, second(5));
        assert_eq!(
            LocalTime::resume(unset, &FakeClock(TODAY, 0)).read(&FakeClock(TODAY, 0)).steady,
            second(2)
        );
    }

    #[test]
    fn a_jump_forward_expires_no_young_run() {
        let mut time = started_at(TODAY);
        let retention = time.retention(MONTH, &FakeClock(TODAY + 400 * DAY, 60));
        assert!(!retention.is_expired(second(TODAY - 29 * DAY)));
        assert!(retention.is_expired(second(TODAY - 31 * DAY)));
        let later = time.retention(MONTH, &FakeClock(TODAY + 431 * DAY, 31 * DAY));
        assert!(later.is_expired(second(TODAY + 400 * DAY)), "the jump counts in the end");
    }

    #[test]
    fn runs_that_ended_under_a_slow_or_unset_clock_are_retained_when_it_is_corrected() {
        let mut time = started_at(0);
        assert!(!time.retention(MONTH, &FakeClock(TODAY, 60)).is_expired(second(30)));
        time.read(&FakeClock(TODAY - 100 * DAY, 70));
        assert!(!time.retention(MONTH, &FakeClock(TODAY + 20, 80)).is_expired(second(TODAY - 100 * DAY)));
        assert!(time.retention(MONTH, &FakeClock(TODAY + 31 * DAY, 31 * DAY)).is_expired(second(30)));
    }

    #[test]
    fn a_leader_that_starts_with_a_wrong_clock_expires_by_the_cluster_time() {
        let retention = started_at(TODAY + 400 * DAY).retention(MONTH, &FakeClock(TODAY + 400 * DAY, 0));
        for cluster in [Some(second(TODAY)), None] {
            assert!(!retention.not_after(cluster, MONTH).is_expired(second(TODAY - DAY)));
        }
    }

    #[test]
    fn the_stored_form_of_a_checkpoint_stays_readable() {
        let stored = r#"{"format":1,"steady":"2027-01-15T08:00:00Z","skew_micros":0}"#;
        assert_eq!(
            serde_json::from_str::<ClockCheckpoint>(stored).unwrap(),
            ClockCheckpoint::without_skew(second(TODAY))
        );
    }
}
