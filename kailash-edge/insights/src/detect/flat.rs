//! Notices a stream that has stopped moving, such as a stuck sensor.
use serde::{Deserialize, Serialize};

/// Changes a stream must have shown before standing still means anything.
const LIVELY: u32 = 100;
/// A run of equal readings counts from this many times the longest one before, and this many readings more.
const LONGER: u32 = 3;
const AT_LEAST: u32 = 30;

/// Runs of equal readings.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Flat {
    last: f64,
    run: u32,
    longest: u32,
    changes: u32,
}

impl Flat {
    /// The length of the run, once, when it becomes far longer than every run before.
    pub(super) fn stuck(&mut self, value: f64) -> Option<u32> {
        if value == self.last {
            self.run = self.run.saturating_add(1);
        } else {
            *self = Self {
                last: value,
                run: 1,
                longest: self.longest.max(self.run),
                changes: self.changes.saturating_add(1),
            };
        }
        let far = self.longest.saturating_mul(LONGER).saturating_add(AT_LEAST);
        (self.changes >= LIVELY && self.run == far).then_some(self.run)
    }
}
