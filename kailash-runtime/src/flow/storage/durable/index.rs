//! The in-memory index of a ledger: a cache of its newest batches, the offsets of its readers, and its backlog.

mod routing;

use std::{
    collections::{BTreeSet, VecDeque},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kailash_core::{Error, Result, locks::MutexExt};
use smallvec::SmallVec;
use tokio::sync::Notify;

pub(super) use self::routing::RouteStep;
use super::{
    batch_cache::{BatchCache, CacheMiss, LedgerBatch},
    record::{EncodedRecord, LedgerOffset},
    routed_readers::{Position, RouteId, RoutedReaders},
};

/// The number of bytes not yet on disk at which the node must wait. Their items take about five times as much memory.
const MAX_UNFLUSHED_BYTES: usize = 4 << 20;

/// A node is *ahead* when each of its readers has this much on disk to read. That is work for several batches.
const LEAD_BYTES: u64 = 512 << 10;

/// How long a node waits for consumers that it is ahead of. After that, it fills its links.
pub(in crate::flow) const PACING_PATIENCE: Duration = Duration::from_secs(1);

/// The number of bytes of other consumers' items that a node skips before it checkpoints its offset.
pub(super) const MAX_SKIPPED_BYTES: usize = 1 << 20;

/// When a reader gets the items of a ledger that uses a commit log. Those of any other it gets once they are on disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::flow) enum Delivery {
    /// At once. Its node has no effect but its own checkpoints, which follow those of the producer in the log.
    Early,
    /// Once they are on disk.
    Stored,
    /// The same, and their commit does not wait for the sync interval.
    StoredAtOnce,
}

/// Where a checkpoint stands in its ledger.
pub(super) struct BegunAppend {
    pub(super) first: u64,
    pub(super) first_needed: u64,
    /// Whether it has items for a reader with [`Delivery::StoredAtOnce`].
    pub(super) is_awaited: bool,
}

/// What changes in a ledger when a checkpoint is on disk.
#[derive(Clone, Copy)]
pub(super) struct AppendSummary {
    pub(super) records: u64,
    pub(super) bytes: usize,
    pub(super) snapshot_record: u64,
    pub(super) ended: bool,
}

/// The state of a ledger that is available without reading the disk.
pub(in crate::flow) struct LedgerIndex {
    state: Mutex<IndexState>,
    /// Notified when a write completes or a reader commits.
    progress: Notify,
}

#[derive(Default)]
struct IndexState {
    cache: BatchCache,
    /// The index after the last record that waits for a commit log.
    queued_end: u64,
    /// The index after the last checkpoint that has items for a reader with [`Delivery::StoredAtOnce`].
    awaited_end: u64,
    /// The index after the last record on disk.
    next_record: u64,
    /// The number of records that are being written.
    unflushed_records: u64,
    /// The number of items that each output has emitted, including those not yet on disk.
    emitted: Vec<u64>,
    unflushed_bytes: usize,
    /// The record at which the last snapshot of the node's state starts.
    snapshot_record: u64,
    ended: bool,
    /// Whether the node has left a drain, and writes nothing more in it.
    is_closed: bool,
    error: Option<Error>,
    readers: Vec<LedgerReader>,
    /// All readers but the routed ones that have no item to commit. Those cost nothing, however many there are.
    active: Vec<usize>,
    /// The capacity of the smallest link.
    least_capacity: u64,
    /// The `stored_record` of each reader, with its number.
    stored: BTreeSet<(u64, usize)>,
    routed: RoutedReaders,
    /// The records that are not on disk, each with the value that `emitted` had before it. Only for routed readers.
    unflushed_starts: VecDeque<(u64, SmallVec<[u64; 2]>)>,
    /// The value of `next_record` at the last two sweeps, and the bytes that have been stored since.
    sweeps: [u64; 2],
    bytes_since_sweep: usize,
    /// The node does not wait for routed readers before this record, because they have exhausted its patience.
    paced_from: u64,
}

/// A consumer of one output.
struct LedgerReader {
    output: usize,
    capacity: u64,
    delivery: Delivery,
    /// Whether it reports each batch at once, without a sync or a round trip.
    is_prompt: bool,
    /// The offset that the consumer has committed to its own ledger. With a commit log, that need not be on disk yet.
    committed: LedgerOffset,
    /// The record at which the consumer would continue after a crash.
    stored_record: u64,
    /// The number of items of which none is left for the consumer, although it has not committed them yet.
    skipped: u64,
    route: Option<RouteId>,
    wakeup: Arc<Notify>,
}

