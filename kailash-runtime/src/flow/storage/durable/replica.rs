//! The local replica of a remote ledger: the records that the local consumer has not committed yet.
//!
//! ```text
//! ledger ──records──> [ 7 8 9 ] ──> subscription
//!    ^                                  │
//!    └─────── committed offset ─────────┘
//! ```

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use kailash_core::{Result, RunId, locks::MutexExt};
use tokio::sync::{Notify, watch};

use super::{
    batch_cache::LedgerBatch,
    record::{LedgerOffset, RecordId},
};

/// The records received from a ledger in another process.
pub(in crate::flow) struct LedgerReplica {
    /// The output to consume.
    output: usize,
    state: Mutex<ReplicaState>,
    /// The offset that the consumer has committed to its own ledger.
    committed: watch::Sender<LedgerOffset>,
    /// Notified when records arrive or the ledger ends.
    wakeup: Arc<Notify>,
}

/// The size of the buffer. One frame may exceed it.
const MAX_BUFFERED_BYTES: usize = 4 << 20;

struct ReplicaState {
    /// The flow that owns the ledger, once it is known.
    flow: Option<RunId>,
    batches: VecDeque<Arc<LedgerBatch>>,
    /// The size of their records.
    bytes: usize,
    /// The first record that has not arrived.
    next_record: u64,
    /// The offset after a reset, until the consumer has picked it up.
    reset_offset: Option<LedgerOffset>,
    /// The number of resets so far.
    resets: u64,
    ended: bool,
    /// The number of items of which none is left for the consumer, although it has not committed them yet.
    skipped: u64,
}

impl LedgerReplica {
    /// Creates an empty replica for a consumer of `output` that is at `offset` and waits on `wakeup`.
    pub(in crate::flow) fn new(output: usize, offset: LedgerOffset, wakeup: &Arc<Notify>) -> Arc<Self> {
        let state = ReplicaState {
            flow: offset.flow,
            batches: VecDeque::new(),
            bytes: 0,
            next_record: offset.record,
            reset_offset: None,
            resets: 0,
            ended: false,
            skipped: 0,
        };
        let state = Mutex::new(state);
        let committed = watch::Sender::new(offset);
        Arc::new(Self { output, state, committed, wakeup: Arc::clone(wakeup) })
    }

    /// Returns the first record that has not arrived.
    pub(in crate::flow) fn next_record(&self) -> u64 {
        self.state.locked().next_record
    }

    /// Returns the committed offset of the consumer. It has no checksum, which earlier releases would not echo.
    pub(in crate::flow) fn committed_offset(&self) -> LedgerOffset {
        LedgerOffset { checksum: None, ..*self.committed.borrow() }
    }

    /// Returns the newest record that the consumer has received.
    pub(in crate::flow) fn last_record(&self) -> Option<RecordId> {
        match self.state.locked().batches.back() {
            Some(batch) => Some(RecordId { index: batch.index(), checksum: batch.checksum? }),
            None => self.committed.borrow().last_record(),
        }
    }

    /// Discards all records and restarts at `offset`, because the remote ledger was replaced.
    pub(in crate::flow) fn reset(&self, offset: LedgerOffset) {
        let mut state = self.state.locked();
        state.flow = offset.flow;
        state.next_record = offset.record;
        state.reset_offset = Some(offset);
        state.resets += 1;
        state.batches = VecDeque::new();
        state.bytes = 0;
        state.ended = false;
        state.skipped = 0;
        self.committed.send_replace(offset);
        drop(state);
        self.wakeup.notify_waiters();
    }

    /// Returns the offset at which the consumer must resume, with the number of resets so far, once after each
    /// [reset](Self::reset).
    pub(super) fn take_reset(&self) -> Option<(LedgerOffset, u64)> {
        let mut state = self.state.locked();
        Some((state.reset_offset.take()?, state.resets))
    }

    /// Waits until the consumer has committed all received records.
    pub(in crate::flow) async fn wait_until_committed(&self) {
        let mut committed = self.committed.subscribe();
        loop {
            let offset = *committed.borrow_and_update();
            if offset.record >= self.next_record() {
                return;
            }
            // This cannot fail, because `self` owns the sender.
            drop(committed.changed().await);
        }
    }

    /// Subscribes to the committed offset.
    pub(in crate::flow) fn watch_committed(&self) -> watch::Receiver<LedgerOffset> {
        self.committed.subscribe()
    }

