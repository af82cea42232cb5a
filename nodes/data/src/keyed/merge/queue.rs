//! The items that wait for another source, in the order of their time, and their entries in the stage's state.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use kailash_core::{
    Map, Result, Text, Value,
    exec::{Monotonic, Timestamp},
    from_value,
    node::{Item, Origin, StageState},
    to_value,
};
use serde::{Deserialize, Serialize};

use crate::keyed::{Key, Micros, value_bytes};

/// The entry of an item is named by this prefix, the JSON of its key, and its number in a second line. Each has an entry
/// of its own, because a whole file may wait.
pub(in crate::keyed) const WAITING_PREFIX: &str = "waiting/";

/// The time of an item, and the number that keeps those of one time in their order.
type QueuePosition = (Micros, u64);

struct WaitingItem {
    item: Item,
    /// The name of its entry, once it has one.
    entry: Option<Text>,
}

#[derive(Serialize, Deserialize)]
struct QueueEntry {
    position: QueuePosition,
    value: Value,
    /// The id and the time of its origin.
    origin: Option<(u64, Micros)>,
    meta: Option<Map>,
}

#[derive(Default)]
pub(super) struct TimeQueue {
    items: BTreeMap<QueuePosition, WaitingItem>,
    /// The items that have come since the queue was last stored.
    unstored: Vec<QueuePosition>,
    /// When items have come, with the latest time of all up to them. Both rise.
    arrivals: VecDeque<(Monotonic, Micros)>,
    next_number: u64,
    bytes: u64,
}

impl TimeQueue {
    /// Returns the queue that `state` holds. Its items count as having come `now`.
    pub(super) fn restore(state: &StageState, now: Monotonic) -> Result<Self> {
        let mut queue = Self::default();
        for (name, stored) in state.iter().filter(|(name, _)| name.starts_with(WAITING_PREFIX)) {
            let QueueEntry { mut position, value, origin, meta } = from_value(stored)?;
            let origin = origin.map(|(id, at)| Origin { id, at: Timestamp::from_unix_micros(at) });
            let item = Item { value, origin, meta: meta.map(Arc::new) };

            // The entries of several replicas may have been united.
            while queue.items.contains_key(&position) {
                position.1 += 1;
            }
            queue.insert(position, WaitingItem { item, entry: Some(name.clone()) }, now);
        }
        Ok(queue)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Estimates the memory of the items.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn push(&mut self, time: Micros, item: Item, now: Monotonic) {
        let position = (time, self.next_number);
        self.insert(position, WaitingItem { item, entry: None }, now);
        self.unstored.push(position);
    }

    fn insert(&mut self, position: QueuePosition, queued: WaitingItem, now: Monotonic) {
        let (time, number) = position;
        self.next_number = self.next_number.max(number + 1);
        self.bytes += bytes_of(&queued.item);
        self.items.insert(position, queued);

        match self.arrivals.back_mut() {
            Some((at, latest)) if *at == now => *latest = time.max(*latest),
            Some((_, latest)) if *latest >= time => {}
            _ => self.arrivals.push_back((now, time)),
        }
    }

    /// Returns when the first of the items has come.
    pub(super) fn waits_since(&self) -> Option<Monotonic> {
        self.arrivals.front().map(|(at, _)| *at)
    }

    /// Returns the latest time of the items that have been here for `wait`.
    pub(super) fn latest_after_wait(&self, wait: Duration, now: Monotonic) -> Option<Micros> {
        let count = self.arrivals.partition_point(|(at, _)| now.saturating_since(*at) >= wait);
        Some(self.arrivals[count.checked_sub(1)?].1)
    }

    pub(super) fn has_item_until(&self, limit: Micros) -> bool {
        self.items.first_key_value().is_some_and(|((time, _), _)| *time <= limit)
    }

    /// Takes at most `count` items up to the time `limit`, and removes their entries from `state`.
    pub(super) fn pop_until(&mut self, limit: Micros, count: usize, state: &mut StageState) -> Vec<Item> {
        let mut items = Vec::new();
        while items.len() < count
            && self.has_item_until(limit)
            && let Some((_, WaitingItem { item, entry })) = self.items.pop_first()
        {
            if let Some(entry) = entry {
                state.remove(&entry);
            }
            self.bytes -= bytes_of(&item);
            items.push(item);
        }

        while self.arrivals.front().is_some_and(|(_, latest)| !self.has_item_until(*latest)) {
            self.arrivals.pop_front();
        }
        items
    }

    /// Gives each item that lacks one an entry in `state`.
    pub(super) fn store(&mut self, state: &mut StageState, key_of: impl Fn(&Item) -> Key) -> Result<()> {
        for position in self.unstored.drain(..) {
            let Some(WaitingItem { item, entry }) = self.items.get_mut(&position) else { continue };
            let name = format!("{WAITING_PREFIX}{}\n{}", key_of(item).to_value().to_json()?, position.1);
            let stored = QueueEntry {
                position,
                value: item.value.clone(),
                origin: item.origin.map(|origin| (origin.id, origin.at.unix_micros())),
                meta: item.meta.as_deref().cloned(),
            };
            state.set(entry.insert(name.into()).clone(), to_value(&stored)?);
        }
        Ok(())
    }
}

fn bytes_of(item: &Item) -> u64 {
    size_of::<(QueuePosition, WaitingItem)>() as u64 + value_bytes(&item.value)
}
