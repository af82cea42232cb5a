//! Partitions the items of a link by key among the replicas of a node.
//!
//! ```text
//!                   ┌──> replica 1
//! link ─────────────┤             without a key: an idle replica receives the next item
//!                   └──> replica 2
//!
//!        ┌ a a ──> replica 1
//! link ──┤                        with a partition key: the same key, the same replica
//!        └ b ────> replica 2
//! ```

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use kailash_core::{locks::MutexExt, node::Item, workflow::Link as LinkConfig};
use tokio::sync::Notify;

use super::{batch_sizer::MAX_BATCH_ITEMS, memory_receiver::MemoryReceiver};
use crate::flow::storage::partition_key::PartitionKey;

/// Distributes the items of an in-memory link to one queue for each replica.
pub(in crate::flow) struct Partitioner {
    link: MemoryReceiver,
    key: PartitionKey,
    partitions: Mutex<Vec<Partition>>,
    capacity: usize,
    is_blocking: bool,
    /// Notified when another partition receives items or capacity becomes free.
    wakeup: Arc<Notify>,
}

#[derive(Default)]
struct Partition {
    items: VecDeque<Item>,
    /// The number of items dropped since the last `take`.
    dropped: u64,
    /// The number of items that were ever put into it.
    received: u64,
}

impl Partitioner {
    /// Creates the partitions of `link` for `count` replicas that wait on `wakeup`.
    pub(in crate::flow) fn new(
        (link, config): (MemoryReceiver, LinkConfig),
        key: &PartitionKey,
        count: usize,
        wakeup: &Arc<Notify>,
    ) -> Arc<Self> {
        let partitions = Mutex::new((0..count).map(|_| Partition::default()).collect());
        let capacity = config.holds();
        let is_blocking = config.qos.waits();
        Arc::new(Self {
            link,
            key: key.clone(),
            partitions,
            capacity,
            is_blocking,
            wakeup: Arc::clone(wakeup),
        })
    }

    /// Removes the items for `replica`, as [`MemoryReceiver::take`] does. A blocking link is not read while any
    /// partition is full.
    pub(in crate::flow) fn take(&self, replica: usize, max: usize) -> Option<(Vec<Item>, u64)> {
        let mut partitions = self.partitions.locked();
        // A non-blocking link is drained completely, so that the replica gets the newest items.
        while partitions[replica].items.is_empty() || !self.is_blocking {
            let fullest = partitions.iter().map(|partition| partition.items.len()).max().unwrap_or(0);
            let free = if self.is_blocking { self.capacity.saturating_sub(fullest) } else { MAX_BATCH_ITEMS };
            if free == 0 {
                return None;
            }
            let Some((items, dropped)) = self.link.take(free.min(MAX_BATCH_ITEMS)) else { break };
            self.distribute(&mut partitions, items);
            partitions[replica].dropped += dropped;
            self.wakeup.notify_waiters();
        }
        if partitions[replica].items.is_empty() {
            return None;
        }
        let partition = &mut partitions[replica];
        let was_full = partition.items.len() >= self.capacity;
        let max = max.min(partition.items.len());
        let batch = (partition.items.drain(..max).collect(), std::mem::take(&mut partition.dropped));
        if was_full {
            self.wakeup.notify_waiters();
        }
        Some(batch)
    }

    fn distribute(&self, partitions: &mut [Partition], items: Vec<Item>) {
        let count = partitions.len();
        for item in items {
            let partition = &mut partitions[self.key.replica_of(&item.value, count)];
            partition.items.push_back(item);
            partition.received += 1;
        }
        for partition in partitions.iter_mut().filter(|_| !self.is_blocking) {
            let surplus = partition.items.len().saturating_sub(self.capacity);
            partition.items.drain(..surplus);
            partition.dropped += surplus as u64;
        }
    }

    /// Returns the number of queued items in all partitions.
    pub(in crate::flow) fn len(&self) -> usize {
        let partitions = self.partitions.locked();
        partitions.iter().map(|partition| partition.items.len()).sum()
    }

    /// Returns the number of items that wait in the partition of `replica`, and the number that have left it.
    pub(in crate::flow) fn progress(&self, replica: usize) -> (usize, u64) {
        let partition = &self.partitions.locked()[replica];
        (partition.items.len(), partition.received - partition.items.len() as u64)
    }

    /// Whether the producer is on the same cycle.
    pub(in crate::flow) fn is_on_cycle(&self) -> bool {
        self.link.is_on_cycle()
    }

