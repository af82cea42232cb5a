//! A run log that stores the journals of all runs in one segment log.
//!
//! ```text
//! run A: 0 1 2      run B: 0 1          log: A0 B0 A1 A2 B1 (tombstone of A) ...
//! ```
//! An in-memory index maps each record to its index in the log. Pruning a run appends a tombstone. Space is freed by
//! whole segments: once most of the log is dead, compaction copies the live records of the oldest segment to the end.

use std::{
    collections::BTreeMap,
    ops::Bound,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use async_trait::async_trait;
use bytes::{BufMut, Bytes, BytesMut};
use futures_channel::oneshot;

use super::{Disk, LogSettings, SegmentLog, record, segment::data_loss_error};
use crate::{
    Error, ErrorKind, Result, RunId,
    exec::{Entry, RunLog, check_record},
    locks::MutexExt,
};

pub(super) const KIND_RECORD: u8 = 0;
pub(super) const KIND_TOMBSTONE: u8 = 1;
/// The size of the prefix of a record's body: kind, run id and sequence number.
pub(super) const PREFIX_BYTES: usize = 25;

/// Stores the journals of runs on disk. Appended records survive a power loss.
///
/// Reads and compaction block on disk I/O.
pub struct SegmentRunLog {
    log: SegmentLog,
    index: Arc<Mutex<RunIndex>>,
    segment_bytes: u64,
    is_compacting: AtomicBool,
}

#[derive(Default)]
struct RunIndex {
    runs: BTreeMap<RunId, JournalIndex>,
    /// The size of all records of runs that are not pruned.
    live_bytes: u64,
    /// The number of those records.
    live_records: u64,
}

#[derive(Default)]
struct JournalIndex {
    /// The log index of each record of the run.
    log_indices: Vec<u64>,
    bytes: u64,
    state: JournalState,
}

/// The write that is in flight for a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum JournalState {
    #[default]
    Idle,
    Appending,
    Pruning,
}

/// The placeholder for a record whose log index is not known yet.
const UNKNOWN_INDEX: u64 = u64::MAX;

impl RunIndex {
    /// Adds a record that is stored at `log_index`.
    fn insert(&mut self, run: RunId, seq: u64, log_index: u64, size: u64) {
        let journal = self.runs.entry(run).or_default();
        let position = usize::try_from(seq).unwrap_or(usize::MAX);
        if journal.log_indices.len() <= position {
            journal.log_indices.resize(position + 1, UNKNOWN_INDEX);
        }
        // A relocated record occurs twice; the later copy wins.
        if journal.log_indices[position] == UNKNOWN_INDEX {
            journal.bytes += size;
            self.live_bytes += size;
            self.live_records += 1;
        }
        journal.log_indices[position] = log_index;
    }

    fn remove(&mut self, run: RunId) {
        let Some(journal) = self.runs.remove(&run) else { return };
        self.live_bytes -= journal.bytes;
        self.live_records -=
            journal.log_indices.iter().filter(|log_index| **log_index != UNKNOWN_INDEX).count() as u64;
    }

    /// Returns the size of the live records, including their headers.
    fn live_on_disk(&self) -> u64 {
        self.live_bytes + self.live_records * record::HEADER_BYTES as u64
    }

    fn set_state(&mut self, run: RunId, state: JournalState) {
        if let Some(journal) = self.runs.get_mut(&run) {
            journal.state = state;
        }
    }

    fn is_at(&self, run: RunId, seq: u64, log_index: u64) -> bool {
        let position = usize::try_from(seq).unwrap_or(usize::MAX);
        self.runs.get(&run).and_then(|journal| journal.log_indices.get(position)) == Some(&log_index)
    }
}

