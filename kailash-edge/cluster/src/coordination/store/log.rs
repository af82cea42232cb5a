//! The Raft log on a [`SegmentLog`]: record `i` is entry `i`.
//!
//! Recent entries are also cached in memory, where replication reads them. Entries that are not durable yet are never
//! evicted.
//!
//! openraft requires that writes become durable in the order of its calls. Appends and truncations share the queue of the log,
//! and a vote waits until that queue is empty. Only a [purge] is exempt from that order.
//!
//! Appends wait while 32 MiB are queued. A full disk only delays the log and votes, and any other disk
//! failure stops the member. A start syncs every file, because a killed process may have left unsynced
//! writes.

mod purge;

use std::{
    collections::VecDeque,
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry,
    locks::MutexExt,
    log::{Disk, LogSettings, SegmentLog, disk_error},
};
use openraft::{
    LogState, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use tokio::task::JoinHandle;

use super::{
    ChecksummedFile, backlog::AppendBacklog, commit_mark::CommitMark, disk_full::DiskFullRetry, entry,
    io as io_error,
};
use crate::coordination::raft::{ElectionPause, Entry, LogId, Types, Vote};

/// The maximum size of the durable entries in the cache.
const MAX_CACHED_BYTES: usize = 1 << 20;
/// The maximum number of durable entries in the cache. A small entry uses twice the size of its record there.
const MAX_CACHED_ENTRIES: usize = 512;
/// The bytes in flight beyond which the next write waits. The log rejects jobs from 64 MiB on, which would be fatal.
const MAX_BACKLOG_BYTES: usize = 32 << 20;
/// The maximum size of one read for a lagging follower.
const MAX_READ_BYTES: usize = 1 << 20;

/// The Raft log of a member. Clones share the log.
#[derive(Clone)]
pub struct LogStore(Arc<Inner>);

struct Inner {
    log: SegmentLog,
    disk_full: DiskFullRetry,
    backlog: Arc<AppendBacklog>,
    election_pause: ElectionPause,
    state: Mutex<State>,
    // These files have their own locks, so that nothing else waits for their syncs.
    vote_file: Mutex<ChecksummedFile<Vote>>,
    purged_file: Mutex<ChecksummedFile<LogId>>,
    commit_mark: CommitMark,
    /// The task of the latest purge.
    purge_task: Mutex<Option<JoinHandle<()>>>,
}

struct State {
    vote: Option<Vote>,
    purged: Option<LogId>,
    /// The entry of the commit mark. After a crash, the log may lack it.
    committed: Option<LogId>,
    /// The index of the first retained entry, or of the next entry if the log is empty.
    first_index: u64,
    last: Option<LogId>,
    recent: VecDeque<(Entry, usize)>,
    recent_bytes: usize,
}

impl LogStore {
    /// Opens the log on `disk`, in segments of `segment_bytes`.
    ///
    /// # Errors
    /// Codes `log.damaged` and `sealed.damaged` if durable data is missing or damaged; code `format.newer`; storage
    /// failures.
    pub async fn open(disk: Arc<dyn Disk>, segment_bytes: u64) -> Result<Self> {
        let (vote_file, vote) = ChecksummedFile::open(Arc::clone(&disk), "vote")?;
        let (purged_file, purged) = ChecksummedFile::<LogId>::open(Arc::clone(&disk), "purged")?;
        let (commit_mark, committed) = CommitMark::open(&*disk)?;
        let settings = LogSettings {
            segment_bytes,
            wait_for_room: true,
            patience: Duration::ZERO,
            ..LogSettings::default()
        };
        let log = SegmentLog::open(disk, settings)?;
        let first_index = purged.map_or(0, |purged| purged.index + 1);
        if log.first() > first_index {
            let message =
                format!("the log starts at entry {}, but should start at {first_index}", log.first());
            return Err(Error::new(ErrorKind::Internal, "log.damaged", message).with_retry(Retry::Never));
        }
        if log.next() < first_index {
            // The power failed during a purge of the whole log.
            log.restart(first_index)?.await?;
        }
        let last = match log.next().checked_sub(1).filter(|last| *last >= first_index) {
            Some(last) => {
                log.read(last)?.map(|record| entry::decode(&record)).transpose()?.map(|entry| entry.log_id)
            }
            None => purged,
        };
        let recent = VecDeque::new();
        let recent_bytes = 0;
        let state = State { vote, purged, committed, first_index, last, recent, recent_bytes };
        Ok(Self(Arc::new(Inner {
            log,
            disk_full: DiskFullRetry::default(),
            backlog: Arc::default(),
            election_pause: ElectionPause::default(),
            state: Mutex::new(state),
            vote_file: Mutex::new(vote_file),
            purged_file: Mutex::new(purged_file),
            commit_mark,
            purge_task: Mutex::default(),
        })))
    }

    /// Returns whether the store has never had a vote or an entry.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let state = self.0.state.locked();
        state.vote.is_none() && state.last.is_none()
    }

    /// Returns the id of the last entry, once that is durable.
    pub(in crate::coordination) async fn last_durable(&self) -> io::Result<Option<LogId>> {
        let last = self.0.state.locked().last;
        self.0.wait_for_writer(self.0.backlog.drained()).await?;
        Ok(last)
    }

    /// Returns the id of the newest entry that this member has stored, or has known to be committed.
    pub(in crate::coordination) fn newest_known(&self) -> Option<LogId> {
        let state = self.0.state.locked();
        state.last.max(state.committed)
    }

    /// Returns the pause of elections that the writes of this log cause.
    pub(in crate::coordination) fn election_pause(&self) -> ElectionPause {
        self.0.election_pause.clone()
    }

    /// Returns whether entries or a vote wait for disk space.
    #[must_use]
    pub fn waits_for_space(&self) -> bool {
        self.0.log.is_blocked_on_full_disk() || self.0.disk_full.is_waiting()
    }

    /// Fails the writes that wait for disk space, so that the member can stop.
    pub fn close(&self) {
        self.0.disk_full.close();
    }

    /// Waits until no purge writes to the disk any more.
    pub(in crate::coordination) async fn wait_for_purges(&self) {
        self.0.wait_for_purges().await;
    }

    /// Returns the size of the log on disk, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.log.segments().iter().map(|(_, bytes)| bytes).sum()
    }
}

