//! The queue in which a suspending node such as `Delay` holds items until they are due.
//!
//! Waits use the monotonic clock. If the node has durable links, each item is also an entry of its state, with the
//! wall-clock time at which it is due. Only a restart reads that time.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{
    Map, Result, Value,
    exec::Timestamp,
    node::{Item, StageState},
};
use tokio::time::Instant;

use super::{codec, input_join::estimate_bytes};

/// The number of items, and the approximate number of bytes, at which the node stops accepting items.
const MAX_ITEMS: usize = 1 << 16;
const MAX_BYTES: usize = 64 << 20;

/// The largest difference between readings of the two clocks that does not indicate a clock adjustment.
const MAX_CLOCK_JITTER: Duration = Duration::from_secs(1);

/// The prefix of the state keys. The sequence number of an item follows it.
const STATE_KEY_PREFIX: &str = "delayed/";

/// The values of all inputs, for a node with several linked inputs.
type JoinedValues = Vec<(usize, Value)>;

/// A state entry: the due time and the total wait, both in microseconds, followed by the item.
type StoredItem = (i64, u64, codec::ItemMetadata<Map>, Value, Option<JoinedValues>);

/// An item that is not due yet.
pub(super) struct DelayedItem {
    pub(super) item: Item,
    pub(super) joined: Option<JoinedValues>,
}

impl DelayedItem {
    fn bytes(&self) -> usize {
        estimate_bytes(&self.item.value)
            + self.joined.iter().flatten().map(|(_, value)| estimate_bytes(value)).sum::<usize>()
    }
}

/// Items ordered by deadline. Items with the same wait leave in arrival order.
#[derive(Default)]
pub(super) struct DelayQueue {
    /// Keyed by deadline and sequence number.
    items: BTreeMap<(Instant, u64), DelayedItem>,
    bytes: usize,
    next_sequence: u64,
    /// The due time of the newest item, on both clocks.
    newest: Option<(Timestamp, Instant)>,
    /// `None` for a node without durable links.
    state: Option<StageState>,
}

impl DelayQueue {
    /// Restores a queue from the items in `state`.
    ///
    /// # Errors
    /// A corrupt entry.
    pub(super) fn restore(state: Option<StageState>, now: Timestamp) -> Result<Self> {
        let mut queue = Self::default();
        let entries = state.iter().flat_map(StageState::iter).filter_map(|(key, value)| {
            Some((key.strip_prefix(STATE_KEY_PREFIX)?.parse::<u64>().ok()?, value.as_bytes()?))
        });
        for (sequence, bytes) in entries.collect::<BTreeMap<_, _>>() {
            let (due, wait, metadata, value, joined): StoredItem = codec::decode(&mut &bytes[..])?;
            let due = Timestamp::from_unix_micros(due);
            // A clock that was set back must not make the wait longer than it was.
            let remaining = due.saturating_since(now).min(Duration::from_micros(wait));
            queue.next_sequence = sequence;
            queue.insert(
                DelayedItem { item: codec::item_from_parts(metadata, value), joined },
                due,
                remaining,
            );
        }
        Ok(Self { state, ..queue })
    }

    /// Holds an item until `due`.
    ///
    /// # Errors
    /// An item that cannot be encoded.
    pub(super) fn push(&mut self, delayed: DelayedItem, due: Timestamp, now: Timestamp) -> Result<()> {
        let wait = due.saturating_since(now);
        if let Some(state) = &mut self.state {
            let DelayedItem { item, joined } = &delayed;
            let mut bytes = Vec::new();
            let micros = u64::try_from(wait.as_micros()).unwrap_or(u64::MAX);
            codec::encode(
                &mut bytes,
                &(due.unix_micros(), micros, codec::metadata(item), &item.value, joined),
            )?;
            state.set(format!("{STATE_KEY_PREFIX}{}", self.next_sequence), Value::bytes(bytes));
        }
        self.insert(delayed, due, wait);
        Ok(())
    }

    fn insert(&mut self, delayed: DelayedItem, due: Timestamp, remaining: Duration) {
        let mut deadline = Instant::now() + remaining;
        // The two clocks are not read at the same moment, which must not let an item overtake the one before it.
        if let Some((previous_due, previous)) = self.newest
            && due >= previous_due
            && previous.saturating_duration_since(deadline) < MAX_CLOCK_JITTER
        {
            deadline = deadline.max(previous);
        }
        self.newest = Some((due, deadline));
        self.bytes += delayed.bytes();
        self.items.insert((deadline, self.next_sequence), delayed);
        self.next_sequence += 1;
    }

    /// Removes and returns the next item that is due.
    pub(super) fn pop_due(&mut self) -> Option<DelayedItem> {
        let first = self.items.first_entry().filter(|first| first.key().0 <= Instant::now())?;
        let ((_, sequence), delayed) = first.remove_entry();
        self.bytes -= delayed.bytes();
        if let Some(state) = &mut self.state {
            state.remove(&format!("{STATE_KEY_PREFIX}{sequence}"));
        }
        Some(delayed)
    }

    /// Returns when the next item is due, or `None` if the queue is empty.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.items.first_key_value().map(|((deadline, _), _)| *deadline)
    }

    pub(super) fn is_full(&self) -> bool {
        self.items.len() >= MAX_ITEMS || self.bytes >= MAX_BYTES
    }

    /// Returns the items as state entries, for the next checkpoint.
    pub(super) fn state(&mut self) -> Option<&mut StageState> {
        self.state.as_mut()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn minute(number: i64) -> Timestamp {
        Timestamp::from_unix_millis(number * 60_000)
    }

    /// Returns the state of a queue that received items at minute 100. The value of each item is its wait in minutes.
    fn saved(waits: &[i64]) -> Option<StageState> {
        let mut queue = DelayQueue::restore(Some(StageState::default()), minute(100)).unwrap();
        for wait in waits {
            let delayed = DelayedItem { item: Item::from(*wait).with_meta("m", 1), joined: None };
            queue.push(delayed, minute(100 + wait), minute(100)).unwrap();
        }
        queue.state
    }

    fn due(queue: &mut DelayQueue) -> Vec<i64> {
        std::iter::from_fn(|| queue.pop_due()).map(|delayed| delayed.item.value.as_i64().unwrap()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn restored_items_wait_for_their_remaining_time() {
        let mut queue = DelayQueue::restore(saved(&[9, 1, 5]), minute(104)).unwrap();
        assert_eq!(queue.pop_due().unwrap().item, Item::from(1).with_meta("m", 1));
        assert_eq!(queue.next_deadline(), Some(Instant::now() + MINUTE));
        tokio::time::advance(5 * MINUTE).await;
        assert_eq!(due(&mut queue), [5, 9]);
        assert!(queue.state().unwrap().is_empty() && queue.bytes == 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_was_set_back_does_not_prolong_the_wait() {
        let mut queue = DelayQueue::restore(saved(&[2, 3]), minute(0)).unwrap();
        tokio::time::advance(2 * MINUTE).await;
        assert_eq!(due(&mut queue), [2]);
    }

    #[tokio::test]
    async fn large_items_fill_the_queue() {
        let mut queue = DelayQueue::default();
        let value = Value::bytes(vec![0_u8; MAX_BYTES / 2]);
        for _ in 0..2 {
            assert!(!queue.is_full());
            queue
                .push(DelayedItem { item: value.clone().into(), joined: None }, minute(1), minute(0))
                .unwrap();
        }
        assert!(queue.is_full());
    }
}