impl LedgerIndex {
    /// Creates the index of a ledger whose next record is `next_record`.
    pub(super) fn new(next_record: u64, emitted: Vec<u64>, snapshot_record: u64, ended: bool) -> Self {
        let state = IndexState {
            next_record,
            emitted,
            snapshot_record,
            ended,
            least_capacity: u64::MAX,
            ..IndexState::default()
        };
        Self { state: Mutex::new(state), progress: Notify::new() }
    }

    /// Returns the index after the last record on disk.
    pub(super) fn next_record(&self) -> u64 {
        self.state.locked().next_record
    }

    /// Returns the index after the last record that is on disk, or on its way there.
    fn end_of_appends(&self) -> u64 {
        let state = self.state.locked();
        state.next_record + state.unflushed_records
    }

    /// Returns the index up to which a reader in another process must read to have all items so far. Later records hold
    /// none for it, and may wait for a sync interval.
    pub(in crate::flow) fn end_for_remote(&self) -> u64 {
        let state = self.state.locked();
        state.next_record.max(state.awaited_end)
    }

    /// Returns the number of items that `output` has emitted.
    pub(super) fn emitted(&self, output: usize) -> u64 {
        self.state.locked().emitted[output]
    }

    /// Registers a reader at the offset `committed`. Returns its number.
    pub(super) fn add_reader(
        &self,
        output: usize,
        capacity: u64,
        committed: LedgerOffset,
        wakeup: &Arc<Notify>,
    ) -> usize {
        let mut state = self.state.locked();
        state.readers.push(LedgerReader {
            output,
            capacity,
            delivery: Delivery::Stored,
            is_prompt: false,
            committed,
            stored_record: committed.record,
            skipped: 0,
            route: None,
            wakeup: Arc::clone(wakeup),
        });

        let reader = state.readers.len() - 1;
        state.active.push(reader);
        state.least_capacity = state.least_capacity.min(capacity);
        state.stored.insert((committed.record, reader));
        reader
    }

    pub(super) fn set_delivery(&self, reader: usize, delivery: Delivery) {
        self.state.locked().readers[reader].delivery = delivery;
    }

    /// Records that `reader` shares the commit log of the ledger.
    pub(super) fn mark_prompt(&self, reader: usize) {
        self.state.locked().readers[reader].is_prompt = true;
    }

    /// Records that `records` are being written.
    ///
    /// # Errors
    /// The error that failed the ledger.
    pub(super) fn begin_append(&self, records: Vec<EncodedRecord>) -> Result<BegunAppend> {
        let state = &mut *self.state.locked();
        if let Some(error) = &state.error {
            return Err(error.clone());
        }

        let first = state.next_record + state.unflushed_records;
        let mut is_awaited = false;
        for (index, record) in (first..).zip(records) {
            state.unflushed_records += 1;
            state.unflushed_bytes += record.bytes.len();
            if !state.routed.is_empty() {
                state.unflushed_starts.push_back((index, SmallVec::from_slice(&state.emitted)));
            }
            for (number, (output, item)) in (0..).zip(&record.items) {
                let start = Position { record: index, item: number, consumed: state.emitted[*output] };
                state.routed.note(*output, &item.value, start, |reader| state.active.push(reader));
                state.emitted[*output] += 1;
            }
            for reader in state.active_readers().filter(|reader| reader.delivery == Delivery::StoredAtOnce) {
                is_awaited |= record.items.iter().any(|(output, _)| *output == reader.output);
            }
            if !state.readers.is_empty() {
                state.cache.push(index, record);
            }
        }
        if is_awaited {
            state.awaited_end = state.next_record + state.unflushed_records;
        }
        Ok(BegunAppend { first, first_needed: state.first_needed(), is_awaited })
    }

    /// Shows the early readers all records so far, which must have their place in the queue of a commit log.
    pub(super) fn show_queued(&self) {
        let mut state = self.state.locked();
        state.queued_end = state.next_record + state.unflushed_records;
        let wakeups = state.wakeups_for_items(|delivery| delivery == Delivery::Early);
        wake(state, wakeups);
    }

    /// Marks the ledger as failed: it accepts no more writes.
    pub(super) fn fail(&self, error: &Error) {
        self.state.locked().error.get_or_insert_with(|| error.clone());
        self.progress.notify_waiters();
    }

    /// Records the offset of a reader's newest checkpoint, which frees room in its link.
    pub(super) fn advance_reader(&self, reader: usize, offset: LedgerOffset) {
        let mut state = self.state.locked();
        state.readers[reader].committed = offset;
        if let Some(route) = state.readers[reader].route
            && state.routed.commit(route, offset.consumed)
        {
            state.active.retain(|other| *other != reader);
        }

        let first_unread = state.active_readers().map(|reader| state.position(reader).record).min();
        let first_unread = first_unread.unwrap_or(state.next_record);
        state.cache.remove_before(first_unread);
        drop(state);

        self.progress.notify_waiters();
    }