impl SegmentRunLog {
    /// Opens the journals on `disk`.
    ///
    /// # Errors
    /// The errors of [`SegmentLog::open`], and code `log.damaged` if a record of a run is missing.
    pub fn open(disk: impl Disk + 'static, settings: LogSettings) -> Result<Self> {
        let segment_bytes = settings.segment_bytes;
        let log = SegmentLog::open(disk, settings)?;
        let mut index = RunIndex::default();
        log.scan(0, u64::MAX, |log_index, bytes| {
            match parse_prefix(bytes)? {
                (KIND_RECORD, run, seq) => index.insert(run, seq, log_index, bytes.len() as u64),
                (_, run, _) => index.remove(run),
            }
            Ok(())
        })?;
        let incomplete = index.runs.iter().find(|(_, journal)| journal.log_indices.contains(&UNKNOWN_INDEX));
        if let Some((run, _)) = incomplete {
            return Err(data_loss_error(format!("a record of run {run} is missing")));
        }
        Ok(Self {
            log,
            index: Arc::new(Mutex::new(index)),
            segment_bytes,
            is_compacting: AtomicBool::new(false),
        })
    }

    /// Returns the error that makes the log reject writes until it is reopened, if there is one.
    #[must_use]
    pub fn broken(&self) -> Option<Error> {
        self.log.broken()
    }

    /// Returns the size of the log on disk and the size of the records of unpruned runs, both in bytes.
    #[must_use]
    pub fn size(&self) -> (u64, u64) {
        (self.log.segments().iter().map(|(_, bytes)| bytes).sum(), self.index.locked().live_bytes)
    }

    /// Returns the size on disk of the unpruned runs, including record headers.
    #[must_use]
    pub fn live_bytes(&self) -> u64 {
        self.index.locked().live_on_disk()
    }

    /// Returns the share of `run` in [`SegmentRunLog::live_bytes`].
    #[must_use]
    pub fn bytes_of(&self, run: RunId) -> u64 {
        let bytes = |journal: &JournalIndex| {
            journal.bytes + (journal.log_indices.len() * record::HEADER_BYTES) as u64
        };
        self.index.locked().runs.get(&run).map_or(0, bytes)
    }

    /// Compacts the log until it has at most `bytes` bytes, or until almost all of it is live.
    ///
    /// # Errors
    /// A storage failure.
    pub async fn shrink_to(&self, bytes: u64) -> Result<()> {
        self.compact(|index| bytes.max(index.live_on_disk() / 8 * 9 + self.segment_bytes)).await
    }

    /// Queues records for writing. `on_complete` updates the index when they are durable or the write has failed.
    fn write(
        &self,
        records: Vec<Bytes>,
        on_complete: impl FnOnce(&mut RunIndex, &Result<u64>) + Send + 'static,
    ) -> Result<oneshot::Receiver<Result<u64>>> {
        let (sender, receiver) = oneshot::channel();
        let index = Arc::clone(&self.index);
        let callback = move |written: Result<u64>| {
            on_complete(&mut index.locked(), &written);
            // The caller may have stopped waiting.
            drop(sender.send(written));
        };
        self.log.append_with(records, Box::new(callback))?;
        Ok(receiver)
    }

    /// Frees the oldest segments while the log is larger than `max_bytes`. Their live records move to the end.
    async fn compact(&self, max_bytes: impl Fn(&RunIndex) -> u64) -> Result<()> {
        // Concurrent compactions would copy the same records.
        if self.is_compacting.swap(true, Ordering::Acquire) {
            return Ok(());
        }
        let _compacting = ClearOnDrop(&self.is_compacting);
        let end = self.log.next();
        loop {
            let segments = self.log.segments();
            let total: u64 = segments.iter().map(|(_, bytes)| bytes).sum();
            // One pass at most: the records from `end` on include the copies.
            let should_compact = self.log.first() < end && total > max_bytes(&self.index.locked());
            let (true, Some((first, _)), Some((second, _))) =
                (should_compact, segments.first(), segments.get(1))
            else {
                return Ok(());
            };
            match self.relocate(*first, *second)? {
                Relocation::Deferred => return Ok(()),
                Relocation::NotNeeded => {}
                Relocation::Started(moved) => drop(moved.await.map_err(|_| writer_stopped())??),
            }
            self.log.purge(*second)?.await?;
        }
    }