impl Inner {
    /// Waits for the writer of the log. Fails if the member stops while the writer waits for disk space.
    async fn wait_for_writer<T>(&self, written: impl Future<Output = Result<T>>) -> io::Result<T> {
        tokio::select! {
            biased;
            written = written => written.map_err(io_error),
            () = self.disk_full.closed_while(|| self.log.is_blocked_on_full_disk()) => {
                Err(io_error(disk_error(&io::ErrorKind::StorageFull.into(), "writing the log")))
            }
        }
    }

    /// Waits until the queue of the log accepts another job.
    async fn wait_for_queue(&self) -> io::Result<()> {
        self.wait_for_writer(self.backlog.wait_for_capacity(MAX_BACKLOG_BYTES)).await
    }

    /// Returns the last entry of the log that the commit mark proves to be committed.
    ///
    /// A majority can commit an entry before this member has written it, so the log may end before the mark. The
    /// entries of one leader form one sequence, so the mark also covers that leader's earlier entries.
    fn last_stored_commit(&self) -> Result<Option<LogId>> {
        let state = self.state.locked();
        let (Some(mark), Some(last)) = (state.committed, state.last) else { return Ok(None) };
        drop(state);

        let index = mark.index.min(last.index);
        let stored = self.read(index, index + 1, usize::MAX)?.pop().map(|entry| entry.log_id);
        Ok(stored.filter(|stored| stored.leader_id == mark.leader_id))
    }

    /// Reads the entries in `from..to` that fit into `max_bytes`, but at least one.
    fn read(&self, from: u64, to: u64, max_bytes: usize) -> Result<Vec<Entry>> {
        let (recent, from, cache_start) = {
            let state = self.state.locked();
            let from = from.max(state.first_index);
            let next = state.last.map_or(0, |last| last.index + 1);
            let to = to.min(next);
            let cache_start =
                state.recent.front().map_or(next, |(first, _)| first.log_id.index).clamp(from, to.max(from));
            let skipped = state
                .recent
                .front()
                .map_or(0, |(first, _)| cache_start - first.log_id.index.min(cache_start));
            let count = usize::try_from(to.saturating_sub(cache_start)).unwrap_or(usize::MAX);
            let skipped = usize::try_from(skipped).unwrap_or(usize::MAX);
            let recent: Vec<_> = state.recent.iter().skip(skipped).take(count).cloned().collect();
            (recent, from, cache_start)
        };
        let mut entries = Vec::new();
        let mut bytes = 0;
        for index in from..cache_start {
            let record = self.log.read(index)?.ok_or_else(|| {
                let message = format!("entry {index} is not in the log");
                Error::new(ErrorKind::Internal, "log.damaged", message).with_retry(Retry::Never)
            })?;
            if bytes > 0 && bytes + record.len() > max_bytes {
                return Ok(entries);
            }
            bytes += record.len();
            entries.push(entry::decode(&record)?);
        }
        for (entry, size) in recent {
            if bytes > 0 && bytes + size > max_bytes {
                break;
            }
            bytes += size;
            entries.push(entry);
        }
        Ok(entries)
    }
}

