//! What a ledger knows of itself without reading: its newest batches, who takes them, and how full it is.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use kailash_core::{Error, Result, node::Item};
use tokio::sync::Notify;

use super::record::{self, Place, Record};

/// How many bytes of batches are held in memory for those who take them.
pub(super) const RECENT: usize = 4 << 20;

/// How many bytes may be on their way to the disk before the node waits.
const FLYING: usize = 8 << 20;

/// The items of a record.
pub(super) struct Batch {
    index: u64,
    bytes: usize,
    pub(super) items: Vec<(usize, Item)>,
}

/// What a ledger knows of itself without reading.
pub(in crate::flow) struct Book {
    page: Mutex<Page>,
    /// Rung when less is on its way to the disk, or to somebody.
    room: Notify,
}

#[derive(Default)]
struct Page {
    recent: VecDeque<Arc<Batch>>,
    recent_bytes: usize,
    /// The index behind the last record on disk.
    next: u64,
    /// How many items have left each output, also those that are on their way to the disk.
    given: Vec<u64>,
    flying: usize,
    /// From which record on the state of the node is told.
    since: u64,
    ended: bool,
    failed: Option<Error>,
    readers: Vec<Reader>,
}

/// Somebody who takes items.
struct Reader {
    output: usize,
    capacity: u64,
    /// How far it is in a ledger of its own.
    done: Place,
    bell: Arc<Notify>,
}

