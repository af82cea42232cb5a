//! How a node task takes its next batch.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    task::Poll,
    time::Duration,
};

use kailash_core::{
    Result,
    node::{Item, UnitKey},
};
use tokio::{sync::futures::OwnedNotified, task::coop::consume_budget};

use super::{
    dead_letter_writer::DeadLetterWriter,
    inbox::DurableOrigin,
    node_task::NodeTask,
    scope::{FlowPhase, FlowScope},
};
use crate::task::next_tick;

/// The wait of a node for its next items. It borrows nothing, so that the node can be lent meanwhile.
pub(super) struct Arrival {
    notified: OwnedNotified,
    flow: Arc<FlowScope>,
    node_index: usize,
    /// Whether the node leaves the items of its links to the next start, so that a stop ends the wait.
    ends_at_stop: bool,
    /// How often the node looks for dead letters that are sent again.
    letter_interval: Option<Duration>,
}

impl Arrival {
    pub(super) async fn wait(self) {
        let _idle = self.flow.counters[self.node_index].activity.mark_idle();
        if !self.ends_at_stop {
            return self.notified.await;
        }

        tokio::select! {
            biased;
            () = self.notified => {}
            () = self.flow.wait_for_phase(FlowPhase::Stopping) => {}
            () = next_tick(self.letter_interval.unwrap_or_default()), if self.letter_interval.is_some() => {}
        }
    }
}

impl NodeTask {
    /// Limits the batch size `max` to the free capacity of the node's outgoing durable links.
    pub(super) fn limit_to_capacity(&self, max: usize) -> usize {
        // While the flow stops, those links are not read, and the items in memory must still be written to them.
        self.checkpoints
            .as_ref()
            .filter(|_| self.should_continue())
            .map_or(max, |checkpoints| max.min(checkpoints.free_capacity()))
    }

    /// Waits for the next batch of up to `max` items. Returns it with its input, or `None` at the end.
    pub(in crate::flow) async fn recv(&mut self, max: usize) -> Result<Option<(usize, Vec<Item>)>> {
        loop {
            let arrival = self.arrival();
            if self.is_ahead_of_interval()?
                && let Some(checkpoints) = &self.checkpoints
            {
                tokio::select! {
                    stored = checkpoints.wait_for_disk() => stored?,
                    () = arrival.wait() => {}
                }
                continue;
            }

            match self.try_recv(max).await? {
                Poll::Ready(batch) => return Ok(batch),
                Poll::Pending => arrival.wait().await,
            }
        }
    }

    /// Returns whether the node has caught up, and needs another sync for items that have come since.
    ///
    /// It leaves that sync to the interval. An earlier one would store further items, which would need the next.
    fn is_ahead_of_interval(&mut self) -> Result<bool> {
        let has_interval = || self.checkpoints.as_ref().is_some_and(|own| !own.sync_interval().is_zero());
        if !self.inbox.was_caught_up || !has_interval() || !self.should_continue() || self.is_on_disk()? {
            return Ok(false);
        }
        Ok(!self.inbox.is_caught_up() && self.inbox.durable_links().any(|link| link.may_wait()))
    }

    /// Returns the wait for the case that the next [`try_recv`](Self::try_recv) finds nothing.
    pub(super) fn arrival(&self) -> Arrival {
        Arrival {
            notified: self.inbox.notified(),
            flow: Arc::clone(&self.flow),
            node_index: self.node_index,
            ends_at_stop: !self.inbox.drains_on_stop(),
            letter_interval: self.outbox.dead_letters.as_ref().map(DeadLetterWriter::poll_interval),
        }
    }

    /// Like [`recv`](Self::recv), without waiting for items.
    pub(super) async fn try_recv(&mut self, max: usize) -> Result<Poll<Option<(usize, Vec<Item>)>>> {
        loop {
            consume_budget().await;
            let limit = self.limit_to_capacity(max);
            self.inbox.progress.set_inlet(None);
            if let Some(batch) = self.next_resent().await? {
                return Ok(Poll::Ready(Some(batch)));
            }
            if !self.inbox.drains_on_stop() && self.flow.lifecycle.phase() != FlowPhase::Running {
                self.inbox.pause();
            }
            let mut batch = match self.inbox.try_recv(limit).await? {
                Poll::Ready(Some(batch)) => batch,
                Poll::Ready(None) => return Ok(Poll::Ready(None)),
                Poll::Pending => return Ok(Poll::Pending),
            };

            if let Some(letters) = &mut self.outbox.dead_letters {
                letters.input = (batch.origin.is_some() || batch.is_injected).then_some(batch.input);
            }
            let now = self.flow.clock.now();
            self.errors.counters.input_taps.offer(batch.input, &batch.items, || self.flow.clock.now());
            let origins = batch.items.iter().map(|item| item.origin);
            self.errors.counters.record_received(origins, now, self.flow.ageless_until.load(Relaxed));
            self.errors.counters.record_dropped(batch.dropped);
            if let Some(dedup) = &self.dedup {
                let admit =
                    |item| self.checkpoints.iter_mut().for_each(|checkpoints| checkpoints.admit(item));
                self.errors.counters.record_dropped(dedup.retain_new(batch.input, &mut batch.items, admit));
            }
            if batch.items.is_empty() {
                self.commit(None).await?;
                continue;
            }
            if self.plan.flow.trace {
                let marked = batch.items.into_iter().map(|item| item.marked(&self.plan.id, now));
                batch.items = marked.collect();
            }
            // A redelivered batch may contain other items, so only a single item gets a stable idempotency key.
            self.next_call(batch.origin.filter(|_| max == 1));
            return Ok(Poll::Ready(Some((batch.input, batch.items))));
        }
    }

    /// Gives the next call its own idempotency key. With an `origin`, the key derives from the offset of the first
    /// item.
    pub(in crate::flow) fn next_call(&mut self, origin: Option<DurableOrigin>) {
        self.calls = self.calls.wrapping_add(1);
        let (link, frame) = match &origin {
            // Offsets repeat after 2^32 items.
            #[expect(clippy::cast_possible_truncation, reason = "the low 32 bits of the offset")]
            Some(DurableOrigin { link, offset, .. }) => (*link, *offset as u32),
            None => (0, self.calls),
        };
        let unit = UnitKey { frame, node: self.flow.node_key(self.slot, link) };
        if let Some(origin) = origin {
            self.flow.record_origin(unit.node, origin);
        }
        self.cx.set_unit(unit, 1, None);
    }
}