    /// Whether the partition of `replica` is empty and the link has ended.
    pub(in crate::flow) fn has_ended(&self, replica: usize) -> bool {
        let partitions = self.partitions.locked();
        partitions[replica].items.is_empty() && self.link.has_ended()
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Path, Value, value, workflow::Qos};

    use super::*;
    use crate::flow::{
        links::memory_link::{LinkConsumer, LinkProducer, MemoryLink},
        storage::partition_key::PartitionRule,
    };

    fn key_at(path: &[&str]) -> PartitionKey {
        PartitionKey { path: Path::new(path.iter().copied()), rule: PartitionRule::Matching }
    }

    #[test]
    fn spellings_of_a_number_reach_the_replica_that_the_integer_always_had() {
        for number in 0..50 {
            let replica = PartitionRule::Spelling.replica_of(&value!(number), 7);
            for key in [value!(number), Value::from(f64::from(number)), number.to_string().into()] {
                assert_eq!(PartitionRule::Matching.replica_of(&key, 7), replica, "{key}");
            }
        }
    }

    #[test]
    fn padded_number_stays_in_the_replica_of_its_number() {
        for number in 1..50 {
            let replica = PartitionRule::Matching.replica_of(&Value::from(f64::from(number) + 0.5), 7);
            assert_eq!(PartitionRule::Matching.replica_of(&format!("{number}.50").into(), 7), replica);
        }
    }

    #[test]
    fn other_keys_have_the_same_replica_under_both_rules() {
        for key in [value!("press"), value!("01"), value!(2.5), value!(null), value!(["a", 1])] {
            let former = PartitionRule::Spelling.replica_of(&key, 61);
            assert_eq!(PartitionRule::Matching.replica_of(&key, 61), former, "{key}");
        }
    }

    #[tokio::test]
    async fn items_with_the_same_key_reach_the_same_replica_in_order() {
        let config = LinkConfig { qos: Qos::Reliable, capacity: Some(100) };
        let wakeup = Arc::default();
        let link = MemoryLink::new(config, false, &wakeup);
        let producer = LinkProducer::new(&link);
        let receiver = MemoryReceiver::Local(LinkConsumer::new(&link));
        let partitioner = Partitioner::new((receiver, config), &key_at(&["k"]), 3, &wakeup);
        let items = (0..60).map(|n| Item::from(value!({"k": (n % 7), "n": n}))).collect();
        producer.send(items).await.unwrap();
        drop(producer);
        let mut seen = [None; 7];
        for replica in 0..3 {
            while let Some((items, 0)) = partitioner.take(replica, 10) {
                for item in items {
                    let [key, number] =
                        ["k", "n"].map(|name| item.value.get(name).unwrap().as_i64().unwrap());
                    let (owner, last) = seen[key as usize].unwrap_or((replica, -1));
                    assert!(owner == replica && last < number);
                    seen[key as usize] = Some((replica, number));
                }
            }
            assert!(partitioner.has_ended(replica));
        }
        assert_eq!(seen.iter().flatten().map(|(_, last)| last).sum::<i64>(), (53..60).sum::<i64>());
    }

    #[tokio::test]
    async fn full_partition_blocks_the_others_only_on_a_reliable_link() {
        for (qos, others) in [(Qos::Reliable, 0), (Qos::Balanced, 1)] {
            let config = LinkConfig { qos, capacity: Some(2) };
            let wakeup = Arc::default();
            let link = MemoryLink::new(config, false, &wakeup);
            let producer = LinkProducer::new(&link);
            let receiver = MemoryReceiver::Local(LinkConsumer::new(&link));
            let partitioner = Partitioner::new((receiver, config), &key_at(&[]), 2, &wakeup);
            let [slow, quick] =
                [0, 1].map(|replica| (0..).find(|n| key_at(&[]).replica_of(&value!(*n), 2) == replica));
            let [slow, quick] = [slow, quick].map(|n: Option<i64>| n.unwrap());
            producer.send(vec![slow.into(), slow.into()]).await.unwrap();
            assert!(partitioner.take(1, 9).is_none());
            producer.send(vec![slow.into(), quick.into()]).await.unwrap();
            assert_eq!(partitioner.take(1, 9).map_or(0, |(items, _)| items.len()), others);
            let (items, dropped) = partitioner.take(0, 9).unwrap();
            assert_eq!((items.len(), dropped), (2, others as u64));
        }
    }
}
