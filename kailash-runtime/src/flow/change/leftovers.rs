//! The items that still wait in a closed link when the change is applied.
//!
//! ```text
//! its consumer still exists       a backlog, which that node takes before the items of its new links
//! the change undoes the last one  backlogs of the links that return in its place
//! otherwise                       dead letters of the consumer
//! ```

use kailash_core::{Error, Result, Text, exec::Timestamp, node::Item};

use super::{
    census::StoredCensus,
    layout::{FlowLayout, LinkFeed, LinkLayout, NodeLayout, path_of},
    report::FlowChange,
    transition::Transition,
};
use crate::flow::{
    dead_letters::LetterBatch,
    durable::{BacklogWriter, ItemFilter},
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
        for (link, consumer) in self.transition.closed_links() {
            if self.census.waiting_in(link, consumer)? == 0 {
                continue;
            }

            let recipients = self.recipients(link);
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

    fn recipients(&self, link: &LinkLayout) -> Vec<Recipient> {
        let Transition { old, steps, links, .. } = self.transition;
        let rank = if link.from.is_some() { 2 * self.transition.next_generation() } else { link.rank };

        if let Some(index) = self.transition.successor(&link.to) {
            let node = &steps[index].next;
            let same_input = node.inputs.iter().find(|(_, input)| *input == link.input);
            let only_input = node.inputs.first().filter(|_| node.inputs.len() == 1);
            let Some((_, input)) = same_input.or(only_input) else { return Vec::new() };
            return vec![Recipient {
                node: node.id.clone(),
                input: input.clone(),
                path: link.path.clone(),
                rank,
            }];
        }

        // The version that returns would have received these items, had it never been replaced.
        let is_undo = old.earlier_links == Some(self.next.links_hash());
        let Some((producer, output)) = link.from.as_ref().filter(|_| is_undo) else { return Vec::new() };
        let producer = self.transition.successor(producer);

        let mut recipients = Vec::new();
        for ((planned, continued), layout) in links.iter().zip(&self.next.links) {
            let is_same_output = layout.from.as_ref().is_some_and(|(_, name)| name == output);
            if continued.is_none() && Some(planned.from) == producer && is_same_output {
                let LinkLayout { to, input, path, .. } = layout.clone();
                // They are younger than the items that have already passed the removed node.
                recipients.push(Recipient { node: to, input, path, rank: rank + 1 });
            }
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
        let projection = whole_link(recipient.path.as_deref());
        for_each_waiting(self.census, link, feed, consumer, |item| match projection.select(item, 0) {
            Some(item) => writer.push(item),
            None => Ok(()),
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
        let error =
            Error::invalid("flow.removed", "the link of this item was removed before the node could take it");

        let projection = whole_link(link.path.as_deref());
        let mut count = 0;
        for_each_waiting(self.census, link, feed, consumer, |item| {
            let Some(item) = projection.select(item, 0) else { return Ok(()) };
            count += 1;
            self.letters.add((owner, &link.input), &item, &error, self.now)
        })?;

        if let Some(node) = self.change.nodes.iter_mut().find(|node| node.node == *owner) {
            node.dead_letters += count;
        }
        Ok(())
    }
}

/// Returns the filter that passes every item which has the part at `path`.
fn whole_link(path: Option<&[Text]>) -> ItemFilter {
    ItemFilter { output: 0, path: path.map(path_of), key: None, replicas: 1, replica: 0 }
}

/// Calls `visit` with each item of `feed` that its replica of `consumer` has not taken, in the order of the link.
fn for_each_waiting(
    census: &StoredCensus<'_>,
    link: &LinkLayout,
    feed: &LinkFeed,
    consumer: &NodeLayout,
    mut visit: impl FnMut(&Item) -> Result<()>,
) -> Result<()> {
    let offsets = census.offsets(feed, consumer)?;
    let mut replicas = Vec::new();
    for (replica, offset) in offsets.iter().enumerate() {
        let key = consumer.partition_by.as_deref().map(path_of);
        let filter =
            ItemFilter { key, replicas: consumer.replicas, replica, ..whole_link(link.path.as_deref()) };
        replicas.push((filter, offset.consumed()));
    }

    let first_record = offsets.iter().map(|offset| offset.record).min().unwrap_or(0);
    census.ledger(&feed.ledger)?.for_each_item(link.output, first_record, |item, position| {
        let waits_for = |(filter, consumed): &(ItemFilter, u64)| {
            position >= *consumed && filter.select(item, position).is_some()
        };
        if replicas.iter().any(waits_for) { visit(item) } else { Ok(()) }
    })
}
