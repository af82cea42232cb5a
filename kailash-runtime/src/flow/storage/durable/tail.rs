//! The end of a ledger that uses a commit log: the records that are committed, but not yet in its own files.

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{
        Arc, Mutex,
        atomic::{
            AtomicBool, AtomicU64,
            Ordering::{AcqRel, Relaxed, Release},
        },
    },
};

use bytes::Bytes;
use kailash_core::{Result, locks::MutexExt, log::SegmentLog};

use super::{commit_log::FlowCommits, recovery::read_records, storage::append_all};

/// Starting the files again costs three syncs of about three blocks each, so fewer bytes are written although no reader
/// needs them.
const MIN_SKIPPED_BYTES: usize = 36 << 10;

pub(super) struct LedgerTail {
    pub(super) commits: Arc<FlowCommits>,
    /// The name of the ledger's folder.
    pub(super) name: Bytes,
    committed: Mutex<CommittedRecords>,
    /// The first record of the second segment. Nothing can be purged while an earlier one is needed.
    purgeable_from: AtomicU64,
    /// Only a reader sets it, because a ledger that is being opened has none yet, and seems to need nothing.
    is_purge_requested: AtomicBool,
    /// Whether it writes even the records that no reader needs.
    keeps_history: AtomicBool,
}

struct CommittedRecords {
    first: u64,
    records: VecDeque<Bytes>,
}

impl CommittedRecords {
    /// Forgets the records before `index`.
    fn advance_to(&mut self, index: u64) {
        while self.first < index && self.records.pop_front().is_some() {
            self.first += 1;
        }
    }
}

impl LedgerTail {
    pub(super) fn new(commits: Arc<FlowCommits>, name: Bytes, log: &SegmentLog) -> Self {
        let committed = Mutex::new(CommittedRecords { first: log.next(), records: VecDeque::new() });
        let purgeable_from = AtomicU64::new(second_segment(log));
        Self {
            commits,
            name,
            committed,
            purgeable_from,
            is_purge_requested: AtomicBool::new(false),
            keeps_history: AtomicBool::new(false),
        }
    }

    pub(super) fn keep_history(&self) {
        self.keeps_history.store(true, Relaxed);
    }

    pub(super) fn push(&self, record: Bytes) {
        self.committed.locked().records.push_back(record);
    }

    pub(super) fn get(&self, index: u64) -> Option<Bytes> {
        let committed = self.committed.locked();
        let position = usize::try_from(index.checked_sub(committed.first)?).ok()?;
        committed.records.get(position).cloned()
    }

    /// Reads the first records in `range`, until they have `max_bytes`. Blocks.
    pub(super) fn read(&self, log: &SegmentLog, range: Range<u64>, max_bytes: usize) -> Result<Vec<Bytes>> {
        let committed = self.committed.locked();
        let Some(skipped) = range.start.checked_sub(committed.first) else {
            let end = range.end.min(committed.first);
            drop(committed);
            return read_records(log, range.start..end, max_bytes);
        };

        let mut records = Vec::new();
        let mut bytes = 0;
        for (record, _) in
            committed.records.iter().skip(usize::try_from(skipped).unwrap_or(usize::MAX)).zip(range)
        {
            records.push(record.clone());
            bytes += record.len();
            if bytes >= max_bytes {
                break;
            }
        }
        Ok(records)
    }

    /// Asks for a purge if a whole segment lies before `first_needed`.
    pub(super) fn request_purge(&self, first_needed: u64) {
        if first_needed >= self.purgeable_from.load(Relaxed) {
            self.is_purge_requested.store(true, Release);
            self.commits.request_purge();
        }
    }

    /// Returns whether a purge has been asked for since the last call.
    pub(super) fn take_purge_request(&self) -> bool {
        self.is_purge_requested.swap(false, AcqRel)
    }

    /// Blocks.
    pub(super) fn purge(&self, log: &SegmentLog, first_needed: u64) -> Result<()> {
        if first_needed >= self.purgeable_from.load(Relaxed) {
            pollster::block_on(log.purge(first_needed)?)?;
            self.purgeable_from.store(second_segment(log), Relaxed);
        }
        Ok(())
    }

    /// Writes the records to `log`, except perhaps those before `first_needed`. Blocks.
    ///
    /// # Errors
    /// Storage errors. The records that were not written stay here.
    pub(super) fn spill(&self, log: &SegmentLog, first_needed: impl FnOnce() -> u64) -> Result<()> {
        let committed = self.committed.locked();
        let first = committed.first;
        let records = Vec::from(committed.records.clone());
        drop(committed);
        if records.is_empty() {
            return Ok(());
        }

        let first_needed = first_needed().min(first + records.len() as u64 - 1);
        let unneeded = usize::try_from(first_needed.saturating_sub(first)).unwrap_or(0);
        // A restart that has failed may have left an empty file, which only one at the same index replaces.
        let is_restarting = log.next() != first;
        let may_skip = !is_restarting && !self.keeps_history.load(Relaxed);
        let skipped =
            if may_skip && total_bytes(&records[..unneeded]) >= MIN_SKIPPED_BYTES { unneeded } else { 0 };
        if is_restarting || skipped > 0 {
            let next = first + skipped as u64;
            self.committed.locked().advance_to(next);
            pollster::block_on(log.restart(next)?)?;
        } else {
            self.purge(log, first_needed)?;
        }

        let appended = append_all(log, &records[skipped..]);
        self.committed.locked().advance_to(log.next());
        self.purgeable_from.store(second_segment(log), Relaxed);
        appended
    }
}

fn total_bytes(records: &[Bytes]) -> usize {
    records.iter().map(Bytes::len).sum()
}

fn second_segment(log: &SegmentLog) -> u64 {
    match log.segments().get(1) {
        Some((first, _)) => *first,
        None => u64::MAX,
    }
}
