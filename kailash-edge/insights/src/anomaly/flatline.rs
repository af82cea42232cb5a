//! Detects a stream whose value has stopped changing, such as a stuck sensor.
use serde::{Deserialize, Serialize};

/// Number of changes that a stream must show before a flatline is significant.
const MIN_CHANGES: u32 = 100;
/// A run of equal readings is a flatline at a multiple of the longest earlier run plus this many readings.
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
    pub(super) fn observe(&mut self, value: f64, run_factor: u32) -> Option<u32> {
        let threshold = self.longest.saturating_mul(run_factor).saturating_add(RUN_MARGIN);
        if value == self.last {
            self.run = self.run.saturating_add(1);
        } else {
            let limit =
                if self.changes < MIN_CHANGES { u32::MAX } else { threshold.saturating_mul(run_factor) };
            *self = Self {
                last: value,
                run: 1,
                // One long fault must not hide the next.
                longest: self.longest.max(self.run.min(limit)),
                changes: self.changes.saturating_add(1),
            };
        }
        (self.changes >= MIN_CHANGES && self.run == threshold).then_some(self.run)
    }
}