impl State {
    /// Caches entries that are being written. Only entries before index `durable` may be evicted.
    fn extend(&mut self, entries: Vec<(Entry, usize)>, durable: u64) {
        self.last = entries.last().map_or(self.last, |(entry, _)| Some(entry.log_id));
        self.recent_bytes += entries.iter().map(|(_, size)| size).sum::<usize>();
        self.recent.extend(entries);
        while (self.recent_bytes > MAX_CACHED_BYTES || self.recent.len() > MAX_CACHED_ENTRIES)
            && let Some((_, size)) = self.recent.pop_front_if(|(entry, _)| entry.log_id.index < durable)
        {
            self.recent_bytes -= size;
        }
    }

    /// Evicts the cached entries whose index matches `predicate`.
    fn evict(&mut self, predicate: impl Fn(u64) -> bool) {
        self.recent.retain(|(entry, _)| !predicate(entry.log_id.index));
        self.recent_bytes = self.recent.iter().map(|(_, size)| size).sum();
    }
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        let from = match range.start_bound() {
            Bound::Included(from) => *from,
            Bound::Excluded(before) => before + 1,
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(last) => last + 1,
            Bound::Excluded(to) => *to,
            Bound::Unbounded => u64::MAX,
        };
        self.0.read(from, to, usize::MAX).map_err(io_error)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.0.state.locked().vote)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.0.read(start, end, MAX_READ_BYTES).map_err(io_error)
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let state = self.0.state.locked();
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: state.last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let _pause = self.0.election_pause.for_vote();

        // openraft treats a saved vote as proof that all earlier entries are durable, and acknowledges them.
        self.0.wait_for_writer(self.0.backlog.drained()).await?;
        let inner = Arc::clone(&self.0);
        let vote = *vote;
        let store = move || {
            inner.vote_file.locked().store(&vote)?;
            inner.state.locked().vote = Some(vote);
            Ok(())
        };
        self.0.disk_full.run(store).await.map_err(io_error)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.0.state.locked().committed = committed;
        if let Some(committed) = committed {
            self.0.commit_mark.store(committed);
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.0.last_stored_commit().map_err(io_error)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        self.0.wait_for_queue().await?;
        let mut cached = Vec::new();
        let mut records = Vec::new();
        for entry in entries {
            let record = entry::encode(&entry).map_err(io_error)?;
            cached.push((entry, record.len()));
            records.push(record);
        }
        let first = cached.first().map(|(entry, _)| entry.log_id.index);
        let empty = self.0.state.locked().last.is_none();
        if let Some(first) = first.filter(|first| empty && *first != self.0.log.next()) {
            // No need to wait: the writer executes the restart before the append below.
            drop(self.0.log.restart(first).map_err(io_error)?);
            self.0.state.locked().first_index = first;
        }
        let pause = self.0.election_pause.for_entries();
        let backlog = Arc::clone(&self.0.backlog);
        let bytes = records.iter().map(Bytes::len).sum();
        backlog.add(bytes);
        let on_written = Box::new(move |written: Result<u64>| {
            let written = written.and_then(|at| match first {
                Some(first) if first != at => {
                    Err(Error::internal(format!("entry {first} was written as record {at}")))
                }
                _ => Ok(()),
            });
            callback.io_completed(written.clone().map_err(io_error));
            backlog.complete(bytes, written.err());
            drop(pause);
        });
        self.0.log.append_with(records, on_written).map_err(io_error)?;
        let durable = self.0.log.next();
        self.0.state.locked().extend(cached, durable);
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let _pause = self.0.election_pause.for_entries();
        self.0.wait_for_queue().await?;
        let from = last.map_or(0, |last| last.index + 1);
        {
            let mut state = self.0.state.locked();
            state.evict(|index| index >= from);
            state.last = last.min(state.last).max(state.purged);
        }
        let truncated = self.0.log.truncate(from).map_err(io_error)?;
        self.0.wait_for_writer(truncated).await.map(drop)
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.0.purge(upto).await
    }
}
