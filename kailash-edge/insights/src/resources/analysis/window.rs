//! A sliding window of utilization with 240 slots of equal length, independent of the record rate.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

/// The number of slots in the window.
pub(crate) const SLOTS: usize = 240;
/// Marks a slot without a record. Utilization is never negative.
const EMPTY: f32 = -1.0;
/// After this many consecutive out-of-order records, the window assumes that the clock was set back.
const MAX_OUT_OF_ORDER: u8 = 8;

/// The utilization of one resource over time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct UtilizationWindow {
    slots: VecDeque<f32>,
    newest: i64,
    count: u32,
    #[serde(rename = "strays")]
    out_of_order: u8,
}

/// The mean utilization of a slot, and its time in hours relative to the newest slot (zero or negative).
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct UtilizationPoint {
    pub(crate) hours: f64,
    pub(crate) utilization: f64,
}

impl UtilizationWindow {
    pub(crate) fn new(slot: i64, utilization: f64) -> Self {
        Self { slots: VecDeque::from([utilization as f32]), newest: slot, count: 1, out_of_order: 0 }
    }

    /// Adds a record. Returns false if it is older than the newest slot. A gap as long as the window resets the window.
    pub(crate) fn record(&mut self, slot: i64, utilization: f64) -> bool {
        let elapsed = slot.saturating_sub(self.newest);
        if elapsed < 0 {
            self.out_of_order = self.out_of_order.saturating_add(1);
            if self.out_of_order < MAX_OUT_OF_ORDER {
                return false;
            }
            // Discard the slots that are now in the future, and store the record in its slot.
            let ahead = elapsed.unsigned_abs().min(SLOTS as u64) as usize;
            self.slots.truncate(self.slots.len().saturating_sub(ahead));
            self.slots.pop_back();
            self.slots.push_back(utilization as f32);
            self.newest = slot;
            self.count = 1;
            self.out_of_order = 0;
            return true;
        }
        if elapsed >= SLOTS as i64 {
            *self = Self::new(slot, utilization);
            return true;
        }
        self.out_of_order = 0;
        if elapsed == 0 {
            self.count = self.count.saturating_add(1);
            if let Some(mean) = self.slots.back_mut() {
                *mean += (utilization as f32 - *mean) / self.count as f32;
            }
            return true;
        }
        let gap = std::iter::repeat_n(EMPTY, elapsed as usize - 1);
        for value in gap.chain([utilization as f32]) {
            if self.slots.len() == SLOTS {
                self.slots.pop_front();
            }
            self.slots.push_back(value);
        }
        self.newest = slot;
        self.count = 1;
        true
    }

    /// Returns the non-empty slots of the last `hours`, oldest first.
    pub(crate) fn points(&self, slot_hours: f64, hours: f64) -> Vec<UtilizationPoint> {
        let last = self.slots.len() as f64 - 1.0;
        let times =
            self.slots.iter().enumerate().map(|(index, value)| ((index as f64 - last) * slot_hours, *value));
        times
            .filter(|(time, value)| *value >= 0.0 && -time <= hours)
            .map(|(hours, value)| UtilizationPoint { hours, utilization: f64::from(value) })
            .collect()
    }

    /// Resamples the window from slots of `old_micros` to slots of `new_micros`. Drops the records that no longer fit.
    pub(crate) fn resample(&self, old_micros: i64, new_micros: i64) -> Self {
        let slot = |age: usize| {
            self.newest.saturating_sub(age as i64).saturating_mul(old_micros).div_euclid(new_micros)
        };
        let newest = slot(0);
        let filled = self.slots.iter().rev().enumerate().rev().filter(|(_, value)| **value >= 0.0);
        let mut filled = filled
            .map(|(age, value)| (slot(age), f64::from(*value)))
            .filter(|(slot, _)| newest - slot < SLOTS as i64);
        let Some((first, value)) = filled.next() else { return self.clone() };
        let mut window = Self::new(first, value);
        for (slot, value) in filled {
            window.record(slot, value);
        }
        window
    }

    /// Returns the index of the newest slot.
    pub(crate) fn newest(&self) -> i64 {
        self.newest
    }

    /// Returns whether a deserialized window is within the limits.
    pub(crate) fn is_valid(&self) -> bool {
        (1..=SLOTS).contains(&self.slots.len()) && self.slots.iter().all(|value| value.is_finite())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_in_one_slot_produce_one_point() {
        let mut window = UtilizationWindow::new(7, 0.5);
        (0..100_000).for_each(|_| assert!(window.record(7, 0.5)));
        assert_eq!(window.points(0.1, 1.0), [UtilizationPoint { hours: 0.0, utilization: 0.5 }]);
    }

    #[test]
    fn resampling_preserves_the_records() {
        let mut window = UtilizationWindow::new(100, 0.25);
        for slot in 101..220 {
            assert!(window.record(slot, if slot < 160 { 0.25 } else { 0.75 }));
        }
        let coarse = window.resample(10, 40);
        assert_eq!((coarse.newest(), coarse.points(1.0, 100.0).len()), (54, 30));
        assert_eq!(coarse.points(1.0, 0.0)[0].utilization, 0.75);
        let fine = window.resample(10, 1);
        assert_eq!((fine.newest(), fine.points(1.0, 1000.0).len()), (2190, 24));
    }

    #[test]
    fn window_skips_gaps_and_rejects_late_records() {
        let mut window = UtilizationWindow::new(7, 0.5);
        assert!(window.record(10, 0.7));
        assert!(!window.record(9, 0.7));
        assert_eq!(window.points(0.1, 1.0).len(), 2);
    }

    #[test]
    fn window_resets_after_a_long_gap_and_follows_a_clock_set_back() {
        let mut window = UtilizationWindow::new(7, 0.5);
        for slot in [10, 11, 12] {
            assert!(window.record(slot, 0.7));
        }
        assert!((1..MAX_OUT_OF_ORDER).all(|_| !window.record(10, 0.9)));
        assert!(window.record(10, 0.9));
        assert_eq!((window.newest(), window.points(0.1, 1.0).len()), (10, 2), "earlier slots are retained");
        assert!(window.record(10 + SLOTS as i64, 0.7));
        assert_eq!(window.points(0.1, 1.0).len(), 1);
        assert!((1..MAX_OUT_OF_ORDER).all(|_| !window.record(i64::MIN, 0.7)));
        assert!(window.record(i64::MIN, 0.7) && window.is_valid());
        assert_eq!(window.points(0.1, 1.0).len(), 1);
    }
}
