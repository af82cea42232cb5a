//! The recent uses of a policy, to which its prior is fitted again, and the times at which that is due.

use std::{collections::VecDeque, hash::Hash};

/// The number of uses that are kept. It bounds the memory, at half a MiB, and the work of a fit.
const MAX_USES: usize = 32_768;
/// The number of new uses that a fit needs. With fewer, chance would decide which prior looks better.
const MIN_NEW_USES: usize = 400;
/// The ticks before the first fit.
const FIRST_FIT_TICKS: u32 = 120;
/// The longest wait between two fits, in ticks: a day, with ticks of a minute.
const MAX_FIT_INTERVAL: u32 = 1440;

/// The most recent uses, in time order: a hash of the key, the tick and the number of uses.
#[derive(Clone, Debug, Default)]
pub(super) struct UsageHistory {
    uses: VecDeque<(u32, u32, u64)>,
    /// The tick of the first use, which may have been dropped since.
    began: Option<u32>,
    /// The earliest tick of the next fit.
    next_fit: u32,
    uses_since_fit: usize,
}

impl UsageHistory {
    /// Records the first use of `key` in `tick`.
    pub(super) fn record(&mut self, key: &impl Hash, tick: u32, count: u64) {
        if self.began.is_none() {
            self.began = Some(tick);
            self.next_fit = tick.saturating_add(FIRST_FIT_TICKS);
        }

        // A checksum is the same in every process, so a simulation can be repeated.
        let mut hasher = crc32fast::Hasher::new();
        key.hash(&mut hasher);
        if self.uses.len() == MAX_USES {
            self.uses.pop_front();
        }
        self.uses.push_back((hasher.finalize(), tick, count));
        self.uses_since_fit += 1;
    }

    /// Returns the uses if a fit is due at `now`, and schedules the next one.
    #[cfg_attr(not(feature = "learn-prior"), expect(dead_code, reason = "only linfa fits a prior"))]
    pub(super) fn take_due(&mut self, now: u32) -> Option<Vec<(u32, u32, u64)>> {
        if now < self.next_fit || self.uses_since_fit < MIN_NEW_USES {
            return None;
        }

        // A young history changes quickly, so the interval grows with its age.
        let age = now.saturating_sub(self.began?);
        self.next_fit = now.saturating_add((age / 2).min(MAX_FIT_INTERVAL));
        self.uses_since_fit = 0;
        Some(self.uses.iter().copied().collect())
    }
}

#[cfg(all(test, feature = "learn-prior"))]
mod tests {
    use super::*;

    /// Returns the ticks at which a fit is due, with `per_tick` uses in each.
    fn due_ticks(per_tick: u32, ticks: u32) -> Vec<u32> {
        let mut history = UsageHistory::default();
        let mut due = Vec::new();
        for tick in 0..ticks {
            for key in 0..per_tick {
                history.record(&key, tick, 1);
            }
            if let Some(uses) = history.take_due(tick) {
                assert!(uses.len() <= MAX_USES);
                due.push(tick);
            }
        }
        due
    }

    #[test]
    fn fits_become_rarer_until_they_are_daily() {
        assert_eq!(due_ticks(10, 6000), [120, 180, 270, 405, 607, 910, 1365, 2047, 3070, 4510, 5950]);
    }

    #[test]
    fn quiet_host_waits_for_enough_uses() {
        assert_eq!(due_ticks(1, 1000), [399, 799]);
    }
}
