//! Detects a stream whose value has stopped changing, such as a stuck sensor.
use serde::{Deserialize, Serialize};

/// Number of changes that a stream must show before a flatline is significant.
const MIN_CHANGES: u32 = 100;
/// A run of equal readings is a flatline at `RUN_FACTOR` times the longest earlier run plus `RUN_MARGIN` readings.
const RUN_FACTOR: u32 = 3;
const RUN_MARGIN: u32 = 30;

/// Tracks runs of equal readings.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct FlatlineDetector {
    last: f64,
    run: u32,
    longest: u32,
    changes: u32,
}

impl FlatlineDetector {
    /// Adds a reading. Returns the run length once, when the run becomes far longer than every earlier run.
    pub(super) fn observe(&mut self, value: f64) -> Option<u32> {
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
        let threshold = self.longest.saturating_mul(RUN_FACTOR).saturating_add(RUN_MARGIN);
        (self.changes >= MIN_CHANGES && self.run == threshold).then_some(self.run)
    }
}
