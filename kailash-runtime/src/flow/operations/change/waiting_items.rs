//! Finds the items of a stored link that its consumer has not taken.
//!
//! A replica may have been calling its peer with the first of them. That item carries its idempotency key into a backlog,
//! so that the peer recognises the repeated call.

use kailash_core::{Result, Step, Text, UnitId, node::Item};

use crate::{
    flow::storage::{
        carried_key::{CARRIED_KEY, take_carried_key},
        durable::{ItemFilter, LedgerOffset, decode_record},
        layout::{LinkFeed, LinkLayout, NodeLayout, path_of},
        layout_index::LayoutIndex,
        partition_key::{PartitionKey, PartitionRule},
    },
    plan::replica_name,
};

/// An item that its consumer has not taken.
pub(super) struct WaitingItem {
    pub(super) item: Item,
    /// The idempotency key with which the consumer may have been called for it.
    key: Option<Text>,
}

impl WaitingItem {
    /// Returns the part of the item at `path`, as a link with that path delivers it.
    pub(super) fn part_at(self, path: Option<&[Text]>) -> Option<Self> {
        Some(Self { item: whole_link(path).select(&self.item, 0)?, ..self })
    }

    /// Returns the item as a backlog of the same consumer stores it.
    pub(super) fn with_key(self) -> Item {
        match self.key {
            Some(key) => self.item.with_meta(CARRIED_KEY, key),
            None => self.item,
        }
    }
}

/// Reads one feed of a link for all replicas of its consumer.
pub(super) struct FeedReader {
    output: usize,
    /// The number of the feed among the durable inputs of the consumer, from 1.
    number: u32,
    replicas: Vec<ReplicaPosition>,
    /// The first record that a replica has not passed.
    pub(super) first_record: u64,
}

struct ReplicaPosition {
    name: Text,
    share: ItemFilter,
    /// The number of items of the link that it has passed.
    consumed: u64,
    is_at_first_item: bool,
}

impl FeedReader {
    /// Creates the reader of a `feed` of `link` in `layout`, whose `consumer` has its replicas at `offsets`. They have
    /// passed the items that `rule` gives them.
    pub(super) fn new(
        layout: &LayoutIndex<'_>,
        (link, feed): (&LinkLayout, &LinkFeed),
        (consumer, rule): (&NodeLayout, PartitionRule),
        offsets: &[LedgerOffset],
    ) -> Self {
        let mut replicas = Vec::new();
        for (replica, offset) in offsets.iter().enumerate() {
            let key = consumer.partition_by.as_deref().map(|path| PartitionKey { path: path_of(path), rule });
            replicas.push(ReplicaPosition {
                name: replica_name(&consumer.id, replica, consumer.replicas),
                share: ItemFilter {
                    key,
                    replicas: consumer.replicas,
                    replica,
                    ..whole_link(link.path.as_deref())
                },
                consumed: offset.consumed(),
                is_at_first_item: true,
            });
        }

        let feeds = layout.inputs_of(&consumer.id).iter().flat_map(|input| &input.feeds);
        let number = (1..).zip(feeds).find(|(_, other)| *other == feed).map_or(0, |(number, _)| number);
        let first_record = offsets.iter().map(|offset| offset.record).min().unwrap_or(0);
        Self { output: link.output, number, replicas, first_record }
    }

    /// Calls `visit` with each waiting item of the next encoded `record`.
    pub(super) fn read(
        &mut self,
        record: &[u8],
        visit: &mut impl FnMut(WaitingItem) -> Result<()>,
    ) -> Result<()> {
        let record = decode_record(record)?;
        let session = record.session();
        for (position, mut item) in record.into_items_of(self.output) {
            let takes_it = |replica: &&mut ReplicaPosition| {
                position >= replica.consumed && replica.share.select(&item, position).is_some()
            };
            let Some(replica) = self.replicas.iter_mut().find(takes_it) else { continue };

            let mut key = take_carried_key(&mut item);
            if std::mem::take(&mut replica.is_at_first_item)
                && key.is_none()
                && let Some(run) = session
            {
                #[expect(
                    clippy::cast_possible_truncation,
                    reason = "a call has the low 32 bits of the position"
                )]
                let step = Step { node: replica.name.clone(), iteration: position as u32, item: self.number };
                key = Some(UnitId { run, path: vec![step] }.idempotency_key().into());
            }
            visit(WaitingItem { item, key })?;
        }
        Ok(())
    }
}

/// Returns the filter that passes every item which has the part at `path`.
fn whole_link(path: Option<&[Text]>) -> ItemFilter {
    ItemFilter { output: 0, path: path.map(path_of), key: None, replicas: 1, replica: 0 }
}