    /// Copies the live records in `from..to` to the end of the log. They are queued as one write while the index is
    /// locked, so that a run's tombstone never precedes a copy of its records.
    fn relocate(&self, from: u64, to: u64) -> Result<Relocation> {
        let mut scanned = Vec::new();
        self.log.scan(from, to, |log_index, bytes| {
            scanned.push((log_index, Bytes::copy_from_slice(bytes)));
            Ok(())
        })?;
        let index = self.index.locked();
        let mut moving = Vec::new();
        let mut records = Vec::new();
        for (log_index, bytes) in scanned {
            let (kind, run, seq) = parse_prefix(&bytes)?;
            if kind == KIND_RECORD && index.is_at(run, seq, log_index) {
                if index.runs.get(&run).is_some_and(|journal| journal.state == JournalState::Pruning) {
                    return Ok(Relocation::Deferred);
                }
                moving.push((run, seq, log_index));
                records.push(bytes);
            }
        }
        if records.is_empty() {
            return Ok(Relocation::NotNeeded);
        }
        let moved = self.write(records, move |index, written| {
            for (log_index, (run, seq, old_index)) in written.iter().flat_map(|first| *first..).zip(moving) {
                if index.is_at(run, seq, old_index) {
                    index.insert(run, seq, log_index, 0);
                }
            }
        });
        moved.map(Relocation::Started)
    }
}

/// Clears a flag on every exit, also when the future that set it is dropped.
struct ClearOnDrop<'f>(&'f AtomicBool);

impl Drop for ClearOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}

/// The result of relocating the live records of a segment before it is freed.
enum Relocation {
    /// A run in the segment is being pruned, so its records may soon be dead.
    Deferred,
    NotNeeded,
    Started(oneshot::Receiver<Result<u64>>),
}

#[async_trait]
impl RunLog for SegmentRunLog {
    async fn append(&self, run: RunId, expected: u64, records: Vec<Bytes>) -> Result<()> {
        check_record(&records)?;
        let appended = {
            let mut index = self.index.locked();
            let journal = index.runs.get(&run);
            let length = journal.map_or(0, |journal| journal.log_indices.len() as u64);
            check_idle(journal)?;
            if length != expected {
                return Err(conflict(format!("the journal has {length} records, not {expected}")));
            }
            if records.is_empty() {
                return Ok(());
            }
            let bodies: Vec<Bytes> =
                (expected..).zip(&records).map(|(seq, body)| encode_record(run, seq, body)).collect();
            let sizes: Vec<u64> = bodies.iter().map(|body| body.len() as u64).collect();
            let appended = self.write(bodies, move |index, written| {
                index.set_state(run, JournalState::Idle);
                if let Ok(first) = written {
                    for (position, size) in (0_u64..).zip(sizes) {
                        index.insert(run, expected + position, first + position, size);
                    }
                } else if index.runs.get(&run).is_some_and(|journal| journal.log_indices.is_empty()) {
                    index.runs.remove(&run);
                }
            })?;
            index.runs.entry(run).or_default().state = JournalState::Appending;
            appended
        };
        appended.await.map_err(|_| writer_stopped())?.map(drop)
    }

    async fn read(&self, run: RunId, from: u64, limit: usize) -> Result<Vec<Entry>> {
        let log_indices: Vec<u64> = {
            let index = self.index.locked();
            let log_indices =
                index.runs.get(&run).map(|journal| journal.log_indices.as_slice()).unwrap_or_default();
            let from = usize::try_from(from).unwrap_or(usize::MAX).min(log_indices.len());
            log_indices[from..].iter().take(limit).copied().collect()
        };
        let mut entries = Vec::with_capacity(log_indices.len());
        for (log_index, seq) in log_indices.into_iter().zip(from..) {
            // A record that was relocated in the meantime is looked up again. A pruned one ends the page.
            let Some(bytes) = self.read_record(run, seq, log_index)? else { break };
            entries.push(Entry { seq, body: bytes.slice(PREFIX_BYTES..) });
        }
        Ok(entries)
    }

