//! Replicas of a node: which items each of them takes.
//!
//! ```text
//!                   ┌──> replica 1
//! link ─────────────┤             whoever is free takes the next item
//!                   └──> replica 2
//!
//!        ┌ a a ──> replica 1
//! link ──┤                        with a partition key: the same key, the same replica
//!        └ b ────> replica 2
//! ```

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, PoisonError},
};

use kailash_core::{Path, Value, node::Item, workflow::Link as Planned};
use tokio::sync::Notify;

use super::{inbox::Incoming, packed, portion::BATCH};

/// Which of `count` replicas the items with the same value at `key` go to: the same one in every process, always.
pub(super) fn partition_of(key: &Path, value: &Value, count: usize) -> usize {
    let (mut bytes, key) = (Vec::new(), key.resolve(value).unwrap_or_default());
    // What has no form, and what has no key, goes to the first one.
    if packed::put(&mut bytes, &key).is_err() {
        return 0;
    }
    crc32fast::hash(&bytes) as usize % count
}

/// Sorts the items of a link in memory by their keys.
pub(super) struct Partitions {
    link: Incoming,
    key: Path,
    partitions: Mutex<Vec<Partition>>,
    capacity: usize,
    waits: bool,
    /// Rung when there is something in another partition, or room.
    bell: Arc<Notify>,
}

#[derive(Default)]
struct Partition {
    items: VecDeque<Item>,
    /// How many were left out since somebody took the last ones.
    missed: u64,
}

impl Partitions {
    /// Partitions for `count` replicas that wait at `bell`, behind `link`, which was planned so.
    pub(super) fn new(
        (link, planned): (Incoming, Planned),
        key: &Path,
        count: usize,
        bell: &Arc<Notify>,
    ) -> Arc<Self> {
        let partitions = Mutex::new((0..count).map(|_| Partition::default()).collect());
        let (capacity, waits) = (planned.holds(), planned.qos.waits());
        Arc::new(Self { link, key: key.clone(), partitions, capacity, waits, bell: Arc::clone(bell) })
    }

    /// Takes what is for replica `at`, as [`Incoming::take`]. Nothing is sorted while a partition is full whose items matter.
    pub(super) fn take(&self, at: usize, most: usize) -> Option<(Vec<Item>, u64)> {
        let mut partitions = self.partitions.lock().unwrap_or_else(PoisonError::into_inner);
        // Of items that replace each other the newest is taken.
        while partitions[at].items.is_empty() || !self.waits {
            let fullest = partitions.iter().map(|partition| partition.items.len()).max().unwrap_or(0);
            let free = if self.waits { self.capacity.saturating_sub(fullest) } else { BATCH };
            if free == 0 {
                return None;
            }
            let Some((items, missed)) = self.link.take(free.min(BATCH)) else { break };
            self.sort(&mut partitions, items);
            partitions[at].missed += missed;
            self.bell.notify_waiters();
        }
        if partitions[at].items.is_empty() {
            return None;
        }
        let partition = &mut partitions[at];
        let (was_full, most) = (partition.items.len() >= self.capacity, most.min(partition.items.len()));
        let taken = (partition.items.drain(..most).collect(), std::mem::take(&mut partition.missed));
        if was_full {
            self.bell.notify_waiters();
        }
        Some(taken)
    }

    fn sort(&self, partitions: &mut [Partition], items: Vec<Item>) {
        let count = partitions.len();
        for item in items {
            partitions[partition_of(&self.key, &item.value, count)].items.push_back(item);
        }
        for partition in partitions.iter_mut().filter(|_| !self.waits) {
            let surplus = partition.items.len().saturating_sub(self.capacity);
            partition.items.drain(..surplus);
            partition.missed += surplus as u64;
        }
    }

    /// How many items wait in all partitions.
    pub(super) fn len(&self) -> usize {
        let partitions = self.partitions.lock().unwrap_or_else(PoisonError::into_inner);
        partitions.iter().map(|partition| partition.items.len()).sum()
    }

    /// Whether they come from a node on the same cycle.
    pub(super) fn leads_back(&self) -> bool {
        self.link.leads_back()
    }

    /// Whether nothing will come to replica `at` any more.
    pub(super) fn has_ended(&self, at: usize) -> bool {
        let partitions = self.partitions.lock().unwrap_or_else(PoisonError::into_inner);
        partitions[at].items.is_empty() && self.link.has_ended()
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{value, workflow::Qos};

    use super::*;
    use crate::flow::link::{Consumer, Link, Producer};

    #[tokio::test]
    async fn items_with_the_same_key_go_to_the_same_replica_in_their_order() {
        let (planned, bell) = (Planned { qos: Qos::Reliable, capacity: Some(100) }, Arc::default());
        let link = Link::new(planned, false, &bell);
        let (producer, incoming) = (Producer::of(&link), Incoming::Here(Consumer::of(&link)));
        let partitions = Partitions::new((incoming, planned), &Path::new(["k"]), 3, &bell);
        let items = (0..60).map(|n| Item::from(value!({"k": (n % 7), "n": n}))).collect();
        producer.send(items).await.unwrap();
        drop(producer);
        let mut seen = [None; 7];
        for at in 0..3 {
            while let Some((items, 0)) = partitions.take(at, 10) {
                for item in items {
                    let [key, number] =
                        ["k", "n"].map(|name| item.value.get(name).unwrap().as_i64().unwrap());
                    let (replica, last) = seen[key as usize].unwrap_or((at, -1));
                    assert!(replica == at && last < number);
                    seen[key as usize] = Some((at, number));
                }
            }
            assert!(partitions.has_ended(at));
        }
        assert_eq!(seen.iter().flatten().map(|(_, last)| last).sum::<i64>(), (53..60).sum::<i64>());
    }

    #[tokio::test]
    async fn a_full_lane_holds_up_the_others_only_if_its_items_matter() {
        for (qos, others) in [(Qos::Reliable, 0), (Qos::Balanced, 1)] {
            let (planned, bell) = (Planned { qos, capacity: Some(2) }, Arc::default());
            let link = Link::new(planned, false, &bell);
            let (producer, incoming) = (Producer::of(&link), Incoming::Here(Consumer::of(&link)));
            let partitions = Partitions::new((incoming, planned), &Path::new([]), 2, &bell);
            let [slow, quick] =
                [0, 1].map(|at| (0..).find(|n| partition_of(&Path::new([]), &value!(*n), 2) == at));
            let [slow, quick] = [slow, quick].map(|n: Option<i64>| n.unwrap());
            producer.send(vec![slow.into(), slow.into()]).await.unwrap();
            assert!(partitions.take(1, 9).is_none());
            producer.send(vec![slow.into(), quick.into()]).await.unwrap();
            assert_eq!(partitions.take(1, 9).map_or(0, |(items, _)| items.len()), others);
            let (items, missed) = partitions.take(0, 9).unwrap();
            assert_eq!((items.len(), missed), (2, others as u64));
        }
    }
}
