//! Utilisation over the history window, in 240 slots of equal length whatever the rate of the records.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

/// How many slots the window has.
pub(crate) const SLOTS: usize = 240;
/// The mark of a slot without a record; utilisation is never negative.
const EMPTY: f32 = -1.0;
/// So many records in a row from before the newest mean that the clock was set back, and not that they are late.
const STRAY_LIMIT: u8 = 8;

/// The utilisation of one resource over time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Window {
    slots: VecDeque<f32>,
    newest: i64,
    count: u32,
    strays: u8,
}

/// A slot's time, in hours before the newest one (not positive), and its mean utilisation.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Point {
    pub(crate) hours: f64,
    pub(crate) utilization: f64,
}

impl Window {
    pub(crate) fn new(slot: i64, utilization: f64) -> Self {
        Self { slots: VecDeque::from([utilization as f32]), newest: slot, count: 1, strays: 0 }
    }

    /// Adds a record; false if it is older than the newest slot. After a pause as long as the window it begins anew.
    pub(crate) fn record(&mut self, slot: i64, utilization: f64) -> bool {
        let passed = slot.saturating_sub(self.newest);
        if passed < 0 {
            self.strays = self.strays.saturating_add(1);
            if self.strays < STRAY_LIMIT {
                return false;
            }
            // What seems to be ahead is forgotten, and the record takes its slot.
            let ahead = passed.unsigned_abs().min(SLOTS as u64) as usize;
            self.slots.truncate(self.slots.len().saturating_sub(ahead));
            self.slots.pop_back();
            self.slots.push_back(utilization as f32);
            (self.newest, self.count, self.strays) = (slot, 1, 0);
            return true;
        }
        if passed >= SLOTS as i64 {
            *self = Self::new(slot, utilization);
            return true;
        }
        self.strays = 0;
        if passed == 0 {
            self.count = self.count.saturating_add(1);
            if let Some(mean) = self.slots.back_mut() {
                *mean += (utilization as f32 - *mean) / self.count as f32;
            }
            return true;
        }
        let gap = std::iter::repeat_n(EMPTY, passed as usize - 1);
        for value in gap.chain([utilization as f32]) {
            if self.slots.len() == SLOTS {
                self.slots.pop_front();
            }
            self.slots.push_back(value);
        }
        (self.newest, self.count) = (slot, 1);
        true
    }

    /// The slots with records from the last `hours`, oldest first.
    pub(crate) fn points(&self, slot_hours: f64, hours: f64) -> Vec<Point> {
        let last = self.slots.len() as f64 - 1.0;
        let times =
            self.slots.iter().enumerate().map(|(place, value)| ((place as f64 - last) * slot_hours, *value));
        times
            .filter(|(time, value)| *value >= 0.0 && -time <= hours)
            .map(|(hours, value)| Point { hours, utilization: f64::from(value) })
            .collect()
    }

    /// The same records in slots of `now` microseconds instead of `before`; what is too long ago for them is forgotten.
    pub(crate) fn in_slots(&self, before: i64, now: i64) -> Self {
        let slot = |age: usize| self.newest.saturating_sub(age as i64).saturating_mul(before).div_euclid(now);
        let newest = slot(0);
        let known = self.slots.iter().rev().enumerate().rev().filter(|(_, value)| **value >= 0.0);
        let mut known = known
            .map(|(age, value)| (slot(age), f64::from(*value)))
            .filter(|(slot, _)| newest - slot < SLOTS as i64);
        let Some((first, value)) = known.next() else { return self.clone() };
        let mut window = Self::new(first, value);
        for (slot, value) in known {
            window.record(slot, value);
        }
        window
    }

    /// The newest slot.
    pub(crate) fn newest(&self) -> i64 {
        self.newest
    }

    /// Whether what was read back is within the limits.
    pub(crate) fn is_sound(&self) -> bool {
        (1..=SLOTS).contains(&self.slots.len()) && self.slots.iter().all(|value| value.is_finite())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_within_one_slot_costs_one_slot() {
        let mut window = Window::new(7, 0.5);
        (0..100_000).for_each(|_| assert!(window.record(7, 0.5)));
        assert_eq!(window.points(0.1, 1.0), [Point { hours: 0.0, utilization: 0.5 }]);
    }

    #[test]
    fn other_slots_hold_the_same_records() {
        let mut window = Window::new(100, 0.25);
        for slot in 101..220 {
            assert!(window.record(slot, if slot < 160 { 0.25 } else { 0.75 }));
        }
        let coarse = window.in_slots(10, 40);
        assert_eq!((coarse.newest(), coarse.points(1.0, 100.0).len()), (54, 30));
        assert_eq!(coarse.points(1.0, 0.0)[0].utilization, 0.75);
        let fine = window.in_slots(10, 1);
        assert_eq!((fine.newest(), fine.points(1.0, 1000.0).len()), (2190, 24));
    }

    #[test]
    fn gaps_are_left_out_and_late_records_refused() {
        let mut window = Window::new(7, 0.5);
        assert!(window.record(10, 0.7));
        assert!(!window.record(9, 0.7));
        assert_eq!(window.points(0.1, 1.0).len(), 2);
    }

    #[test]
    fn a_long_pause_begins_anew_and_a_clock_that_was_set_back_holds_after_a_few_records() {
        let mut window = Window::new(7, 0.5);
        for slot in [10, 11, 12] {
            assert!(window.record(slot, 0.7));
        }
        assert!((1..STRAY_LIMIT).all(|_| !window.record(10, 0.9)));
        assert!(window.record(10, 0.9));
        assert_eq!((window.newest(), window.points(0.1, 1.0).len()), (10, 2), "what was before is kept");
        assert!(window.record(10 + SLOTS as i64, 0.7));
        assert_eq!(window.points(0.1, 1.0).len(), 1);
        assert!((1..STRAY_LIMIT).all(|_| !window.record(i64::MIN, 0.7)));
        assert!(window.record(i64::MIN, 0.7) && window.is_sound());
        assert_eq!(window.points(0.1, 1.0).len(), 1);
    }
}