    /// Records that a checkpoint of a reader with `offset` is on disk. Returns the first record that is still needed.
    pub(super) fn store_reader(&self, reader: usize, offset: LedgerOffset) -> u64 {
        let mut state = self.state.locked();
        let former = std::mem::replace(&mut state.readers[reader].stored_record, offset.record);
        state.stored.remove(&(former, reader));
        state.stored.insert((offset.record, reader));
        state.first_needed()
    }

    pub(super) fn first_needed(&self) -> u64 {
        self.state.locked().first_needed()
    }

    /// Records that a checkpoint is on disk, or that its write failed. [`announce_appends`](Self::announce_appends) must
    /// follow.
    pub(super) fn complete_append(&self, outcome: Result<()>, append: AppendSummary) {
        let mut state = self.state.locked();
        state.unflushed_records -= append.records;
        state.unflushed_bytes -= append.bytes;
        match outcome {
            Err(error) => drop(state.error.get_or_insert(error)),
            Ok(()) => {
                state.snapshot_record = append.snapshot_record;
                state.ended = append.ended;
                state.next_record += append.records;
                state.bytes_since_sweep += append.bytes;
                let next_record = state.next_record;
                while state.unflushed_starts.pop_front_if(|(record, _)| *record < next_record).is_some() {}
                state.shrink_cache();
            }
        }
    }

    /// Wakes all who wait for a checkpoint to be on disk.
    pub(super) fn announce_appends(&self) {
        let mut state = self.state.locked();
        let mut wakeups = if state.ended || state.is_closed {
            state.all_wakeups()
        } else {
            state.wakeups_for_items(|delivery| delivery != Delivery::Early)
        };
        state.sweep(&mut wakeups);
        wake(state, wakeups);
        self.progress.notify_waiters();
    }

    /// Returns batch `index` from the cache, or `None` if `reader` does not get it yet. An error means that it must be read
    /// from the log.
    pub(super) fn batch(&self, reader: usize, index: u64) -> Result<Option<Arc<LedgerBatch>>, CacheMiss> {
        let state = self.state.locked();
        if index < state.visible_end(&state.readers[reader]) {
            return state.cache.get(index).map(Some);
        }
        Ok(None)
    }

    /// Whether the node has ended and `next_record` is the end of the ledger.
    pub(super) fn has_ended_at(&self, next_record: u64) -> bool {
        let state = self.state.locked();
        let has_ended = state.ended || state.is_closed && state.unflushed_bytes == 0;
        has_ended && state.next_record == next_record
    }

    /// Shows the readers an end after the checkpoints so far, without storing it.
    pub(in crate::flow) fn close(&self) {
        let mut state = self.state.locked();
        state.is_closed = true;
        let wakeups = state.all_wakeups();
        wake(state, wakeups);
    }

    /// Returns the number of items that a reader has not committed.
    pub(in crate::flow) fn backlog(&self, reader: usize) -> usize {
        let state = self.state.locked();
        let reader = &state.readers[reader];
        usize::try_from(state.in_flight(reader)).unwrap_or(usize::MAX)
    }

    /// Returns the [backlog](Self::backlog) of a reader without the items that it has skipped.
    pub(in crate::flow) fn waiting(&self, reader: usize) -> usize {
        let state = self.state.locked();
        let reader = &state.readers[reader];
        let skipped = reader.skipped.saturating_sub(state.position(reader).consumed);
        usize::try_from(state.in_flight(reader).saturating_sub(skipped)).unwrap_or(usize::MAX)
    }

    /// Returns the number of items that a reader has committed or skipped.
    pub(in crate::flow) fn passed(&self, reader: usize) -> u64 {
        let state = self.state.locked();
        let reader = &state.readers[reader];
        state.position(reader).consumed.max(reader.skipped)
    }

    /// Records that a reader has nothing to do among the first `consumed` items.
    pub(super) fn skip_to(&self, reader: usize, consumed: u64) {
        self.state.locked().readers[reader].skipped = consumed;
    }

    /// Returns how many more items fit into the fullest link.
    pub(super) fn free_capacity(&self) -> usize {
        let state = self.state.locked();
        let free =
            state.active_readers().map(|reader| reader.capacity.saturating_sub(state.in_flight(reader)));
        usize::try_from(free.fold(state.least_capacity, u64::min)).unwrap_or(usize::MAX)
    }

    pub(in crate::flow) fn has_full_link(&self) -> bool {
        self.free_capacity() == 0
    }