    async fn last(&self, run: RunId) -> Result<Option<Entry>> {
        let length = self.index.locked().runs.get(&run).map_or(0, |journal| journal.log_indices.len() as u64);
        let Some(last) = length.checked_sub(1) else { return Ok(None) };
        Ok(self.read(run, last, 1).await?.pop())
    }

    async fn runs(&self, after: Option<RunId>, limit: usize) -> Result<Vec<RunId>> {
        let index = self.index.locked();
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let started = index.runs.range(range).filter(|(_, journal)| !journal.log_indices.is_empty());
        Ok(started.map(|(run, _)| *run).take(limit).collect())
    }

    async fn prune(&self, run: RunId) -> Result<()> {
        let tombstone = {
            let mut index = self.index.locked();
            let journal = index.runs.get(&run);
            check_idle(journal)?;
            if journal.is_none() {
                return Ok(());
            }
            let mut body = BytesMut::with_capacity(PREFIX_BYTES);
            encode_prefix(&mut body, KIND_TOMBSTONE, run, 0);
            let tombstone = self.write(vec![body.freeze()], move |index, written| {
                if written.is_ok() {
                    index.remove(run);
                } else {
                    index.set_state(run, JournalState::Idle);
                }
            })?;
            index.set_state(run, JournalState::Pruning);
            tombstone
        };
        tombstone.await.map_err(|_| writer_stopped())??;
        self.compact(|index| 2 * index.live_bytes + 4 * self.segment_bytes).await
    }
}

impl SegmentRunLog {
    fn read_record(&self, run: RunId, seq: u64, log_index: u64) -> Result<Option<Bytes>> {
        let is_expected =
            |bytes: &Bytes| parse_prefix(bytes).is_ok_and(|prefix| prefix == (KIND_RECORD, run, seq));
        if let Some(bytes) = self.log.read(log_index)?.filter(is_expected) {
            return Ok(Some(bytes));
        }
        let position = usize::try_from(seq).unwrap_or(usize::MAX);
        let moved =
            self.index.locked().runs.get(&run).and_then(|journal| journal.log_indices.get(position).copied());
        match moved {
            Some(moved) => Ok(self.log.read(moved)?.filter(is_expected)),
            None => Ok(None),
        }
    }
}

/// Rejects a run that has a write in flight.
fn check_idle(journal: Option<&JournalIndex>) -> Result<()> {
    match journal.map(|journal| journal.state) {
        None | Some(JournalState::Idle) => Ok(()),
        Some(JournalState::Appending) => Err(conflict("another append to the journal is in progress")),
        Some(JournalState::Pruning) => Err(conflict("the journal is being pruned")),
    }
}

fn conflict(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Conflict, "run_log.position", message)
}

fn writer_stopped() -> Error {
    Error::internal("the log's writer has stopped")
}

fn encode_prefix(out: &mut BytesMut, kind: u8, run: RunId, seq: u64) {
    out.put_u8(kind);
    out.put_slice(run.as_bytes());
    out.put_u64_le(seq);
}

fn encode_record(run: RunId, seq: u64, body: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(PREFIX_BYTES + body.len());
    encode_prefix(&mut out, KIND_RECORD, run, seq);
    out.put_slice(body);
    out.freeze()
}

/// Parses the kind, run id and sequence number of a record.
///
/// # Errors
/// Code `log.damaged` for a record kind of a newer release.
pub(super) fn parse_prefix(bytes: &[u8]) -> Result<(u8, RunId, u64)> {
    let parsed = || {
        let (kind, rest) = bytes.split_first()?;
        let (run, rest) = rest.split_first_chunk::<16>()?;
        let seq = u64::from_le_bytes(*rest.first_chunk()?);
        (*kind <= KIND_TOMBSTONE).then_some((*kind, RunId::from_u128(u128::from_be_bytes(*run)), seq))
    };
    parsed().ok_or_else(|| {
        let message = "the log contains a record kind that this release does not support";
        Error::new(ErrorKind::Internal, "log.damaged", message).with_hint("use a newer Kailash")
    })
}
