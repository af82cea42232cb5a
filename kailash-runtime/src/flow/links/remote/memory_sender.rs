//! The sending side of a remote in-memory link: it sends items as credit allows and resends unacknowledged ones.
//!
//! ```text
//! link ──> [ 3 4 5 ] ──> transport      retained until acknowledged, and resent after a reconnect
//! ```

use std::collections::VecDeque;

use bytes::Bytes;
use kailash_core::{Result, RunId, node::Item};
use tokio::{
    io::AsyncWrite,
    sync::{Notify, watch},
};

use super::{
    item_codec::ItemEncoder,
    link_writer::LinkWriter,
    protocol::{Credit, LinkMessage, ResumePosition},
};
use crate::flow::links::{
    batch_sizer::MAX_BATCH_ITEMS, lag::SendPosition, lifecycle::FlowPhase, local_end::LocalEnd,
    memory_link::LinkConsumer,
};

/// Consumes an in-memory link on behalf of a remote node.
pub(super) struct MemoryLinkSender {
    link: LinkConsumer,
    /// Whether the link must deliver every item, however late.
    is_blocking: bool,
    /// The unacknowledged items, each with the number of items dropped before it. The first has the sequence number
    /// `first`.
    unacked: VecDeque<(Item, u64)>,
    first: u64,
    /// The number of items dropped after the last item in `unacked`.
    dropped: u64,
}

impl MemoryLinkSender {
    pub(super) fn new(link: LinkConsumer, is_blocking: bool) -> Self {
        Self { link, is_blocking, unacked: VecDeque::new(), first: 0, dropped: 0 }
    }

    /// Returns the sequence number after the last unacknowledged item.
    fn end_sequence(&self) -> u64 {
        self.first + self.unacked.len() as u64
    }

    /// Returns how far the link has been sent, if `next` is the sequence number of the next item to send.
    fn position(&self, next: u64) -> SendPosition {
        let queued = self.link.capacity().saturating_sub(self.link.free_capacity());
        SendPosition { sent: next, end: self.end_sequence() + queued as u64 }
    }

    /// Whether the client has not acknowledged all items.
    pub(super) fn has_items(&self) -> bool {
        !self.unacked.is_empty() || self.link.free_capacity() < self.link.capacity()
    }

    /// Releases the items that the client has received.
    pub(super) fn acknowledge(&mut self, received: u64) {
        while self.first < received && self.unacked.pop_front().is_some() {
            self.first += 1;
        }
    }

    /// Drops the item at `index` and counts it.
    fn drop_item(&mut self, index: usize) {
        let dropped = self.unacked.remove(index).map_or(0, |(_, dropped)| dropped + 1);
        match self.unacked.get_mut(index) {
            Some((_, dropped_before)) => *dropped_before += dropped,
            None => self.dropped += dropped,
        }
    }

    /// Starts a session at the client's `position`. Returns the sequence number of the next item.
    pub(super) fn resume(&mut self, instance: RunId, position: ResumePosition) -> u64 {
        if let ResumePosition::Memory { instance: Some(client_instance), received } = position
            && client_instance == instance
        {
            self.acknowledge(received);
        }
        // Newer items may have arrived meanwhile and displace the oldest ones.
        while !self.is_blocking && self.unacked.len() > self.link.free_capacity() {
            self.drop_item(0);
        }
        self.first
    }

    /// Sends items from sequence number `next` on, as credit allows, until the connection breaks.
    ///
    /// # Errors
    /// The error that ended the session.
    pub(super) async fn send(
        &mut self,
        flow: &LocalEnd,
        writer: &mut LinkWriter<impl AsyncWrite + Unpin>,
        credits: &mut watch::Receiver<Credit>,
        wakeup: &Notify,
        mut next: u64,
    ) -> Result<()> {
        let mut has_ended = false;
        loop {
            // Register before checking, so that no notification is lost.
            let notified = wakeup.notified();
            let credit = *credits.borrow_and_update();
            // Ignore an acknowledgement of items that were never sent.
            self.acknowledge(credit.received.min(next));
            writer.beat(|| self.position(next)).await?;

            if let Some((message, body)) = self.next_frame(&mut next, credit) {
                writer.send(&message, &body).await?;
                continue;
            }
            if !has_ended && next == self.end_sequence() && self.link.has_ended() {
                has_ended = true;
                let phase = flow.lifecycle.phase();
                match phase {
                    FlowPhase::Running => writer.send(&LinkMessage::End, &[]).await?,
                    FlowPhase::Stopping => writer.send(&LinkMessage::Stopped, &[]).await?,
                    // The caller that awaits the flow receives the reason.
                    FlowPhase::Cancelled => {}
                }
            }
            writer.wait(notified).await;
        }
    }

    /// Encodes the next items that `credit` allows. Returns `None` if there are none.
    fn next_frame(&mut self, next: &mut u64, credit: Credit) -> Option<(LinkMessage, Vec<Bytes>)> {
        // On a non-blocking link, send new items only after the client has acknowledged the previous ones.
        let is_ready = self.is_blocking || credit.received >= *next;
        let limit = credit.limit.min(self.first + self.link.capacity() as u64);
        let budget = if is_ready { limit.saturating_sub(*next) } else { 0 };
        let budget = usize::try_from(budget).unwrap_or(usize::MAX).min(MAX_BATCH_ITEMS);
        let mut encoder = ItemEncoder::default();
        let start = usize::try_from(*next - self.first).unwrap_or(usize::MAX);
        let mut dropped_before = 0;
        while (encoder.count as usize) < budget {
            let index = start + encoder.count as usize;
            if index == self.unacked.len() && (encoder.count > 0 || !self.fill(budget)) {
                break;
            }
            let (item, dropped) = &self.unacked[index];
            match encoder.add(item) {
                Ok(true) => dropped_before += dropped,
                Ok(false) => break,
                Err(error) => {
                    tracing::warn!(%error, "cannot send an item to another process, dropping it");
                    self.drop_item(index);
                }
            }
        }
        let count = encoder.count;
        *next += u64::from(count);
        let (small, body) = (count > 0).then(|| encoder.finish())?;
        Some((LinkMessage::Items { count, small, missed: dropped_before }, body))
    }

    /// Moves up to `max` items from the link to `unacked`. Returns whether there were any.
    fn fill(&mut self, max: usize) -> bool {
        let Some((items, dropped)) = self.link.take(max) else { return false };
        self.dropped += dropped;
        self.unacked.extend(items.into_iter().map(|item| (item, std::mem::take(&mut self.dropped))));
        true
    }
}