impl Batch {
    /// The batches of `records`, the first of which is record `first`.
    ///
    /// # Errors
    /// Damage, a later format.
    pub(super) fn all(first: u64, records: &[Bytes]) -> Result<VecDeque<Arc<Self>>> {
        let batch = |(index, record): (u64, &Bytes)| {
            Ok(Arc::new(Self { index, bytes: record.len(), items: record::read(record)?.items }))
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

impl Book {
    /// The book of a ledger with `next` records.
    pub(super) fn new(next: u64, given: Vec<u64>, since: u64, ended: bool) -> Self {
        let page = Page { next, given, since, ended, ..Page::default() };
        Self { page: Mutex::new(page), room: Notify::new() }
    }

    /// The index behind the last record on disk.
    pub(super) fn next(&self) -> u64 {
        self.lock().next
    }

    /// How many items have left `output`.
    pub(super) fn given(&self, output: usize) -> u64 {
        self.lock().given[output]
    }

    /// Adds somebody who is at `done`. Returns its number.
    pub(super) fn add_reader(&self, output: usize, capacity: u64, done: Place, bell: &Arc<Notify>) -> usize {
        let mut page = self.lock();
        page.readers.push(Reader { output, capacity, done, bell: Arc::clone(bell) });
        page.readers.len() - 1
    }

    /// Notes that `records` are on their way to the disk. Returns the first record that is needed.
    ///
    /// # Errors
    /// Why the ledger takes nothing any more.
    pub(super) fn send(&self, records: &[Record]) -> Result<u64> {
        let mut page = self.lock();
        if let Some(error) = &page.failed {
            return Err(error.clone());
        }
        page.flying += records.iter().map(|record| record.bytes.len()).sum::<usize>();
        for (output, _) in records.iter().flat_map(|record| &record.items) {
            page.given[*output] += 1;
        }
        Ok(page.needed())
    }

    /// Notes that nothing more can be written.
    pub(super) fn fail(&self, error: &Error) {
        self.lock().failed.get_or_insert_with(|| error.clone());
        self.room.notify_waiters();
    }

    /// Notes how far a reader is for good. Returns the first record that is needed.
    pub(super) fn done(&self, reader: usize, place: Place) -> u64 {
        let needed = {
            let mut page = self.lock();
            page.readers[reader].done = place;
            let done = page.done();
            while let Some(batch) = page.recent.pop_front_if(|batch| batch.index < done) {
                page.recent_bytes -= batch.bytes;
            }
            page.needed()
        };
        self.room.notify_waiters();
        needed
    }

    fn lock(&self) -> MutexGuard<'_, Page> {
        self.page.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes in that a turn is on disk, or never will be.
    pub(super) fn settle(&self, first: Result<u64>, records: Vec<Record>, since: u64, ended: bool) {
        let mut page = self.lock();
        page.flying -= records.iter().map(|record| record.bytes.len()).sum::<usize>();
        match first {
            Err(error) => drop(page.failed.get_or_insert(error)),
            Ok(first) => {
                (page.since, page.ended) = (since, ended);
                page.next = first + records.len() as u64;
                for (index, Record { bytes, items }) in (first..).zip(records) {
                    page.add(Batch { index, bytes: bytes.len(), items });
                }
            }
        }
        let bells: Vec<_> = page.readers.iter().map(|reader| Arc::clone(&reader.bell)).collect();
        drop(page);
        bells.iter().for_each(|bell| bell.notify_waiters());
        self.room.notify_waiters();
    }

    /// Batch `index`, if it is in memory; an error says that only the log has it.
    pub(super) fn batch(&self, index: u64) -> Result<Option<Arc<Batch>>, Behind> {
        let page = self.lock();
        if index >= page.next {
            return Ok(None);
        }
        let first = page.recent.front().map_or(page.next, |batch| batch.index);
        let at = index.checked_sub(first).and_then(|at| usize::try_from(at).ok()).ok_or(Behind)?;
        page.recent.get(at).cloned().map(Some).ok_or(Behind)
    }

    /// Whether nothing will come behind record `next`.
    pub(super) fn has_ended_at(&self, next: u64) -> bool {
        let page = self.lock();
        page.ended && page.next == next
    }

    /// How many items are on their way to a reader.
    pub(in crate::flow) fn waiting(&self, reader: usize) -> usize {
        let page = self.lock();
        let reader = &page.readers[reader];
        usize::try_from(page.under_way(reader)).unwrap_or(usize::MAX)
    }

    /// How many more items fit into the fullest link.
    pub(super) fn free(&self) -> usize {
        let page = self.lock();
        let free = page.readers.iter().map(|reader| reader.capacity.saturating_sub(page.under_way(reader)));
        free.min().and_then(|free| usize::try_from(free).ok()).unwrap_or(usize::MAX)
    }

    /// Waits until the node may go on: while a link is full, or much is on its way to the disk.
    ///
    /// # Errors
    /// Why the ledger takes nothing any more.
    pub(super) async fn room(&self) -> Result<()> {
        loop {
            // Made before the look, so that no ring is missed.
            let room = self.room.notified();
            {
                let page = self.lock();
                if let Some(error) = &page.failed {
                    return Err(error.clone());
                }
                let is_full = |reader: &Reader| page.under_way(reader) >= reader.capacity;
                if page.flying < FLYING && !page.readers.iter().any(is_full) {
                    return Ok(());
                }
            }
            room.await;
        }
    }

    /// Waits until everything is on disk.
    ///
    /// # Errors
    /// Why it will not be.
    pub(super) async fn written(&self) -> Result<()> {
        loop {
            let room = self.room.notified();
            {
                let page = self.lock();
                match &page.failed {
                    Some(error) => return Err(error.clone()),
                    None if page.flying == 0 => return Ok(()),
                    None => {}
                }
            }
            room.await;
        }
    }
}

impl Page {
    /// How many items are on their way to a reader.
    fn under_way(&self, reader: &Reader) -> u64 {
        // What a reader elsewhere says of itself may be wrong.
        self.given[reader.output].saturating_sub(reader.done.taken)
    }

    /// The first record that somebody may still take.
    fn done(&self) -> u64 {
        self.readers.iter().map(|reader| reader.done.record).min().unwrap_or(self.next)
    }

    /// The first record that is needed: by others, for the state, or because it is the last one.
    fn needed(&self) -> u64 {
        self.done().min(self.since).min(self.next.saturating_sub(1))
    }

    /// Takes in a batch that is on disk.
    fn add(&mut self, batch: Batch) {
        if self.readers.is_empty() {
            return;
        }
        self.recent_bytes += batch.bytes;
        self.recent.push_back(Arc::new(batch));
        while self.recent_bytes > RECENT
            && self.recent.len() > 1
            && let Some(oldest) = self.recent.pop_front()
        {
            self.recent_bytes -= oldest.bytes;
        }
    }
}

/// Only the log has what is asked for.
#[derive(Debug)]
pub(super) struct Behind;
