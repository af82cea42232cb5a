//! The bounded history of a series, which thins out with age.
//!
//! It keeps single values instead of means, because an interval must hold single values, and one outlier ruins a mean.

use std::collections::VecDeque;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{MINUTE, SECOND, WEEK};

/// The slot length and the capacity of each tier. A tier keeps one value a slot, and passes its oldest to the next.
const TIERS: [(i64, usize); 5] =
    [(1, 64), (10 * SECOND, 64), (MINUTE, 128), (5 * MINUTE, 2016), (30 * MINUTE, 1344)];

/// The number of ascending times in a row that prove that a clock was set.
const JUMP_RECORDS: u8 = 5;

/// Larger values are error codes of devices, and their sums could overflow.
const MAX_MAGNITUDE: f64 = 1e30;

/// A time in microseconds since 1970, and its value.
pub(super) type TimedValue = (i64, f64);

/// The values of a series that forecasts need: at least five weeks, in about 50 KB of MessagePack when full.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "StoredHistory", into = "StoredHistory")]
pub struct SeriesHistory {
    tiers: [VecDeque<TimedValue>; TIERS.len()],
    newest: Option<i64>,
    /// The last time and the number of the ascending records in a row that did not follow `newest`.
    jump: Option<(i64, u8)>,
    pub(super) was_negative: bool,
}

impl SeriesHistory {
    /// Adds a value at a time in microseconds since 1970, in any order. It replaces a value of the same time.
    ///
    /// Ignores NaN, values beyond ±1e30 and times outside the years ±9999.
    pub fn record(&mut self, at: i64, value: f64) {
        if !is_valid(at, value) {
            return;
        }
        self.was_negative |= value < 0.0;
        self.follow_clock(at);
        let mut sample = (at, value);
        for (tier, (slot, capacity)) in self.tiers.iter_mut().zip(TIERS) {
            insert(tier, slot, sample);
            if tier.len() <= capacity {
                return;
            }
            // Times of a wrong clock would otherwise stay the newest forever.
            let is_ahead = tier.back().map(|last| last.0) > self.newest;
            let Some(evicted) = (if is_ahead { tier.pop_back() } else { tier.pop_front() }) else { return };
            sample = evicted;
        }
    }

    /// Returns the time at which forecasts start, which is that of the newest value.
    ///
    /// It moves back, or more than a week ahead in a dense series, only when five ascending times in a row agree.
    #[must_use]
    pub fn newest_at(&self) -> Option<i64> {
        self.newest
    }

    fn follow_clock(&mut self, at: i64) {
        let recent = &self.tiers[0];
        let follows = self.newest.is_none_or(|newest| {
            let reach = recent.get(recent.len() / 2).map_or(0, |middle| newest - middle.0).max(WEEK);
            at >= newest && (at - newest <= reach || recent.len() < usize::from(JUMP_RECORDS))
        });
        let count = match self.jump {
            Some((last, count)) if at >= last => count + u8::from(at > last),
            _ => 1,
        };
        self.jump = (!follows && count < JUMP_RECORDS).then_some((at, count));
        if self.jump.is_none() {
            self.newest = Some(at);
        }
    }

    /// Returns the values up to `newest`, oldest first.
    pub(super) fn samples(&self) -> Vec<TimedValue> {
        let mut samples: Vec<_> = self.tiers.iter().flatten().copied().collect();
        samples.retain(|sample| Some(sample.0) <= self.newest);
        samples.sort_by_key(|sample| sample.0);
        samples.dedup_by_key(|sample| sample.0);
        samples
    }
}

fn is_valid(at: i64, value: f64) -> bool {
    value.abs() <= MAX_MAGNITUDE && Timestamp::from_microsecond(at).is_ok()
}

fn insert(tier: &mut VecDeque<TimedValue>, slot: i64, sample: TimedValue) {
    let start = sample.0 - sample.0.rem_euclid(slot);
    let index = match tier.back() {
        Some(last) if last.0 >= start + slot => tier.partition_point(|other| other.0 < start),
        Some(last) if last.0 >= start => tier.len() - 1,
        _ => tier.len(),
    };
    match tier.get_mut(index).filter(|other| other.0 < start + slot) {
        // A fixed position in the slot would always hit, or always miss, a periodic job.
        Some(other) if scramble(sample.0) <= scramble(other.0) => *other = sample,
        Some(_) => {}
        None => tier.insert(index, sample),
    }
}

/// Hashes a time with the multipliers of SplitMix64.
fn scramble(at: i64) -> u64 {
    let bits = at.cast_unsigned().wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb)
}

#[derive(Serialize, Deserialize)]
struct StoredHistory {
    /// The differences between the times of each tier, which are shorter than times, and its values.
    tiers: [(Vec<i64>, Vec<f64>); TIERS.len()],
    newest: Option<i64>,
    jump: Option<(i64, u8)>,
    was_negative: bool,
}

impl From<SeriesHistory> for StoredHistory {
    fn from(history: SeriesHistory) -> Self {
        let SeriesHistory { tiers, newest, jump, was_negative } = history;
        let tiers = tiers.map(|tier| {
            let mut previous = 0;
            tier.into_iter().map(|(at, value)| (at - std::mem::replace(&mut previous, at), value)).unzip()
        });
        Self { tiers, newest, jump, was_negative }
    }
}

impl TryFrom<StoredHistory> for SeriesHistory {
    type Error = &'static str;

    fn try_from(stored: StoredHistory) -> Result<Self, Self::Error> {
        let StoredHistory { tiers, newest, jump, was_negative } = stored;
        let mut history = Self { newest, jump, was_negative, ..Self::default() };
        let mut is_intact =
            newest.is_none_or(|at| is_valid(at, 0.0)) && jump.is_none_or(|(_, count)| count < JUMP_RECORDS);
        for ((tier, (gaps, values)), (_, capacity)) in history.tiers.iter_mut().zip(tiers).zip(TIERS) {
            is_intact &= gaps.len() == values.len() && values.len() <= capacity;
            let mut at = 0_i64;
            for (gap, value) in gaps.into_iter().zip(values) {
                at = at.saturating_add(gap);
                is_intact &= is_valid(at, value) && (gap > 0 || tier.is_empty());
                tier.push_back((at, value));
            }
        }
        is_intact.then_some(history).ok_or("the stored history of the series is damaged")
    }
}
