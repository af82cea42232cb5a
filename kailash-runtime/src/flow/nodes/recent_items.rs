//! The last few items that a node has emitted, for people who start to look afterwards.

use std::{
    collections::VecDeque,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use kailash_core::{
    Size, Value,
    columns::segments,
    exec::{Clock, Monotonic, Timestamp},
    locks::MutexExt,
    node::Item,
};

/// How many items are kept.
const CAPACITY: usize = 5;

/// The time that each kept item costs. A node that emits faster keeps a sample, so that its speed does not suffer.
const MICROS_PER_ITEM: u64 = 100_000;

/// The size up to which a value is kept whole, so that nothing is copied unless someone looks.
const MAX_WHOLE_BYTES: u64 = 4096;

/// An item as it is shown: masked and cut to about a kilobyte.
#[derive(Clone)]
pub(in crate::flow) struct RecentItem {
    pub(in crate::flow) port: usize,
    pub(in crate::flow) at: Timestamp,
    pub(in crate::flow) value: Value,
}

#[derive(Default)]
pub(in crate::flow) struct RecentItems {
    /// Each item with whether it is still whole.
    items: Mutex<VecDeque<(RecentItem, bool)>>,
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
        for Item { value, .. } in newest {
            let is_whole = is_small(value);
            let value = if is_whole { value.clone() } else { value.preview() };
            kept.push_back((RecentItem { port, at, value }, is_whole));
        }
        let surplus = kept.len().saturating_sub(CAPACITY);
        kept.drain(..surplus);
    }

    /// Returns the kept items, oldest first.
    pub(in crate::flow) fn list(&self) -> Vec<RecentItem> {
        let kept = self.items.locked().clone();
        let shown = |(mut item, is_whole): (RecentItem, bool)| {
            if is_whole {
                item.value = item.value.preview();
            }
            item
        };
        kept.into_iter().map(shown).collect()
    }
}

/// A row of a table counts as large, because it keeps all rows of its batch in memory.
fn is_small(value: &Value) -> bool {
    let is_row = segments(std::slice::from_ref(value)).any(|segment| segment.batch.is_some());
    !is_row && Size::of(value, MAX_WHOLE_BYTES).bytes <= MAX_WHOLE_BYTES
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kailash_core::exec::ManualClock;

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
    fn small_item_is_kept_without_a_copy_and_shown_masked() {
        let recent = RecentItems::default();
        let value = kailash_core::value!({"password": "hunter2"});
        recent.record(0, &[value.clone().into()], &ManualClock::default());

        assert_eq!(recent.items.locked()[0].0.value, value);
        assert_eq!(recent.list()[0].value, value.preview());
        assert_ne!(value.preview(), value);
    }

    #[test]
    fn picture_is_not_kept() {
        let recent = RecentItems::default();
        recent.record(0, &[Value::bytes(vec![0_u8; 8 << 20]).into()], &ManualClock::default());
        assert!(Size::of(&recent.items.locked()[0].0.value, u64::MAX).bytes < 2048);
    }
}