    /// Waits while a link is full, too many bytes are not yet on disk, or routed readers lag far behind.
    ///
    /// # Errors
    /// The error that failed the ledger.
    pub(super) async fn wait_for_capacity(&self) -> Result<()> {
        self.wait_for_routed_readers().await;
        loop {
            // Register before checking, so that no notification is lost.
            let progress = self.progress.notified();
            {
                let state = self.state.locked();
                if let Some(error) = &state.error {
                    return Err(error.clone());
                }
                let is_full = |reader: &LedgerReader| state.in_flight(reader) >= reader.capacity;
                if state.unflushed_bytes < MAX_UNFLUSHED_BYTES && !state.active_readers().any(is_full) {
                    return Ok(());
                }
            }
            progress.await;
        }
    }

    /// Returns whether the node is so far ahead of all readers that none would notice a pause.
    pub(in crate::flow) fn is_ahead(&self) -> bool {
        self.state.locked().is_ahead()
    }

    /// Waits while the node [is ahead](Self::is_ahead).
    pub(in crate::flow) async fn wait_for_readers(&self) {
        self.wait_while(IndexState::is_ahead).await;
    }

    async fn wait_while(&self, holds: fn(&IndexState) -> bool) {
        loop {
            let progress = self.progress.notified();
            if !holds(&self.state.locked()) {
                return;
            }
            progress.await;
        }
    }

    pub(super) fn has_unflushed(&self) -> bool {
        self.state.locked().unflushed_records > 0
    }

    /// Waits until all records so far are on disk.
    ///
    /// # Errors
    /// The error that failed the ledger.
    pub(in crate::flow) async fn flush(&self) -> Result<()> {
        let end = self.end_of_appends();
        loop {
            let progress = self.progress.notified();
            {
                let state = self.state.locked();
                match &state.error {
                    Some(error) => return Err(error.clone()),
                    None if state.next_record >= end => return Ok(()),
                    None => {}
                }
            }
            progress.await;
        }
    }
}

impl IndexState {
    fn active_readers(&self) -> impl Iterator<Item = &LedgerReader> {
        self.active.iter().map(|reader| &self.readers[*reader])
    }

    /// Returns the index after the last record that `reader` may read.
    fn visible_end(&self, reader: &LedgerReader) -> u64 {
        if reader.delivery == Delivery::Early {
            self.queued_end.max(self.next_record)
        } else {
            self.next_record
        }
    }

    fn is_ahead(&self) -> bool {
        let has_work = |record| match self.cache.bytes_from(record) {
            Some(unread) => unread >= LEAD_BYTES + self.unflushed_bytes as u64,
            None => record < self.next_record,
        };
        let is_behind = |reader: &LedgerReader| reader.is_prompt && has_work(self.position(reader).record);
        !self.readers.is_empty() && self.readers.iter().all(is_behind)
    }

    /// Returns what wakes the readers with a delivery that `is_concerned` selects, if they may have items to read.
    fn wakeups_for_items(&self, is_concerned: impl Fn(Delivery) -> bool) -> Wakeups {
        let may_read = |reader: &LedgerReader| {
            reader.route.is_none() || self.position(reader).record < self.visible_end(reader)
        };
        let readers =
            self.active_readers().filter(|reader| is_concerned(reader.delivery) && may_read(reader));
        readers.map(|reader| Arc::clone(&reader.wakeup)).collect()
    }

    fn all_wakeups(&self) -> Wakeups {
        self.readers.iter().map(|reader| Arc::clone(&reader.wakeup)).collect()
    }

    /// Returns the number of items that a reader has not committed.
    fn in_flight(&self, reader: &LedgerReader) -> u64 {
        // A remote reader may report a wrong offset.
        self.emitted[reader.output].saturating_sub(self.position(reader).consumed)
    }

    /// Removes old batches that are on disk. While all readers are behind the cache, later batches would replace them
    /// before any is read, so it keeps none of them.
    fn shrink_cache(&mut self) {
        let newest = self.next_record - 1;
        self.cache.shrink_before(newest);

        if self.readers.iter().all(|reader| self.cache.starts_after(self.position(reader).record)) {
            self.cache.remove_before(newest);
        }
    }

    /// Returns the first record that must stay: for a reader, for the state, or because it is the last one.
    fn first_needed(&self) -> u64 {
        let own = self.snapshot_record.min(self.next_record.saturating_sub(1));
        self.stored.first().map_or(own, |(record, _)| own.min(*record))
    }
}

type Wakeups = SmallVec<[Arc<Notify>; 4]>;

/// Releases the lock, and then wakes readers.
fn wake(state: MutexGuard<'_, IndexState>, wakeups: Wakeups) {
    drop(state);

    for wakeup in wakeups {
        wakeup.notify_waiters();
    }
}

#[cfg(test)]
mod tests;
