//! Batches with the items of several durable links, for a node that needs a sync for each batch.

use kailash_core::node::Item;

use super::{Inbox, InputLink};
use crate::flow::storage::{
    codec::estimate_bytes,
    durable::{DurableLinkId, LedgerPoll},
};

/// The size at which a batch takes no further link.
const MAX_MERGED_BYTES: usize = 1 << 20;

impl Inbox {
    /// Adds to the `items` of the link at `first` those of the others, if the node wants that, up to `max` in all.
    pub(super) fn complete_batch(&mut self, first: usize, items: &mut Vec<Item>, max: usize) {
        self.batch_links.clear();
        self.batch_links.push(first);
        if !self.merges_links {
            return;
        }

        let mut measured = 0;
        let mut bytes = 0;
        for index in 0..self.links.len() {
            if !self.may_join(index, first) {
                continue;
            }
            bytes += items[measured..].iter().map(|item| estimate_bytes(&item.value)).sum::<usize>();
            measured = items.len();
            if items.len() >= max || bytes >= MAX_MERGED_BYTES {
                break;
            }

            // A link that must first read the disk has its own turn.
            if let InputLink::Durable(link) = &mut self.links[index].1
                && let LedgerPoll::Items(more) = link.poll(max - items.len())
            {
                items.extend(more);
                self.batch_links.push(index);
                self.progress.set_inlet(None);
            }
        }
        self.was_caught_up = self.is_caught_up();
    }

    /// Whether the link at `index` may have items for a batch that has begun with the one at `first`.
    fn may_join(&self, index: usize, first: usize) -> bool {
        let (input, InputLink::Durable(link)) = &self.links[index] else { return false };
        let must_wait = self.is_paused(link) || self.has_backlogs && self.is_behind_backlog(index);
        let is_other_of_input = index != first && *input == self.links[first].0;
        is_other_of_input && link.backlog_rank.is_none() && !must_wait && !link.is_caught_up()
    }

    /// Whether all links are durable, and the node has all their items that are on disk.
    pub(in crate::flow::nodes) fn is_caught_up(&self) -> bool {
        self.links.iter().all(|(_, link)| matches!(link, InputLink::Durable(link) if link.is_caught_up()))
    }

    /// Returns the links of the batch that the node has just received, each with its number of items up to the end of the
    /// batch. An interrupted batch may come again in pieces, and each has the rest of that batch.
    pub(in crate::flow::nodes) fn batch_ends(&self) -> Vec<(DurableLinkId, u64)> {
        let mut ends = Vec::new();
        for index in &self.batch_links {
            if let InputLink::Durable(link) = &self.links[*index].1
                && (link.has_delivered() || !ends.is_empty() && link.is_repeating())
            {
                ends.push((link.link_id.clone(), link.consumed().max(link.repeats_until)));
            }
        }
        ends
    }

    /// Delivers the items up to these [`ends`](Self::batch_ends) before all others, and in their order.
    pub(in crate::flow::nodes) fn repeat(&mut self, ends: &[(DurableLinkId, u64)]) {
        self.batch_links.clear();
        for (id, end) in ends {
            for (index, (_, link)) in self.links.iter_mut().enumerate() {
                if let InputLink::Durable(link) = link
                    && link.link_id == *id
                {
                    link.repeats_until = *end;
                    self.batch_links.push(index);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::flow::storage::durable::{
        CheckpointStore, CheckpointWriter, ItemFilter, LedgerOffset, LedgerSource, LedgerStore,
        LedgerSubscription, LinkSignature,
    };

    /// Returns an inbox that has read nothing of the `producers`.
    fn inbox_of(producers: &[CheckpointWriter]) -> Inbox {
        let wakeup = Arc::default();
        let mut links = Vec::new();
        for (index, producer) in producers.iter().enumerate() {
            let id =
                DurableLinkId { from: index.to_string().into(), output: "out".into(), input: "in".into() };
            let source =
                LedgerSource::local(producer.ledger(), (0, 9), LedgerOffset::default(), &wakeup).unwrap();
            let filter = ItemFilter { output: 0, path: None, key: None, replicas: 1, replica: 0 };
            let link = LedgerSubscription::new(id, source, (filter, 9), index + 1);
            links.push((0, InputLink::Durable(Box::new(link))));
        }
        Inbox { merges_links: true, ..Inbox::new(links, &wakeup) }
    }

    async fn emit(producer: &mut CheckpointWriter, number: i64) {
        producer.commit(std::iter::empty(), vec![(0, number.into())], None, |_| Ok(())).unwrap();
        producer.flush().await.unwrap();
    }

    async fn next_numbers(inbox: &mut Inbox) -> Vec<i64> {
        let batch = inbox.recv(9).await.unwrap().unwrap();
        batch.items.iter().filter_map(|item| item.value.as_i64()).collect()
    }

    #[tokio::test]
    async fn interrupted_batch_of_several_links_comes_again_in_its_order() {
        let folder = tempfile::tempdir().unwrap();
        let store =
            LedgerStore::open(folder.path(), &LinkSignature { text: String::new(), is_part: false }).unwrap();
        let mut producers =
            ["a", "b", "c"].map(|name| store.open_checkpoints(&name.into(), 1, "", None).unwrap());
        let mut crashed = inbox_of(&producers);
        for (producer, number) in producers.iter_mut().zip([10, 20, 30]) {
            emit(producer, number).await;
        }

        crashed.next_link = 2;
        assert_eq!(next_numbers(&mut crashed).await, [30, 10, 20]);
        let ends = crashed.batch_ends();
        emit(&mut producers[0], 11).await;

        let mut restarted = inbox_of(&producers);
        restarted.repeat(&ends);
        assert_eq!(next_numbers(&mut restarted).await, [30]);
        assert_eq!(restarted.batch_ends(), ends);
        for number in [10, 20, 11] {
            assert_eq!(next_numbers(&mut restarted).await, [number]);
        }
    }
}
