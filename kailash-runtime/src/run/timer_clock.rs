//! The port through which a host supplies the steady time of waits.

pub use kailash_core::exec::{ClockReading, SteadyTime};

/// A source of steady time for all runs of a runtime; see [`Settings::timer_clock`](super::Settings::timer_clock).
pub trait TimerClock: Send + Sync {
    /// Returns the current time.
    fn read(&self) -> ClockReading;

    /// Returns the current time for a wait that starts now.
    fn start_wait(&self) -> ClockReading {
        self.read()
    }
}
