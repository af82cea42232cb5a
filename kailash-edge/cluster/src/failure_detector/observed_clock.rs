//! A clock that does not advance while this process is paused.
//!
//! After a long local pause (a suspended machine, a stalled disk), every peer appears silent. Clocks can also jump.
//! This clock therefore advances by at most a limit between two readings.

/// Elapsed time without local pauses, in microseconds.
#[derive(Clone, Debug, Default)]
pub(super) struct ObservedClock {
    last_reading: Option<i64>,
    elapsed: i64,
    /// Number of detected pauses and clock jumps.
    pub(super) pauses: u32,
}

impl ObservedClock {
    /// Advances to the clock reading `at`, by at most `limit`, and returns the observed time.
    pub(super) fn advance(&mut self, at: i64, limit: i64) -> i64 {
        let delta = self.last_reading.map_or(0, |last_reading| at.saturating_sub(last_reading));
        self.last_reading = Some(at);
        if !(0..=limit).contains(&delta) {
            self.pauses = self.pauses.wrapping_add(1);
        }
        self.elapsed = self.elapsed.saturating_add(delta.clamp(0, limit));
        self.elapsed
    }
}
