//! Recognises a counter: a stream that only rises, except when it is reset. Its increases carry the information.
use serde::{Deserialize, Serialize};

use super::mean::MovingMean;

/// Each rise is one point of evidence. A stream that has never fallen is a counter from this many points on.
const MIN_EVIDENCE: u8 = 20;
const MAX_EVIDENCE: u8 = 60;
/// The points that a reset costs. Isolated peaks above zero thus never add up to a counter.
const RESET_COST: u8 = 5;
/// The points that any other fall costs. A counter thus survives a glitch.
const FALL_COST: u8 = 20;
/// A stream that has fallen needs this many rises in a row. So long an idle time also makes a reset suspect.
const LONG_RUN: u16 = 1000;
/// A reset goes to less than this many usual rises.
const RESET_RISES: f64 = 20.0;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct CounterCheck {
    previous: Option<f64>,
    rise: MovingMean,
    idle_readings: u32,
    /// The number of rises until the last fall is forgiven.
    probation: u16,
    evidence: u8,
    pub(super) is_counter: bool,
}

impl CounterCheck {
    /// Adds a reading that comes after so many usual `intervals`. Returns what to subtract from it: a counter's previous
    /// reading, or 0. Returns `None` for a reset.
    pub(super) fn observe(&mut self, value: f64, intervals: f64) -> Option<f64> {
        let previous = self.previous.replace(value).unwrap_or(value);
        // An oven that has heated up and holds its temperature has only risen, too.
        let is_active = self.idle_readings <= self.rise.count.max(LONG_RUN.into());
        let is_reset = is_active
            && (0.0..(previous / 2.0).min(RESET_RISES * self.rise.value * intervals)).contains(&value);
        self.idle_readings = if value == previous { self.idle_readings.saturating_add(1) } else { 0 };
        if value > previous {
            self.rise.update((value - previous) / intervals, LONG_RUN.into());
            self.evidence = self.evidence.saturating_add(1).min(MAX_EVIDENCE);
            self.probation = self.probation.saturating_sub(1);
        } else if is_reset {
            self.evidence = self.evidence.saturating_sub(RESET_COST);
        } else if value < previous {
            self.evidence = self.evidence.saturating_sub(FALL_COST);
            self.probation = LONG_RUN;
        }
        self.is_counter = if self.is_counter {
            self.evidence > 0
        } else {
            self.evidence >= MIN_EVIDENCE && self.probation == 0
        };
        if self.is_counter { (!is_reset).then_some(previous) } else { Some(0.0) }
    }
}
