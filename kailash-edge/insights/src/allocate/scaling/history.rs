//! Demand on a regular grid of five-minute steps, the last three and a half days of it.
//!
//! Records come at any spacing; those of one step are averaged. The newest step stays open until a record of a later
//! one arrives, so that a million records in a second cost one step and not a million.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

/// The length of a step in microseconds.
pub(crate) const STEP_MICROS: i64 = 300 * 1_000_000;
/// Steps in a day.
pub(crate) const DAY: usize = 288;
/// How many closed steps are kept.
pub(crate) const KEPT: usize = 1008;
/// Records up to so many seconds apart are joined by a straight line. After a longer pause, time is taken to have gone as it
/// did the day before.
pub const JOINED_SECONDS: u32 = 3 * 3600;
/// The same in steps.
pub(crate) const JOINED: u32 = JOINED_SECONDS / 300;
/// So many records in a row from before the open step mean that the clock was set back, and not that they are late.
const STRAY_LIMIT: u8 = 8;
/// What is more than so many times the most of all other steps is taken for that much: a record in a wrong unit would
/// spoil forecasts for days, and demand that really grew so far is believed a step later.
const GROWTH: f64 = 100.0;

/// The kept steps and the open one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct History {
    closed: VecDeque<f32>,
    /// The open step's index since the Unix epoch.
    open: i64,
    sum: f64,
    count: u32,
    /// Records in a row from before the open step.
    strays: u8,
}

/// What a record does to the grid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arrival {
    /// It belongs to the open step.
    Open,
    /// It opens a step, so many after the open one.
    Later(i64),
    /// It is older than the open step.
    Astray,
    /// Time is elsewhere for good, and nothing kept is of use.
    Restart,
}

impl History {
    pub(crate) fn new(at: i64, value: f64) -> Self {
        Self { closed: VecDeque::new(), open: at.div_euclid(STEP_MICROS), sum: value, count: 1, strays: 0 }
    }

    /// Where a record of `at` belongs; counts those that come from before. Where the clock was set back by no more than a
    /// day, the steps keep their order and move with it.
    pub(crate) fn arrival(&mut self, at: i64) -> Arrival {
        let steps = at.div_euclid(STEP_MICROS) - self.open;
        if steps < 0 {
            self.strays = self.strays.saturating_add(1);
            if self.strays < STRAY_LIMIT {
                return Arrival::Astray;
            }
            if steps < -(DAY as i64) {
                return Arrival::Restart;
            }
            self.open += steps;
        }
        self.strays = 0;
        match steps {
            ..=0 => Arrival::Open,
            // Nobody recorded anything for as long as steps are kept.
            _ if steps > KEPT as i64 => Arrival::Restart,
            _ => Arrival::Later(steps),
        }
    }

    /// Adds a record to the open step.
    pub(crate) fn merge(&mut self, value: f64) {
        self.sum += value;
        self.count = self.count.saturating_add(1);
    }

    /// The most that can be believed of a step.
    pub(crate) fn most(&self) -> f64 {
        let most = GROWTH * f64::from(self.closed.iter().copied().fold(0.0, f32::max));
        if most > 0.0 { most } else { f64::INFINITY }
    }

    /// Holds the open step, which is complete, within what can be believed.
    pub(crate) fn winsorize(&mut self) {
        let most = self.most();
        if self.newest() > most {
            (self.sum, self.count) = (most, 1);
        }
    }

    /// Closes the open step and opens the next with `value`.
    pub(crate) fn advance(&mut self, value: f64) {
        if self.closed.len() == KEPT {
            self.closed.pop_front();
        } else if self.closed.len() == self.closed.capacity() {
            // Doubling would overshoot the limit on memory.
            let more = KEPT.min(self.closed.len() * 2).max(DAY / 4) - self.closed.len();
            self.closed.reserve_exact(more);
        }
        self.closed.push_back(self.newest() as f32);
        self.open += 1;
        self.sum = value;
        self.count = 1;
    }

    /// The open step's mean so far.
    pub(crate) fn newest(&self) -> f64 {
        self.sum / f64::from(self.count.max(1))
    }

    /// The open step's index since the Unix epoch.
    pub(crate) fn index(&self) -> i64 {
        self.open
    }

    /// How many steps there are, with the open one.
    pub(crate) fn len(&self) -> usize {
        self.closed.len() + 1
    }

    /// The value `lag` steps before the open one, if it is kept.
    pub(crate) fn lag(&self, lag: usize) -> Option<f64> {
        match lag {
            0 => Some(self.newest()),
            _ => self.closed.len().checked_sub(lag).map(|index| f64::from(self.closed[index])),
        }
    }

    /// The last `count` values, oldest first, the open step's last; fewer if fewer are kept.
    pub(crate) fn tail(&self, count: usize) -> Vec<f64> {
        let skipped = self.len().saturating_sub(count);
        let newest = std::iter::once(self.newest());
        self.closed.iter().skip(skipped).map(|value| f64::from(*value)).chain(newest).collect()
    }

    /// Whether what was read back is within the limits.
    pub(crate) fn is_sound(&self) -> bool {
        let open = i64::MIN / STEP_MICROS - 1..=i64::MAX / STEP_MICROS;
        open.contains(&self.open)
            && self.closed.len() <= KEPT
            && self.sum.is_finite()
            && self.closed.iter().all(|value| value.is_finite())
    }

    /// The heap it holds, in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.closed.capacity() * size_of::<f32>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_of_one_step_are_averaged() {
        let mut history = History::new(0, 1.0);
        assert_eq!(history.arrival(STEP_MICROS - 1), Arrival::Open);
        history.merge(3.0);
        assert_eq!(history.newest(), 2.0);
        assert_eq!(history.arrival(STEP_MICROS), Arrival::Later(1));
        history.advance(9.0);
        assert_eq!(history.tail(5), [2.0, 9.0]);
        assert_eq!((history.lag(1), history.lag(2)), (Some(2.0), None));
    }

    #[test]
    fn one_wrong_stamp_changes_nothing_and_a_clock_that_was_set_starts_anew() {
        for wrong in [i64::MIN, 0] {
            let mut history = History::new(i64::MAX / 2, 1.0);
            assert!((1..STRAY_LIMIT).all(|_| history.arrival(wrong) == Arrival::Astray));
            assert_eq!(history.arrival(wrong), Arrival::Restart);
        }
    }

    #[test]
    fn a_small_step_back_holds_after_a_few_records_and_a_long_pause_starts_anew() {
        let mut history = History::new(9 * STEP_MICROS, 1.0);
        assert!((1..STRAY_LIMIT).all(|_| history.arrival(7 * STEP_MICROS) == Arrival::Astray));
        assert_eq!((history.arrival(7 * STEP_MICROS), history.index()), (Arrival::Open, 7));
        assert_eq!(history.arrival(8 * STEP_MICROS), Arrival::Later(1));
        assert_eq!(history.arrival((8 + KEPT as i64) * STEP_MICROS), Arrival::Restart);
    }

    #[test]
    fn no_more_steps_are_kept_than_the_limit() {
        let mut history = History::new(0, 0.0);
        for value in 0..3000 {
            history.advance(f64::from(value));
        }
        assert_eq!(history.len(), KEPT + 1);
        assert_eq!(history.heap_bytes(), KEPT * 4);
    }
}
