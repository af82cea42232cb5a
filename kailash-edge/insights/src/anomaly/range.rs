//! The minimum and maximum of a stream, and the start of its observation.
use serde::{Deserialize, Serialize};

use super::{Reason, cadence::Moment};

/// The interval that contains all readings so far.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct ObservedRange {
    pub(super) low: f64,
    pub(super) high: f64,
    since_micros: i64,
}

impl ObservedRange {
    pub(super) fn new(at_micros: i64, value: f64) -> Self {
        Self { low: value, high: value, since_micros: at_micros }
    }

    pub(super) fn update(&mut self, at_micros: i64, value: f64) {
        self.low = self.low.min(value);
        self.high = self.high.max(value);
        self.since_micros = self.since_micros.min(at_micros);
    }

    /// Returns the reason for a `value` outside the range.
    pub(super) fn record(&self, moment: Moment, value: f64) -> Option<Reason> {
        let days = moment.at_micros.saturating_sub(self.since_micros).max(0) as f64 / 86_400e6;
        if value > self.high {
            Some(Reason::Highest { value, before: self.high, days })
        } else {
            (value < self.low).then_some(Reason::Lowest { value, before: self.low, days })
        }
    }
}
