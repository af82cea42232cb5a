//! The last few items that a node has emitted, for people who start to look afterwards.

use std::{
    collections::VecDeque,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use kailash_core::{
    Value,
    exec::{Clock, Monotonic, Timestamp},
    locks::MutexExt,
    node::Item,
};

/// How many items are kept.
const CAPACITY: usize = 5;

/// The time that each kept item costs. A node that emits faster keeps a sample, so that its speed does not suffer.
const MICROS_PER_ITEM: u64 = 100_000;

/// An item as it is kept: masked and cut to about a kilobyte, so that it holds no picture or other large value.
#[derive(Clone)]
pub(in crate::flow) struct RecentItem {
    pub(in crate::flow) port: usize,
    pub(in crate::flow) at: Timestamp,
    pub(in crate::flow) value: Value,
}

#[derive(Default)]
pub(in crate::flow) struct RecentItems {
    items: Mutex<VecDeque<RecentItem>>,
    /// The monotonic time up to which the kept items have used the allowance, in microseconds.
    paid_until: AtomicU64,
}

impl RecentItems {
    pub(in crate::flow) fn record(&self, port: usize, items: &[Item], clock: &dyn Clock) {
        let elapsed = clock.monotonic().saturating_since(Monotonic::default());
        let now = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
        let paid_until = self.paid_until.load(Relaxed).max(now);
        if paid_until - now >= CAPACITY as u64 * MICROS_PER_ITEM {
            return;
        }

        let newest = &items[items.len().saturating_sub(CAPACITY)..];
        self.paid_until.store(paid_until.saturating_add(newest.len() as u64 * MICROS_PER_ITEM), Relaxed);

        let at = clock.now();
        let mut kept = self.items.locked();
        kept.extend(newest.iter().map(|item| RecentItem { port, at, value: item.value.preview() }));
        let surplus = kept.len().saturating_sub(CAPACITY);
        kept.drain(..surplus);
    }

    /// Returns the kept items, oldest first.
    pub(in crate::flow) fn list(&self) -> Vec<RecentItem> {
        self.items.locked().iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kailash_core::{Size, exec::ManualClock};

    use super::*;

    fn numbers(recent: &RecentItems) -> Vec<i64> {
        recent.list().iter().filter_map(|item| item.value.as_i64()).collect()
    }

    #[test]
    fn slow_node_keeps_its_last_five_items() {
        let recent = RecentItems::default();
        let clock = ManualClock::default();
        for number in 1..=8 {
            recent.record(0, &[number.into()], &clock);
            clock.advance(Duration::from_millis(100));
        }
        assert_eq!(numbers(&recent), [4, 5, 6, 7, 8]);
    }

    #[test]
    fn fast_node_keeps_ten_items_a_second() {
        let recent = RecentItems::default();
        let clock = ManualClock::default();
        for number in 0..1000 {
            recent.record(0, &[number.into()], &clock);
            clock.advance(Duration::from_millis(1));
        }
        assert_eq!(numbers(&recent), [501, 601, 701, 801, 901]);
    }

    #[test]
    fn picture_is_not_kept() {
        let recent = RecentItems::default();
        recent.record(0, &[Value::bytes(vec![0_u8; 8 << 20]).into()], &ManualClock::default());
        assert!(Size::of(&recent.list()[0].value, u64::MAX).bytes < 2048);
    }
}
