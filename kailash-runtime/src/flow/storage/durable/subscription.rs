//! Reads the items of a durable link from the ledger of the upstream node, and tracks the offset.

use std::{collections::VecDeque, sync::Arc};

use kailash_core::{Error, Result, RunId, expr::Selector, node::Item};
use tokio::task::JoinHandle;

use super::{
    batch_cache::{CacheMiss, LedgerBatch},
    index::{Delivery, LedgerIndex, MAX_SKIPPED_BYTES, RouteStep},
    item_filter::ItemFilter,
    ledger_source::LedgerSource,
    record::{DurableLinkId, LedgerOffset},
    routed_readers::Position,
};
use crate::flow::storage::router::RoutingSwitch;

/// The number of record bytes to read in one poll, unless a single record is larger.
const MAX_READ_BYTES: usize = 1 << 20;

/// A consumer of one output of an upstream node.
pub(in crate::flow) struct LedgerSubscription {
    pub(in crate::flow) link_id: DurableLinkId,
    /// Set for a backlog, which its node reads before the links and the backlogs of a higher rank at its input.
    pub(in crate::flow) backlog_rank: Option<u32>,
    /// Whether the link is read to its end while the flow stops.
    pub(in crate::flow) is_drained: bool,
    /// The number of items up to the end of a batch that a crash has interrupted; see `open_batch.rs`.
    pub(in crate::flow) repeats_until: u64,
    source: LedgerSource,
    /// Whether it gets items before they are on disk.
    is_early: bool,
    is_urgent: bool,
    /// Whether it gets only the items that may concern its node.
    is_routed: bool,
    /// The selector of a routed link, and the number of items that the ledger held at the start. No route covers those.
    before_start: Option<(Selector, u64)>,
    /// Whether a routed link needs a checkpoint, even if its node gets no item.
    owes_checkpoint: bool,
    filter: ItemFilter,
    /// The capacity of the link, in items.
    capacity: u64,
    /// The number of this link among the durable inputs of the consumer, from 1.
    number: u32,
    offset: LedgerOffset,
    /// How often a remote ledger had been replaced before that offset.
    resets: u64,
    session: Option<RunId>,
    /// The offset in the last checkpoint.
    checkpointed: LedgerOffset,
    /// The size of the records read since the last checkpoint.
    bytes_since_checkpoint: usize,
    /// Whether its node has got an item since then. Otherwise all those items were for other replicas.
    has_delivered: bool,
    /// The batches read from disk, and the read in progress.
    loaded: VecDeque<Arc<LedgerBatch>>,
    loading: Option<JoinHandle<Result<VecDeque<Arc<LedgerBatch>>>>>,
}

/// The result of polling a subscription.
pub(in crate::flow) enum LedgerPoll {
    /// The next items. Empty if the node only needs to checkpoint its offset.
    Items(Vec<Item>),
    /// No items are available yet.
    Pending,
    /// The next items must be loaded from disk.
    NeedsLoad,
    /// The link has ended.
    Ended,
}

impl LedgerSubscription {
    /// Creates a subscription that reads `source` from `offset`.
    pub(in crate::flow) fn new(
        link_id: DurableLinkId,
        (source, offset): (LedgerSource, LedgerOffset),
        (filter, capacity): (ItemFilter, usize),
        number: usize,
    ) -> Self {
        let checkpointed = offset;
        let loaded = VecDeque::new();
        let loading = None;
        let number = u32::try_from(number).unwrap_or(u32::MAX);
        let capacity = capacity as u64;
        Self {
            link_id,
            backlog_rank: None,
            is_drained: false,
            repeats_until: 0,
            source,
            is_early: false,
            is_urgent: false,
            is_routed: false,
            before_start: None,
            owes_checkpoint: false,
            filter,
            capacity,
            number,
            offset,
            resets: 0,
            session: None,
            checkpointed,
            bytes_since_checkpoint: 0,
            has_delivered: false,
            loaded,
            loading,
        }
    }

    /// Chooses when the node gets the items.
    pub(in crate::flow) fn deliver(&mut self, delivery: Delivery) {
        self.is_early = self.source.deliver(delivery);
        self.is_urgent = delivery == Delivery::StoredAtOnce;
    }

    /// Lets the node get only the items that `selector` may choose, if their ledger is in this process.
    pub(in crate::flow) fn route(&mut self, selector: &Selector, switch: &RoutingSwitch) {
        if let LedgerSource::Local(ledger, reader) = &self.source {
            let emitted = ledger.index().route(*reader, self.filter.path.as_ref(), (selector, switch));
            self.before_start = Some((selector.clone(), emitted));
            self.is_routed = true;
        }
    }

    /// Replaces the selector of a routed link. Without one, the link carries all items.
    pub(in crate::flow) fn select(&mut self, selector: Option<&Selector>) {
        if let LedgerSource::Local(ledger, reader) = &self.source {
            ledger.index().select(*reader, selector, self.offset.consumed);
        }
        self.before_start = None;
        // Otherwise a crash would bring the items back that were left out so far, now for another selector.
        self.owes_checkpoint = true;
    }

