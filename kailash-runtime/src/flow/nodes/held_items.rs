//! The items that a suspending node such as `Delay` holds until their timers fire.
//!
//! If the node has durable links, each item is also an entry of its state, with the wall-clock time at which it is due.
//! Only a restart reads that time.

use std::{collections::HashMap, time::Duration};

use kailash_core::{
    Map, Result, Value,
    exec::{Clock, Timestamp},
    node::{Item, StageState, Timers},
};

use super::input_join::JoinedValues;
use crate::flow::storage::codec::{self, estimate_bytes};

/// The number of items, and the approximate number of bytes, at which the node stops accepting items.
const MAX_ITEMS: usize = 1 << 16;
const MAX_BYTES: usize = 64 << 20;
/// The prefix of the state keys. The sequence number of an item follows it.
const STATE_KEY_PREFIX: &str = "delayed/";

/// A state entry: the due time and the total wait, both in microseconds, followed by the item.
type StoredItem = (i64, u64, codec::ItemMetadata<Map>, Value, Option<JoinedValues>);

/// An item that is not due yet.
pub(in crate::flow) struct DelayedItem {
    pub(in crate::flow) item: Item,
    pub(in crate::flow) joined: Option<JoinedValues>,
}

impl DelayedItem {
    fn bytes(&self) -> usize {
        estimate_bytes(&self.item.value)
            + self.joined.iter().flatten().map(|(_, value)| estimate_bytes(value)).sum::<usize>()
    }
}

/// Items by sequence number, so that those with the same due time leave in arrival order.
#[derive(Default)]
pub(in crate::flow) struct HeldItems {
    items: HashMap<u64, DelayedItem>,
    timers: Timers<u64>,
    bytes: usize,
    next_sequence: u64,
    /// `None` for a node without durable links.
    state: Option<StageState>,
}

impl HeldItems {
    /// Restores the items in `state`.
    ///
    /// # Errors
    /// A corrupt entry.
    pub(in crate::flow) fn restore(state: Option<StageState>, clock: &dyn Clock) -> Result<Self> {
        let mut held = Self::default();
        let now = held.timers.read(clock);
        let entries = state.iter().flat_map(StageState::iter).filter_map(|(key, value)| {
            Some((key.strip_prefix(STATE_KEY_PREFIX)?.parse::<u64>().ok()?, value.as_bytes()?))
        });
        for (sequence, bytes) in entries {
            let (due, wait, metadata, value, joined): StoredItem = codec::decode(&mut &bytes[..])?;
            // A clock that was set back must not make the wait longer than it was.
            let remaining =
                Timestamp::from_unix_micros(due).saturating_since(now.wall).min(Duration::from_micros(wait));
            let delayed = DelayedItem { item: codec::item_from_parts(metadata, value), joined };
            held.insert(sequence, delayed, now.steady.after(remaining).unix_micros());
        }
        Ok(Self { state, ..held })
    }

    /// Holds an item until the wall-clock time `due`.
    ///
    /// # Errors
    /// An item that cannot be encoded.
    pub(in crate::flow) fn push(
        &mut self,
        delayed: DelayedItem,
        due: Timestamp,
        clock: &dyn Clock,
    ) -> Result<()> {
        let now = self.timers.read(clock);
        if let Some(state) = &mut self.state {
            let DelayedItem { item, joined } = &delayed;
            let mut bytes = Vec::new();
            let wait = u64::try_from(due.saturating_since(now.wall).as_micros()).unwrap_or(u64::MAX);
            codec::encode(
                &mut bytes,
                &(due.unix_micros(), wait, codec::metadata(item), &item.value, joined),
            )?;
            state.set(format!("{STATE_KEY_PREFIX}{}", self.next_sequence), Value::bytes(bytes));
        }
        self.insert(self.next_sequence, delayed, due.unix_micros().saturating_add(now.skew_micros()));
        Ok(())
    }

    fn insert(&mut self, sequence: u64, delayed: DelayedItem, due: i64) {
        self.bytes += delayed.bytes();
        self.items.insert(sequence, delayed);
        self.timers.set(due, sequence);
        self.next_sequence = self.next_sequence.max(sequence + 1);
    }

    /// Removes and returns the next item that is due.
    pub(super) fn pop_due(&mut self, clock: &dyn Clock) -> Option<DelayedItem> {
        let now = self.timers.read(clock).steady;
        let (_, sequence) = self.timers.pop_due(now.unix_micros())?;
        if let Some(state) = &mut self.state {
            state.remove(&format!("{STATE_KEY_PREFIX}{sequence}"));
        }
        self.items.remove(&sequence).inspect(|delayed| self.bytes -= delayed.bytes())
    }

    /// Returns the time until the next item is due, or `None` if there is none.
    pub(super) fn until_next(&mut self, clock: &dyn Clock) -> Option<Duration> {
        let now = self.timers.read(clock).steady;
        self.timers.until_next(now.unix_micros())
    }

    pub(in crate::flow) fn is_full(&self) -> bool {
        self.items.len() >= MAX_ITEMS || self.bytes >= MAX_BYTES
    }

    /// Returns the items as state entries, for the next checkpoint.
    pub(in crate::flow) fn state(&mut self) -> Option<&mut StageState> {
        self.state.as_mut()
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::exec::ManualClock;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn clock_at(minute: u32) -> ManualClock {
        let clock = ManualClock::default();
        clock.advance(minute * MINUTE);
        clock
    }

    /// Returns the state of a node that received items at minute 100. The value of each item is its wait in minutes.
    fn saved(waits: &[u32]) -> Option<StageState> {
        let clock = clock_at(100);
        let mut held = HeldItems::restore(Some(StageState::default()), &clock).unwrap();
        for wait in waits {
            let delayed = DelayedItem { item: Item::from(*wait).with_meta("m", 1), joined: None };
            held.push(delayed, clock.now().after(*wait * MINUTE), &clock).unwrap();
        }
        held.state
    }

    fn due(held: &mut HeldItems, clock: &ManualClock) -> Vec<i64> {
        std::iter::from_fn(|| held.pop_due(clock))
            .map(|delayed| delayed.item.value.as_i64().unwrap())
            .collect()
    }

    #[test]
    fn restored_items_wait_for_their_remaining_time() {
        let clock = clock_at(104);
        let mut held = HeldItems::restore(saved(&[9, 1, 5]), &clock).unwrap();
        assert_eq!(held.pop_due(&clock).unwrap().item, Item::from(1).with_meta("m", 1));
        assert_eq!(held.until_next(&clock), Some(MINUTE));
        clock.advance(5 * MINUTE);
        assert_eq!(due(&mut held, &clock), [5, 9]);
        assert!(held.state().unwrap().is_empty() && held.bytes == 0);
    }

    #[test]
    fn a_clock_that_was_set_back_does_not_prolong_the_wait() {
        let clock = clock_at(0);
        let mut held = HeldItems::restore(saved(&[2, 3]), &clock).unwrap();
        clock.advance(2 * MINUTE);
        assert_eq!(due(&mut held, &clock), [2]);
    }

    #[test]
    fn large_items_reach_the_limit() {
        let clock = clock_at(0);
        let mut held = HeldItems::default();
        let value = Value::bytes(vec![0_u8; MAX_BYTES / 2]);
        for _ in 0..2 {
            assert!(!held.is_full());
            held.push(
                DelayedItem { item: value.clone().into(), joined: None },
                clock.now().after(MINUTE),
                &clock,
            )
            .unwrap();
        }
        assert!(held.is_full());
    }
}
