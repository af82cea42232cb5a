//! The lowest and the highest reading so far, and since when.
use serde::{Deserialize, Serialize};

/// Everything seen, as an interval.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Range {
    pub(super) low: f64,
    pub(super) high: f64,
    since_micros: i64,
}

impl Range {
    pub(super) fn new(at_micros: i64, value: f64) -> Self {
        Self { low: value, high: value, since_micros: at_micros }
    }

    pub(super) fn learn(&mut self, at_micros: i64, value: f64) {
        self.low = self.low.min(value);
        self.high = self.high.max(value);
        self.since_micros = self.since_micros.min(at_micros);
    }

    /// Days from the earliest stamp to this one.
    pub(super) fn days(&self, at_micros: i64) -> f64 {
        at_micros.saturating_sub(self.since_micros).max(0) as f64 / 86_400e6
    }
}