    /// Moves the offset of a routed link past the items that were left out of it, so that no other condition gets them.
    ///
    /// # Errors
    /// As [`load`](Self::load).
    pub(in crate::flow) async fn pass_left_out(&mut self) -> Result<()> {
        while self.pass_left_out_before_start().is_err() {
            self.load().await?;
        }
        self.follow_route();
        Ok(())
    }

    /// A crash forgets which items were left out, so the selector finds them again.
    fn pass_left_out_before_start(&mut self) -> Result<(), CacheMiss> {
        let Some((selector, end)) = self.before_start.clone() else { return Ok(()) };
        let may_choose =
            |item: Item| selector.field.key_of(&item.value).is_none_or(|key| key == selector.key);

        while self.offset.consumed < end
            && let Some(batch) = self.current_batch()?
        {
            for (output, item) in batch.items.get(self.offset.item as usize..).unwrap_or_default() {
                let is_on_link = *output == self.filter.output;
                if is_on_link && self.filter.select(item, self.offset.consumed).is_some_and(may_choose) {
                    return Ok(());
                }
                self.offset.item += 1;
                self.offset.checksum = batch.checksum;
                self.offset.consumed += u64::from(is_on_link);
            }
            self.leave_record(&batch);
        }
        Ok(())
    }

    /// Moves the offset to the record after `batch`.
    fn leave_record(&mut self, batch: &LedgerBatch) {
        let record = self.offset.record + 1;
        self.offset = LedgerOffset { record, item: 0, checksum: batch.checksum, ..self.offset };
        self.bytes_since_checkpoint += batch.bytes();
    }

    /// Moves the offset of a routed link to the start of its next step, and returns that.
    fn follow_route(&mut self) -> Option<RouteStep> {
        let step = match &self.source {
            LedgerSource::Local(ledger, reader) if self.is_routed => {
                ledger.index().route_step(*reader, self.offset.consumed)?
            }
            LedgerSource::Local(..) | LedgerSource::Remote(_) => return None,
        };
        if step.start > self.offset.into() {
            let Position { record, item, consumed } = step.start;
            self.offset = LedgerOffset { record, item, consumed, checksum: None, ..self.offset };
        }
        Some(step)
    }

    pub(super) fn is_early(&self) -> bool {
        self.is_early
    }

    /// Returns the index of the producer's ledger, if the node gets its items before they are on disk.
    pub(in crate::flow) fn early_source(&self) -> Option<Arc<LedgerIndex>> {
        match &self.source {
            LedgerSource::Local(ledger, _) if self.is_early => Some(Arc::clone(ledger.index())),
            LedgerSource::Local(..) | LedgerSource::Remote(_) => None,
        }
    }

    /// Returns the number of this link among the durable inputs of the consumer, from 1.
    pub(in crate::flow) fn number(&self) -> u32 {
        self.number
    }

    /// Returns the flow that owns the ledger.
    pub(in crate::flow) fn flow(&self) -> Option<RunId> {
        self.offset.flow
    }

    /// Returns the session that wrote the last consumed item, if its record names one.
    pub(in crate::flow) fn session(&self) -> Option<RunId> {
        self.session
    }

    /// Returns the total number of items consumed from the link.
    pub(in crate::flow) fn consumed(&self) -> u64 {
        self.offset.consumed
    }

    /// Returns whether its node has got an item since the last checkpoint.
    pub(in crate::flow) fn has_delivered(&self) -> bool {
        self.has_delivered
    }

    /// Returns whether items of an interrupted batch are still to come.
    pub(in crate::flow) fn is_repeating(&self) -> bool {
        self.offset.consumed < self.repeats_until && !self.has_ended()
    }

    /// Returns up to `max` items without waiting.
    pub(in crate::flow) fn poll(&mut self, max: usize) -> LedgerPoll {
        let mut items = Vec::new();
        let mut bytes = 0;
        if let Some((offset, resets)) = self.source.take_reset() {
            self.offset = offset;
            self.resets = resets;
            self.repeats_until = 0;
        }
        let end = if self.is_repeating() { self.repeats_until } else { u64::MAX };
        'records: while items.len() < max && bytes < MAX_READ_BYTES {
            let mut span_end = Some(u64::MAX);
            if let Some(step) = self.follow_route() {
                span_end = step.end;
                self.owes_checkpoint |= self.checkpointed.record < step.overdue_before;
            }

            let batch = if span_end.is_some() { self.current_batch() } else { Ok(None) };
            let batch = match batch {
                Ok(Some(batch)) => batch,
                Ok(None) if items.is_empty() && self.has_ended() => {
                    // The upstream ledger needs the final offset before it can purge its records.
                    return if self.has_moved() { LedgerPoll::Items(items) } else { LedgerPoll::Ended };
                }
                Ok(None) => {
                    // An interrupted batch was on disk, so a local ledger that lacks it has lost it for good.
                    if matches!(self.source, LedgerSource::Local(..)) {
                        self.repeats_until = 0;
                    }
                    break;
                }
                Err(CacheMiss) if items.is_empty() => return LedgerPoll::NeedsLoad,
                Err(CacheMiss) => break,
            };
            for (output, item) in batch.items.get(self.offset.item as usize..).unwrap_or_default() {
                if items.len() == max || self.offset.consumed == end {
                    return LedgerPoll::Items(items);
                }
                if Some(self.offset.consumed) == span_end {
                    continue 'records;
                }
                self.offset.item += 1;
                self.offset.checksum = batch.checksum;
                if *output == self.filter.output {
                    items.extend(self.filter.select(item, self.offset.consumed));
                    self.has_delivered |= !items.is_empty();
                    self.offset.consumed += 1;
                    self.session = batch.session;
                    self.owes_checkpoint = true;
                }
            }
            self.leave_record(&batch);
            bytes += batch.bytes();
        }
        if !self.has_delivered && self.offset.consumed > self.checkpointed.consumed {
            self.source.skip_to(self.offset);
        }

