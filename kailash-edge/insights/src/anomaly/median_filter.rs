//! A median filter over the last three readings, which removes single glitches.
use serde::{Deserialize, Serialize};

/// A timestamp and a value.
type TimedValue = (i64, f64);

/// Holds the two previous readings.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct MedianFilter([Option<TimedValue>; 2]);

impl MedianFilter {
    /// Adds a reading. Returns the two previous readings and the median of all three, or `None` for the first two.
    pub(super) fn update(&mut self, at: i64, value: f64) -> Option<([TimedValue; 2], f64)> {
        let [older, newer] = self.0;
        self.0 = [newer, Some((at, value))];
        let older = older?;
        let newer = newer?;
        let median = older.1.max(newer.1).min(value).max(older.1.min(newer.1));
        Some(([older, newer], median))
    }
}