    /// Waits until the buffer has space for more records.
    pub(in crate::flow) async fn wait_for_capacity(&self) {
        let mut committed = self.committed.subscribe();
        while self.buffered_bytes() > MAX_BUFFERED_BYTES {
            // This cannot fail, because `self` owns the sender.
            drop(committed.changed().await);
        }
    }

    fn buffered_bytes(&self) -> usize {
        self.state.locked().bytes
    }

    /// Returns whether the producer will soon wait, unless a consumer that has reached `offset` on a link with `capacity`
    /// commits that.
    pub(super) fn is_half_full(&self, offset: LedgerOffset, capacity: u64) -> bool {
        let uncommitted = offset.consumed.saturating_sub(self.committed_offset().consumed);
        2 * uncommitted >= capacity || 2 * self.buffered_bytes() >= MAX_BUFFERED_BYTES
    }

    /// Appends the next records.
    ///
    /// # Errors
    /// A record cannot be decoded.
    pub(in crate::flow) fn append(&self, records: &[Bytes]) -> Result<()> {
        let mut state = self.state.locked();
        let batches = LedgerBatch::decode_all(state.next_record, records)?;
        state.next_record += batches.len() as u64;
        state.bytes += records.iter().map(Bytes::len).sum::<usize>();
        state.batches.extend(batches);
        drop(state);
        self.wakeup.notify_waiters();
        Ok(())
    }

    /// Marks the end of the ledger.
    pub(in crate::flow) fn end(&self) {
        self.state.locked().ended = true;
        self.wakeup.notify_waiters();
    }

    /// Returns the batch at `offset`, if it has arrived.
    pub(super) fn batch(&self, offset: LedgerOffset) -> Option<Arc<LedgerBatch>> {
        let state = self.state.locked();
        let first = state.next_record - state.batches.len() as u64;
        let position = usize::try_from(offset.record.checked_sub(first)?).ok()?;
        state.batches.get(position).filter(|_| state.flow == offset.flow).cloned()
    }

    /// Whether the ledger ends at `offset`.
    pub(super) fn has_ended_at(&self, offset: LedgerOffset) -> bool {
        let state = self.state.locked();
        state.ended && (state.flow, state.next_record) == (offset.flow, offset.record)
    }

    /// Records that the consumer has committed `offset`, which it has reached after this many `resets`, and frees the
    /// records before it.
    pub(super) fn commit(&self, offset: LedgerOffset, resets: u64) {
        let mut state = self.state.locked();
        // A checkpoint may reach the disk after a reset. A restored ledger has other records at its offset.
        if offset.flow != state.flow || resets != state.resets {
            return;
        }
        while let Some(batch) = state.batches.pop_front_if(|batch| batch.index() < offset.record) {
            state.bytes -= batch.bytes();
        }
        self.committed.send_replace(offset);
    }

    /// Records that the consumer has nothing to do among the first `consumed` items.
    pub(super) fn skip_to(&self, consumed: u64) {
        self.state.locked().skipped = consumed;
    }

    /// Returns the number of items that the consumer has committed or skipped.
    pub(in crate::flow) fn passed(&self) -> u64 {
        let committed = self.committed_offset().consumed;
        committed.max(self.state.locked().skipped)
    }

    /// Returns the [backlog](Self::backlog) without the items that the consumer has skipped.
    pub(in crate::flow) fn waiting(&self) -> usize {
        let committed = self.committed_offset().consumed;
        let skipped = self.state.locked().skipped.saturating_sub(committed);
        self.backlog().saturating_sub(usize::try_from(skipped).unwrap_or(usize::MAX))
    }

    /// Returns the number of received items that the consumer has not committed.
    pub(in crate::flow) fn backlog(&self) -> usize {
        let offset = self.committed_offset();
        let state = self.state.locked();
        let count_items = |batch: &Arc<LedgerBatch>| {
            let skipped = if batch.index() == offset.record { offset.item as usize } else { 0 };
            batch.items.iter().skip(skipped).filter(|(output, _)| *output == self.output).count()
        };
        state.batches.iter().map(count_items).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoint_from_before_a_reset_commits_nothing() {
        let start = LedgerOffset { flow: Some(RunId::generate()), ..LedgerOffset::default() };
        let earlier = LedgerOffset { record: 50, consumed: 50, ..start };
        let replica = LedgerReplica::new(0, earlier, &Arc::default());
        replica.reset(start);
        let (_, resets) = replica.take_reset().unwrap();

        replica.commit(earlier, resets - 1);
        assert_eq!(replica.committed_offset(), start);

        let later = LedgerOffset { record: 1, consumed: 1, ..start };
        replica.commit(later, resets);
        assert_eq!(replica.committed_offset(), later);
    }
}