        // The upstream node blocks until the offset is committed, even past items that belong to other replicas. Those
        // that a route has left out take no room.
        let needs_checkpoint = if self.is_routed {
            self.owes_checkpoint
        } else {
            self.bytes_since_checkpoint >= MAX_SKIPPED_BYTES
                || 2 * self.offset.consumed.saturating_sub(self.checkpointed.consumed) > self.capacity
        };
        if items.is_empty() && !needs_checkpoint { LedgerPoll::Pending } else { LedgerPoll::Items(items) }
    }

    /// Whether a ledger in this process has no item that the consumer has yet to commit.
    pub(in crate::flow) fn is_empty(&self) -> bool {
        matches!(&self.source, LedgerSource::Local(ledger, reader) if ledger.index().waiting(*reader) == 0)
    }

    /// Whether the consumer has read all that a ledger in this process has on disk.
    pub(in crate::flow) fn is_caught_up(&self) -> bool {
        matches!(&self.source, LedgerSource::Local(ledger, _) if self.offset.record >= ledger.next_record())
    }

    /// Whether its items may wait for the sync interval: they lead to no machine, and are not the last ones.
    pub(in crate::flow) fn may_wait(&self) -> bool {
        let LedgerSource::Local(ledger, _) = &self.source else { return false };
        !self.is_urgent && !ledger.has_ended_at(ledger.next_record())
    }

    /// Whether the upstream node has ended and all its items were consumed.
    pub(in crate::flow) fn has_ended(&self) -> bool {
        self.source.has_ended_at(self.offset)
    }

    /// Returns the batch at the current offset.
    fn current_batch(&mut self) -> Result<Option<Arc<LedgerBatch>>, CacheMiss> {
        while self.loaded.pop_front_if(|batch| batch.index() < self.offset.record).is_some() {}
        match self.loaded.front() {
            Some(batch) if batch.index() == self.offset.record => Ok(Some(Arc::clone(batch))),
            _ => self.source.batch(self.offset),
        }
    }

    /// Loads the next batches from disk. Cancel-safe: the next call continues an interrupted read.
    ///
    /// # Errors
    /// A corrupt record; storage errors.
    pub(in crate::flow) async fn load(&mut self) -> Result<()> {
        let loading = self.loading.get_or_insert_with(|| self.source.load(self.offset.record));
        let read = loading.await;
        self.loading = None;
        self.loaded = read.map_err(|error| Error::internal(format!("cannot read a ledger: {error}")))??;
        Ok(())
    }

    /// Waits for the read in progress. The ledger cannot be reopened before that ends.
    pub(in crate::flow) async fn close(&mut self) {
        if self.loading.is_some()
            && let Err(error) = self.load().await
        {
            tracing::debug!(%error, "ledger read failed during close");
        }
    }

    /// Whether the offset has advanced since the last checkpoint.
    pub(super) fn has_moved(&self) -> bool {
        self.offset != self.checkpointed
    }

    /// Returns whether a producer in another process needs the offset soon. It learns of it only once that is on disk.
    pub(super) fn is_offset_awaited(&self) -> bool {
        match &self.source {
            LedgerSource::Local(..) => false,
            LedgerSource::Remote(replica) => replica.is_half_full(self.offset, self.capacity),
        }
    }

    /// Returns the offset for a checkpoint, and the acknowledgement to send once that is on disk.
    pub(super) fn checkpoint(&mut self) -> (DurableLinkId, LedgerOffset, OffsetAck) {
        self.checkpointed = self.offset;
        self.bytes_since_checkpoint = 0;
        self.has_delivered = false;
        self.owes_checkpoint = false;
        (
            self.link_id.clone(),
            self.offset,
            OffsetAck { source: self.source.clone(), offset: self.offset, resets: self.resets },
        )
    }
}

/// Acknowledges a committed offset to the upstream ledger.
#[derive(Clone)]
pub(super) struct OffsetAck {
    source: LedgerSource,
    offset: LedgerOffset,
    resets: u64,
}

impl OffsetAck {
    /// Frees the room of the items before their checkpoint is on disk.
    pub(super) fn announce(&self) {
        self.source.advance(self.offset);
    }

    pub(super) fn send(&self) {
        self.source.commit(self.offset, self.resets);
    }
}
