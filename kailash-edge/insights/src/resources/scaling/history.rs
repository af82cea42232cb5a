//! The demand of the last three and a half days, on a grid of five-minute steps.
//!
//! Records may arrive at any rate, and those within one step are averaged. The newest step stays open until a record
//! for a later step arrives. A million records in one second therefore occupy a single step.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

/// The length of a step in microseconds.
pub(crate) const STEP_MICROS: i64 = 300 * 1_000_000;
/// The number of steps in a day.
pub(crate) const STEPS_PER_DAY: usize = 288;
/// The number of closed steps that are stored.
pub(crate) const MAX_STEPS: usize = 1008;
/// The longest gap between records that is interpolated linearly, in seconds. Longer gaps are filled with the values of
/// the previous day.
pub const MAX_INTERPOLATION_SECONDS: u32 = 3 * 3600;
/// The same limit in steps.
pub(crate) const MAX_INTERPOLATION_STEPS: u32 = MAX_INTERPOLATION_SECONDS / 300;
/// After this many consecutive records older than the open step, the history assumes that the clock was set back.
const MAX_OUT_OF_ORDER: u8 = 8;
/// A step is capped at this multiple of the maximum of all other steps. A record in the wrong unit would otherwise
/// distort forecasts for days. Real growth of that size is accepted one step later.
const MAX_GROWTH_FACTOR: f64 = 100.0;

/// The stored steps and the open step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DemandHistory {
    closed: VecDeque<f32>,
    /// The index of the open step, counted from the Unix epoch.
    open: i64,
    sum: f64,
    count: u32,
    /// The number of consecutive records older than the open step.
    #[serde(rename = "strays")]
    out_of_order: u8,
}

/// The position of a record relative to the open step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordPlacement {
    /// The record belongs to the open step.
    Open,
    /// The record opens a new step, this many steps after the open one.
    Later(i64),
    /// The record is older than the open step.
    OutOfOrder,
    /// The time has jumped so far that the stored steps are useless.
    Reset,
}

impl DemandHistory {
    pub(crate) fn new(at: i64, value: f64) -> Self {
        Self {
            closed: VecDeque::new(),
            open: at.div_euclid(STEP_MICROS),
            sum: value,
            count: 1,
            out_of_order: 0,
        }
    }

    /// Classifies a record with the timestamp `at`, and counts out-of-order records. If the clock was set back by at
    /// most a day, the stored steps shift with it and retain their order.
    pub(crate) fn classify(&mut self, at: i64) -> RecordPlacement {
        let steps = at.div_euclid(STEP_MICROS) - self.open;
        if steps < 0 {
            self.out_of_order = self.out_of_order.saturating_add(1);
            if self.out_of_order < MAX_OUT_OF_ORDER {
                return RecordPlacement::OutOfOrder;
            }
            if steps < -(STEPS_PER_DAY as i64) {
                return RecordPlacement::Reset;
            }
            self.open += steps;
        }
        self.out_of_order = 0;
        match steps {
            ..=0 => RecordPlacement::Open,
            // The gap is longer than the whole history.
            _ if steps > MAX_STEPS as i64 => RecordPlacement::Reset,
            _ => RecordPlacement::Later(steps),
        }
    }

    /// Adds a record to the open step.
    pub(crate) fn merge(&mut self, value: f64) {
        self.sum += value;
        self.count = self.count.saturating_add(1);
    }

    /// Returns the largest plausible value of a step.
    pub(crate) fn max_plausible(&self) -> f64 {
        let max = MAX_GROWTH_FACTOR * f64::from(self.closed.iter().copied().fold(0.0, f32::max));
        if max > 0.0 { max } else { f64::INFINITY }
    }

    /// Caps the completed open step at the largest plausible value.
    pub(crate) fn winsorize(&mut self) {
        let max = self.max_plausible();
        if self.newest() > max {
            self.sum = max;
            self.count = 1;
        }
    }

