//! The in-memory index of a ledger: a cache of its newest batches, the offsets of its readers, and its backlog.

use std::{
    collections::VecDeque,
    num::NonZeroU32,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use kailash_core::{Error, Result, RunId, locks::MutexExt, node::Item};
use tokio::sync::Notify;

use super::record::{self, DecodedRecord, EncodedRecord, LedgerOffset};

/// The size of the batch cache that serves readers.
pub(super) const MAX_CACHED_BYTES: usize = 4 << 20;

/// The number of bytes not yet on disk at which the node must wait.
const MAX_UNFLUSHED_BYTES: usize = 8 << 20;

/// The items of a record.
pub(super) struct LedgerBatch {
    index: u64,
    bytes: usize,
    /// `None` for a batch that was cached when it was written: its readers share the disk of its ledger.
    pub(super) checksum: Option<NonZeroU32>,
    pub(super) session: Option<RunId>,
    pub(super) items: Vec<(usize, Item)>,
}

/// The state of a ledger that is available without reading the disk.
pub(in crate::flow) struct LedgerIndex {
    state: Mutex<IndexState>,
    /// Notified when a write completes or a reader commits.
    progress: Notify,
}

#[derive(Default)]
struct IndexState {
    cache: VecDeque<Arc<LedgerBatch>>,
    cached_bytes: usize,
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
}

/// A consumer of one output.
struct LedgerReader {
    output: usize,
    capacity: u64,
    /// The offset that the consumer has committed to its own ledger.
    committed: LedgerOffset,
    /// The number of items of which none is left for the consumer, although it has not committed them yet.
    skipped: u64,
    wakeup: Arc<Notify>,
}

impl LedgerBatch {
    /// Decodes `records`, whose indices start at `first`.
    ///
    /// # Errors
    /// A corrupt record or a newer format.
    pub(super) fn decode_all(first: u64, records: &[Bytes]) -> Result<VecDeque<Arc<Self>>> {
        let batch = |(index, record): (u64, &Bytes)| {
            let checksum = Some(record::checksum(record));
            let DecodedRecord { header, items } = record::decode(record)?;
            Ok(Arc::new(Self { index, bytes: record.len(), checksum, session: header.session, items }))
        };
        (first..).zip(records).map(batch).collect()
    }

    pub(super) fn index(&self) -> u64 {
        self.index
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

impl LedgerIndex {
    /// Creates the index of a ledger whose next record is `next_record`.
    pub(super) fn new(next_record: u64, emitted: Vec<u64>, snapshot_record: u64, ended: bool) -> Self {
        let state = IndexState { next_record, emitted, snapshot_record, ended, ..IndexState::default() };
        Self { state: Mutex::new(state), progress: Notify::new() }
    }

    /// Returns the index after the last record on disk.
    pub(super) fn next_record(&self) -> u64 {
        self.state.locked().next_record
    }

    /// Returns the index after the last record that is on disk, or on its way there.
    pub(in crate::flow) fn end_of_appends(&self) -> u64 {
        let state = self.state.locked();
        state.next_record + state.unflushed_records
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
            committed,
            skipped: 0,
            wakeup: Arc::clone(wakeup),
        });
        state.readers.len() - 1
    }

    /// Records that `records` are being written. Returns the first record that is still needed.
    ///
    /// # Errors
    /// The error that failed the ledger.
    pub(super) fn begin_append(&self, records: &[EncodedRecord]) -> Result<u64> {
        let mut state = self.state.locked();
        if let Some(error) = &state.error {
            return Err(error.clone());
        }
        state.unflushed_records += records.len() as u64;
        state.unflushed_bytes += records.iter().map(|record| record.bytes.len()).sum::<usize>();
        for (output, _) in records.iter().flat_map(|record| &record.items) {
            state.emitted[*output] += 1;
        }
        Ok(state.first_needed())
    }

    /// Marks the ledger as failed: it accepts no more writes.
    pub(super) fn fail(&self, error: &Error) {
        self.state.locked().error.get_or_insert_with(|| error.clone());
        self.progress.notify_waiters();
    }

    /// Records the committed offset of a reader. Returns the first record that is still needed.
    pub(super) fn commit_reader(&self, reader: usize, offset: LedgerOffset) -> u64 {
        let needed = {
            let mut state = self.state.locked();
            state.readers[reader].committed = offset;
            let first_unread = state.first_unread();
            while let Some(batch) = state.cache.pop_front_if(|batch| batch.index < first_unread) {
                state.cached_bytes -= batch.bytes;
            }
            state.first_needed()
        };
        self.progress.notify_waiters();
        needed
    }

    /// Records that a checkpoint is on disk, or that its write failed.
    pub(super) fn complete_append(
        &self,
        first: Result<u64>,
        records: Vec<EncodedRecord>,
        snapshot_record: u64,
        ended: bool,
    ) {
        let mut state = self.state.locked();
        state.unflushed_records -= records.len() as u64;
        state.unflushed_bytes -= records.iter().map(|record| record.bytes.len()).sum::<usize>();
        match first {
            Err(error) => drop(state.error.get_or_insert(error)),
            Ok(first) => {
                state.snapshot_record = snapshot_record;
                state.ended = ended;
                state.next_record = first + records.len() as u64;
                for (index, EncodedRecord { bytes, session, items }) in (first..).zip(records) {
                    state.cache_batch(LedgerBatch {
                        index,
                        bytes: bytes.len(),
                        checksum: None,
                        session,
                        items,
                    });
                }
            }
        }
        let wakeups: Vec<_> = state.readers.iter().map(|reader| Arc::clone(&reader.wakeup)).collect();
        drop(state);
        wakeups.iter().for_each(|wakeup| wakeup.notify_waiters());
        self.progress.notify_waiters();
    }

    /// Returns batch `index` from the cache, or `None` if it is not on disk yet. An error means that it must be read
    /// from the log.
    pub(super) fn batch(&self, index: u64) -> Result<Option<Arc<LedgerBatch>>, CacheMiss> {
        let state = self.state.locked();
        if index >= state.next_record {
            return Ok(None);
        }
        let first = state.cache.front().map_or(state.next_record, |batch| batch.index);
        let position =
            index.checked_sub(first).and_then(|position| usize::try_from(position).ok()).ok_or(CacheMiss)?;
        state.cache.get(position).cloned().map(Some).ok_or(CacheMiss)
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
        let wakeups: Vec<_> = state.readers.iter().map(|reader| Arc::clone(&reader.wakeup)).collect();
        drop(state);
        wakeups.iter().for_each(|wakeup| wakeup.notify_waiters());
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
        let skipped = reader.skipped.saturating_sub(reader.committed.consumed);
        usize::try_from(state.in_flight(reader).saturating_sub(skipped)).unwrap_or(usize::MAX)
    }

    /// Returns the number of items that a reader has committed or skipped.
    pub(in crate::flow) fn passed(&self, reader: usize) -> u64 {
        let reader = &self.state.locked().readers[reader];
        reader.committed.consumed.max(reader.skipped)
    }

    /// Records that a reader has nothing to do among the first `consumed` items.
    pub(super) fn skip_to(&self, reader: usize, consumed: u64) {
        self.state.locked().readers[reader].skipped = consumed;
    }

    /// Returns how many more items fit into the fullest link.
    pub(super) fn free_capacity(&self) -> usize {
        let state = self.state.locked();
        let free = state.readers.iter().map(|reader| reader.capacity.saturating_sub(state.in_flight(reader)));
        free.min().and_then(|free| usize::try_from(free).ok()).unwrap_or(usize::MAX)
    }

    pub(in crate::flow) fn has_full_link(&self) -> bool {
        self.free_capacity() == 0
    }

    /// Waits while a link is full or too many bytes are not yet on disk.
    ///
    /// # Errors
    /// The error that failed the ledger.
    pub(super) async fn wait_for_capacity(&self) -> Result<()> {
        loop {
            // Register before checking, so that no notification is lost.
            let progress = self.progress.notified();
            {
                let state = self.state.locked();
                if let Some(error) = &state.error {
                    return Err(error.clone());
                }
                let is_full = |reader: &LedgerReader| state.in_flight(reader) >= reader.capacity;
                if state.unflushed_bytes < MAX_UNFLUSHED_BYTES && !state.readers.iter().any(is_full) {
                    return Ok(());
                }
            }
            progress.await;
        }
    }

    /// Waits until all records are on disk.
    ///
    /// # Errors
    /// The error that failed the ledger.
    pub(super) async fn flush(&self) -> Result<()> {
        loop {
            let progress = self.progress.notified();
            {
                let state = self.state.locked();
                match &state.error {
                    Some(error) => return Err(error.clone()),
                    None if state.unflushed_bytes == 0 => return Ok(()),
                    None => {}
                }
            }
            progress.await;
        }
    }
}

impl IndexState {
    /// Returns the number of items that a reader has not committed.
    fn in_flight(&self, reader: &LedgerReader) -> u64 {
        // A remote reader may report a wrong offset.
        self.emitted[reader.output].saturating_sub(reader.committed.consumed)
    }

    /// Returns the first record that a reader may still read.
    fn first_unread(&self) -> u64 {
        self.readers.iter().map(|reader| reader.committed.record).min().unwrap_or(self.next_record)
    }

    /// Returns the first record that must stay: for a reader, for the state, or because it is the last one.
    fn first_needed(&self) -> u64 {
        self.first_unread().min(self.snapshot_record).min(self.next_record.saturating_sub(1))
    }

    /// Caches a batch that is on disk, and evicts the oldest batches if the cache is full.
    fn cache_batch(&mut self, batch: LedgerBatch) {
        if self.readers.is_empty() {
            return;
        }
        self.cached_bytes += batch.bytes;
        self.cache.push_back(Arc::new(batch));
        while self.cached_bytes > MAX_CACHED_BYTES
            && self.cache.len() > 1
            && let Some(oldest) = self.cache.pop_front()
        {
            self.cached_bytes -= oldest.bytes;
        }
    }
}

/// The requested batch is not cached and must be read from the log.
#[derive(Debug)]
pub(super) struct CacheMiss;
