//! How surprising a reading must be to be an alarm.
//!
//! An incident is told once, at its onset: an alarm raises the bar, which then falls back. What comes soon after an
//! alarm is part of it, unless it is far more surprising.
use serde::{Deserialize, Serialize};

/// Surprise, as minus the natural logarithm of a chance, from which a reading is an alarm in quiet times.
const QUIET: f64 = 7.5;
/// How far an alarm raises the bar.
const RISE: f64 = 15.0;
/// Readings in which the raise falls to 1/e.
const FADING: f64 = 40.0;

/// The bar, with what is left of its raises.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Bar {
    raised: f64,
}

impl Bar {
    /// The surprise as a multiple of the bar: an alarm from 1 on, which then raises the bar.
    pub(super) fn height(&mut self, surprise: f64) -> f64 {
        self.raised *= 1.0 - 1.0 / FADING;
        let height = surprise / (QUIET + self.raised);
        if height >= 1.0 {
            self.raised += RISE;
        }
        height
    }

    /// True if what was read back can be worked with.
    pub(super) fn is_sound(self) -> bool {
        self.raised.is_finite() && self.raised >= 0.0
    }
}