    /// Closes the open step and opens the next with `value`.
    pub(crate) fn advance(&mut self, value: f64) {
        if self.closed.len() == MAX_STEPS {
            self.closed.pop_front();
        } else if self.closed.len() == self.closed.capacity() {
            // Doubling the capacity would exceed the memory limit.
            let additional = MAX_STEPS.min(self.closed.len() * 2).max(STEPS_PER_DAY / 4) - self.closed.len();
            self.closed.reserve_exact(additional);
        }
        self.closed.push_back(self.newest() as f32);
        self.open += 1;
        self.sum = value;
        self.count = 1;
    }

    /// Returns the current mean of the open step.
    pub(crate) fn newest(&self) -> f64 {
        self.sum / f64::from(self.count.max(1))
    }

    /// Returns the index of the open step, counted from the Unix epoch.
    pub(crate) fn index(&self) -> i64 {
        self.open
    }

    /// Returns the number of steps, including the open one.
    pub(crate) fn len(&self) -> usize {
        self.closed.len() + 1
    }

    /// Returns the value `lag` steps before the open one, if it is stored.
    pub(crate) fn lag(&self, lag: usize) -> Option<f64> {
        match lag {
            0 => Some(self.newest()),
            _ => self.closed.len().checked_sub(lag).map(|index| f64::from(self.closed[index])),
        }
    }

    /// Returns up to `count` of the newest values, oldest first, ending with the open step.
    pub(crate) fn tail(&self, count: usize) -> Vec<f64> {
        let skipped = self.len().saturating_sub(count);
        let newest = std::iter::once(self.newest());
        self.closed.iter().skip(skipped).map(|value| f64::from(*value)).chain(newest).collect()
    }

    /// Returns whether a deserialized history is within the limits.
    pub(crate) fn is_valid(&self) -> bool {
        let open = i64::MIN / STEP_MICROS - 1..=i64::MAX / STEP_MICROS;
        open.contains(&self.open)
            && self.closed.len() <= MAX_STEPS
            && self.sum.is_finite()
            && self.closed.iter().all(|value| value.is_finite())
    }

    /// Returns the heap usage, in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.closed.capacity() * size_of::<f32>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_of_one_step_are_averaged() {
        let mut history = DemandHistory::new(0, 1.0);
        assert_eq!(history.classify(STEP_MICROS - 1), RecordPlacement::Open);
        history.merge(3.0);
        assert_eq!(history.newest(), 2.0);
        assert_eq!(history.classify(STEP_MICROS), RecordPlacement::Later(1));
        history.advance(9.0);
        assert_eq!(history.tail(5), [2.0, 9.0]);
        assert_eq!((history.lag(1), history.lag(2)), (Some(2.0), None));
    }

    #[test]
    fn history_ignores_single_old_timestamps_and_resets_after_a_clock_jump() {
        for wrong in [i64::MIN, 0] {
            let mut history = DemandHistory::new(i64::MAX / 2, 1.0);
            assert!((1..MAX_OUT_OF_ORDER).all(|_| history.classify(wrong) == RecordPlacement::OutOfOrder));
            assert_eq!(history.classify(wrong), RecordPlacement::Reset);
        }
    }

    #[test]
    fn history_follows_a_small_clock_step_back_and_resets_after_a_long_gap() {
        let mut history = DemandHistory::new(9 * STEP_MICROS, 1.0);
        assert!(
            (1..MAX_OUT_OF_ORDER).all(|_| history.classify(7 * STEP_MICROS) == RecordPlacement::OutOfOrder)
        );
        assert_eq!((history.classify(7 * STEP_MICROS), history.index()), (RecordPlacement::Open, 7));
        assert_eq!(history.classify(8 * STEP_MICROS), RecordPlacement::Later(1));
        assert_eq!(history.classify((8 + MAX_STEPS as i64) * STEP_MICROS), RecordPlacement::Reset);
    }

    #[test]
    fn history_stores_at_most_max_steps() {
        let mut history = DemandHistory::new(0, 0.0);
        for value in 0..3000 {
            history.advance(f64::from(value));
        }
        assert_eq!(history.len(), MAX_STEPS + 1);
        assert_eq!(history.heap_bytes(), MAX_STEPS * 4);
    }
}
