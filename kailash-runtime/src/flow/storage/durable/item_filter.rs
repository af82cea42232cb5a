//! Selects the items of a ledger that belong to one replica of the consumer.

use kailash_core::{Path, node::Item};

use crate::flow::storage::partition_key::PartitionKey;

/// Selects the items for one replica of a node. It is deterministic, so a redelivered item reaches the same replica.
pub(in crate::flow) struct ItemFilter {
    pub(in crate::flow) output: usize,
    /// The part of each value that the link carries. An item without it is left out.
    pub(in crate::flow) path: Option<Path>,
    /// The partition key. Without it, items are assigned round-robin.
    pub(in crate::flow) key: Option<PartitionKey>,
    pub(in crate::flow) replicas: usize,
    /// The index of this replica.
    pub(in crate::flow) replica: usize,
}

impl ItemFilter {
    /// Returns `item` if it belongs to this replica. `position` is the item's position on the link.
    pub(in crate::flow) fn select(&self, item: &Item, position: u64) -> Option<Item> {
        let part = self
            .path
            .as_ref()
            .map(|path| path.resolve(&item.value))
            .transpose()
            .ok()?
            .map(|part| item.with_value(part));
        let item = part.as_ref().unwrap_or(item);
        let replica = match &self.key {
            _ if self.replicas == 1 => 0,
            Some(key) => key.replica_of(&item.value, self.replicas),
            None => usize::try_from(position % self.replicas as u64).unwrap_or(0),
        };
        (replica == self.replica).then(|| item.clone())
    }
}
