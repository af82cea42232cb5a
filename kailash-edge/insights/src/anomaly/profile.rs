//! The usual values for each half hour: of any day, of working days and weekends, and of each day of the week.
use serde::{Deserialize, Serialize};

use super::{
    cadence::{MINUTE, Moment},
    mean::MovingMean,
};

pub(super) const SLOT: f64 = 30.0 * MINUTE;
const SLOTS_PER_DAY: i64 = 48;
pub(super) const SLOTS_PER_WEEK: i64 = 7 * SLOTS_PER_DAY;
/// Marks a slot without readings. JSON has no NaN.
const UNKNOWN: f32 = f32::MAX;
/// A grouping of days is used if its error is at most this multiple of the least one.
const ERROR_TOLERANCE: f32 = 2.0;

/// The ways to group days, each with the row of the table for Monday to Sunday.
const GROUPINGS: [[i64; 7]; 3] = [[0; 7], [1, 1, 1, 1, 1, 2, 2], [3, 4, 5, 6, 7, 8, 9]];
const BY_KIND_OF_DAY: usize = 1;

/// A recursive median of the means of one slot: one odd day does not move it, and two in a row do.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct SlotMedian {
    usual: f32,
    last: f32,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct SeasonalProfile {
    table: Box<[SlotMedian]>,
    /// The decaying sum of the errors of each grouping.
    errors: [f32; GROUPINGS.len()],
    /// The slot of the latest reading, counted from 1970, and the mean of its readings.
    open_slot: i64,
    open_mean: MovingMean,
}

impl SeasonalProfile {
    pub(super) fn new(has_weekdays: bool) -> Self {
        let rows = if has_weekdays { 10 } else { 3 };
        let table = vec![SlotMedian { usual: UNKNOWN, last: UNKNOWN }; rows * SLOTS_PER_DAY as usize].into();
        Self { table, errors: Default::default(), open_slot: 0, open_mean: MovingMean::default() }
    }

    /// Adds a reading. Returns the usual range at its time that is nearest to it, if such a day is known.
    pub(super) fn observe(&mut self, moment: Moment, value: f64) -> Option<[f64; 2]> {
        let slot = (moment.local / SLOT).floor() as i64;
        if slot != self.open_slot {
            let closed = std::mem::take(&mut self.open_mean);
            if closed.count > 0 {
                self.learn(self.open_slot, closed.value as f32);
            }
            self.open_slot = slot;
        }
        self.open_mean.update(value, f64::MAX);

        // Within a slot, a stream moves between the means of its neighbours.
        let reach = i64::from(moment.readings_in(SLOT) > 1.1);
        let ranges: [_; GROUPINGS.len()] = std::array::from_fn(|grouping| {
            (slot - reach..=slot + reach).try_fold([f64::MAX, f64::MIN], |[low, high], slot| {
                self.usual(grouping, slot).map(f64::from).map(|mean| [low.min(mean), high.max(mean)])
            })
        });
        // Working days say nothing about the first weekend.
        ranges[BY_KIND_OF_DAY]?;
        let known = ranges.into_iter().zip(self.errors).filter_map(|(range, error)| Some((range?, error)));
        let least_error = known.clone().map(|(_, error)| error).fold(f32::MAX, f32::min);
        let distance = |[low, high]: &[f64; 2]| (low - value).max(value - high);
        known
            .filter_map(|(range, error)| (error <= ERROR_TOLERANCE * least_error).then_some(range))
            .min_by(|a, b| distance(a).total_cmp(&distance(b)))
    }

    /// Adds the `mean` of a whole `slot`.
    pub(super) fn learn(&mut self, slot: i64, mean: f32) {
        // A grouping without experience counts as being as good as the next coarser one.
        let mut error = 0.0;
        let is_comparable = self.usual(BY_KIND_OF_DAY, slot).is_some();
        for grouping in 0..GROUPINGS.len() {
            let Some(median) = self.table.get_mut(index(grouping, slot)) else { break };
            if median.usual == UNKNOWN {
                median.usual = mean;
            } else {
                error = (mean - median.usual).abs();
                median.usual = median.usual.max(mean.min(median.last)).min(mean.max(median.last));
            }
            median.last = mean;
            if is_comparable {
                self.errors[grouping] += error - self.errors[grouping] / SLOTS_PER_WEEK as f32;
            }
        }
    }

    fn usual(&self, grouping: usize, slot: i64) -> Option<f32> {
        self.table.get(index(grouping, slot)).map(|median| median.usual).filter(|usual| *usual != UNKNOWN)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(&*self.table)
    }
}

fn index(grouping: usize, slot: i64) -> usize {
    // 1970 began on a Thursday.
    let weekday = (slot.div_euclid(SLOTS_PER_DAY) + 3).rem_euclid(7) as usize;
    (GROUPINGS[grouping][weekday] * SLOTS_PER_DAY + slot.rem_euclid(SLOTS_PER_DAY)) as usize
}
