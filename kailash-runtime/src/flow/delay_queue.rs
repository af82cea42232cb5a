//! The items that a suspending node such as `Delay` holds until their time has come.
//!
//! Waits run on the monotonic clock. At durable links each item is also an entry of the node's state, with the wall-clock time at
//! which it is due; only a restart reads that time.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{
    Map, Result, Value,
    exec::Timestamp,
    node::{Item, StageState},
};
use tokio::time::Instant;

use super::{joined::weight, packed};

/// How many items are held, and about how many bytes, before the node takes no more.
const MAX_ITEMS: usize = 1 << 16;
const MAX_BYTES: usize = 64 << 20;

/// How far apart two readings of the clocks can be without one of the clocks having been set.
const JITTER: Duration = Duration::from_secs(1);

/// What the keys of the state begin with; the sequence number of an item follows.
const PREFIX: &str = "delayed/";

/// The values of all inputs of a node that has links to several.
type JoinedValues = Vec<(usize, Value)>;

/// An entry of the state: when the item is due and how long its whole wait is, both in microseconds, and the item.
type Saved = (i64, u64, packed::Known<Map>, Value, Option<JoinedValues>);

/// An item that waits.
pub(super) struct DelayedItem {
    pub(super) item: Item,
    pub(super) joined: Option<JoinedValues>,
}

impl DelayedItem {
    fn bytes(&self) -> usize {
        weight(&self.item.value) + self.joined.iter().flatten().map(|(_, value)| weight(value)).sum::<usize>()
    }
}

/// Items by their deadlines. Those with the same wait leave in the order in which they came.
#[derive(Default)]
pub(super) struct DelayQueue {
    /// By deadline and sequence number.
    items: BTreeMap<(Instant, u64), DelayedItem>,
    bytes: usize,
    next_sequence: u64,
    /// When the newest item is due, by both clocks.
    newest: Option<(Timestamp, Instant)>,
    /// None for a node that is at no durable link.
    state: Option<StageState>,
}

impl DelayQueue {
    /// A queue with the items that `state` holds.
    ///
    /// # Errors
    /// Damage.
    pub(super) fn restore(state: Option<StageState>, now: Timestamp) -> Result<Self> {
        let mut queue = Self::default();
        let entries = state.iter().flat_map(StageState::iter).filter_map(|(key, value)| {
            Some((key.strip_prefix(PREFIX)?.parse::<u64>().ok()?, value.as_bytes()?))
        });
        for (sequence, bytes) in entries.collect::<BTreeMap<_, _>>() {
            let (due, wait, known, value, joined): Saved = packed::next(&mut &bytes[..])?;
            let due = Timestamp::from_unix_micros(due);
            // A clock that was set back must not make the wait longer than it was.
            let left = due.saturating_since(now).min(Duration::from_micros(wait));
            queue.next_sequence = sequence;
            queue.insert(DelayedItem { item: packed::item(known, value), joined }, due, left);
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
            let (DelayedItem { item, joined }, mut bytes) = (&delayed, Vec::new());
            let micros = u64::try_from(wait.as_micros()).unwrap_or(u64::MAX);
            packed::put(&mut bytes, &(due.unix_micros(), micros, packed::known(item), &item.value, joined))?;
            state.set(format!("{PREFIX}{}", self.next_sequence), Value::bytes(bytes));
        }
        self.insert(delayed, due, wait);
        Ok(())
    }

    fn insert(&mut self, delayed: DelayedItem, due: Timestamp, left: Duration) {
        let mut deadline = Instant::now() + left;
        // The two clocks are not read at the same moment, which must not let an item overtake the one before it.
        if let Some((previous_due, previous)) = self.newest
            && due >= previous_due
            && previous.saturating_duration_since(deadline) < JITTER
        {
            deadline = deadline.max(previous);
        }
        self.newest = Some((due, deadline));
        self.bytes += delayed.bytes();
        self.items.insert((deadline, self.next_sequence), delayed);
        self.next_sequence += 1;
    }

    /// Takes out the next item whose time has come.
    pub(super) fn pop_due(&mut self) -> Option<DelayedItem> {
        let first = self.items.first_entry().filter(|first| first.key().0 <= Instant::now())?;
        let ((_, sequence), delayed) = first.remove_entry();
        self.bytes -= delayed.bytes();
        if let Some(state) = &mut self.state {
            state.remove(&format!("{PREFIX}{sequence}"));
        }
        Some(delayed)
    }

    /// When the next item is due; none if the queue is empty.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.items.first_key_value().map(|((deadline, _), _)| *deadline)
    }

    pub(super) fn is_full(&self) -> bool {
        self.items.len() >= MAX_ITEMS || self.bytes >= MAX_BYTES
    }

    /// The items as entries, for the ledger.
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

    /// The state of a queue that got items at minute 100, each with its wait in minutes as its value.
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
    async fn restored_items_wait_for_the_rest_of_their_time() {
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
        let (mut queue, value) = (DelayQueue::default(), Value::bytes(vec![0_u8; MAX_BYTES / 2]));
        for _ in 0..2 {
            assert!(!queue.is_full());
            queue
                .push(DelayedItem { item: value.clone().into(), joined: None }, minute(1), minute(0))
                .unwrap();
        }
        assert!(queue.is_full());
    }
}
