//! The items that still wait in a closed link when the change is applied.
//!
//! ```text
//! its consumer still exists       a backlog, which that node takes before the items of its new links
//! the change undoes the last one  backlogs of the links that return in its place; see `undo`
//! otherwise                       dead letters of the consumer
//! ```

use kailash_core::{Error, Result, Text, exec::Timestamp};

use super::{
    census::StoredCensus,
    transition::Transition,
    waiting_items::{FeedReader, WaitingItem},
};
use crate::flow::{
    part::flow_change::FlowChange,
    storage::{
        dead_letters::LetterBatch,
        durable::BacklogWriter,
        layout::{FlowLayout, LinkFeed, LinkLayout, NodeLayout},
        layout_index::LayoutIndex,
    },
};

/// Writes the leftovers of one change. Nothing of it counts before the next layout is stored.
pub(super) struct Leftovers<'a> {
    pub(super) transition: &'a Transition<'a>,
    pub(super) census: &'a StoredCensus<'a>,
    pub(super) next: &'a mut FlowLayout,
    pub(super) change: &'a mut FlowChange,
    pub(super) letters: &'a mut LetterBatch,
    pub(super) now: Timestamp,
}

/// The input at which leftovers wait.
struct Recipient {
    node: Text,
    input: Text,
    /// The part of each item that the input gets.
    path: Option<Vec<Text>>,
    rank: u32,
}

impl Leftovers<'_> {
    pub(super) fn write_all(&mut self) -> Result<()> {
        let closed = self.transition.closed_links();
        // The version that returns would have received the items of removed nodes, had it never been replaced.
        let is_undo = self.transition.old.layout.earlier_links == Some(self.next.links_hash());
        let returning =
            if is_undo { self.transition.returning_links(&closed) } else { vec![Vec::new(); closed.len()] };

        for ((link, consumer), returning) in closed.into_iter().zip(returning) {
            if self.census.waiting_in(link, consumer)? == 0 {
                continue;
            }

            let recipients = self.recipients(link, &returning);
            for feed in &link.feeds {
                for recipient in &recipients {
                    self.write_backlog(link, feed, consumer, recipient)?;
                }
                if recipients.is_empty() {
                    self.write_letters(link, feed, consumer)?;
                }
            }
        }
        Ok(())
    }

    /// Calls `visit` with each item of `feed` that its replica of `consumer` has not taken, in the order of the link.
    fn for_each_waiting(
        (census, layout): (&StoredCensus<'_>, &LayoutIndex<'_>),
        (link, feed): (&LinkLayout, &LinkFeed),
        consumer: &NodeLayout,
        mut visit: impl FnMut(WaitingItem) -> Result<()>,
    ) -> Result<()> {
        let rule = census.partition_rule(consumer)?;
        let offsets = census.offsets(feed, consumer)?;
        let mut reader = FeedReader::new(layout, (link, feed), (consumer, rule), &offsets);
        census
            .ledger(&feed.ledger)?
            .for_each_record(reader.first_record, |record| reader.read(record, &mut visit))
    }

    /// `returning` holds the positions of the new links that return in place of the closed `link`.
    fn recipients(&self, link: &LinkLayout, returning: &[usize]) -> Vec<Recipient> {
        let steps = &self.transition.steps;
        let rank = if link.from.is_some() { 2 * self.transition.next_generation() } else { link.rank };

        if let Some(index) = self.transition.successor(&link.to) {
            let Some(input) = steps[index].input_for(link) else { return Vec::new() };
            return vec![Recipient {
                node: steps[index].next.id.clone(),
                input: input.clone(),
                path: link.path.clone(),
                rank,
            }];
        }

        let mut recipients = Vec::new();
        for position in returning {
            let LinkLayout { to, input, path, .. } = self.next.links[*position].clone();
            // They are younger than the items that have already passed the removed node.
            recipients.push(Recipient { node: to, input, path, rank: rank + 1 });
        }
        recipients
    }

    fn write_backlog(
        &mut self,
        link: &LinkLayout,
        feed: &LinkFeed,
        consumer: &NodeLayout,
        recipient: &Recipient,
    ) -> Result<()> {
        let name: Text = format!("\0backlog/{}/{}", self.next.generation, self.next.backlogs.len()).into();
        let mut writer = BacklogWriter::new(self.census.store, &name)?;
        let is_same_consumer = self.transition.successor(&consumer.id).is_some();
        Self::for_each_waiting((self.census, &self.transition.old), (link, feed), consumer, |waiting| {
            match waiting.part_at(recipient.path.as_deref()) {
                Some(waiting) if is_same_consumer => writer.push(waiting.with_key()),
                Some(waiting) => writer.push(waiting.item),
                None => Ok(()),
            }
        })?;
        let count = writer.finish()?;

        self.next.backlogs.push(LinkLayout::of_backlog(
            name,
            &recipient.node,
            &recipient.input,
            recipient.rank,
        ));
        if let Some(node) = self.change.nodes.iter_mut().find(|node| node.node == recipient.node) {
            node.left_waiting += count;
        }
        Ok(())
    }

    fn write_letters(&mut self, link: &LinkLayout, feed: &LinkFeed, consumer: &NodeLayout) -> Result<()> {
        let successor = self.transition.successor(&consumer.id);
        let owner = successor.map_or(&consumer.id, |index| &self.transition.steps[index].next.id);
        let error = removed_error();

        let mut count = 0;
        Self::for_each_waiting((self.census, &self.transition.old), (link, feed), consumer, |waiting| {
            let Some(WaitingItem { item, .. }) = waiting.part_at(link.path.as_deref()) else { return Ok(()) };
            count += 1;
            self.letters.add((owner, &link.input), &item, &error, self.now)
        })?;

        if let Some(node) = self.change.nodes.iter_mut().find(|node| node.node == *owner) {
            node.dead_letters += count;
        }
        Ok(())
    }
}

/// Returns the error of an item that becomes a dead letter in a change.
pub(super) fn removed_error() -> Error {
    Error::invalid("flow.removed", "the link of this item was removed before the node could take it")
}
