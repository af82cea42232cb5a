//! The desired state in a log on one disk, for the many devices of a hub.
//!
//! Each write appends one entry and becomes visible when that is durable. Concurrent writes share a sync. To compact
//! the log, the store appends the live records of the oldest segment again and deletes that segment (M. Rosenblum and
//! J. Ousterhout, "The Design and Implementation of a Log-Structured File System", 1992). A crash in between only leaves
//! duplicates, and no write waits for more than one segment to be copied.

use std::{
    num::NonZeroUsize,
    sync::{Arc, Mutex},
};

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{
    Error, Result,
    locks::MutexExt,
    log::{Disk, LogSettings, SegmentLog},
};
use tokio::sync::{Notify, oneshot};

use super::{
    DesiredRecord, DesiredState, DesiredStore, RecordChange, RecordKey, Revised, local_entry,
    local_index::RecordIndex, stale_write,
};

/// An upper bound of the bytes that the log adds to an entry.
const ENTRY_OVERHEAD: u64 = 32;

/// The limits of a [`LocalStore`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LocalStoreSettings {
    /// The size of a segment of the log. The log is compacted when it exceeds twice its live records plus two segments.
    pub segment_bytes: u64,
    /// The number of recent changes that readers can catch up with. A slower reader must load all records again.
    pub history: NonZeroUsize,
}

impl Default for LocalStoreSettings {
    fn default() -> Self {
        Self { segment_bytes: 1 << 20, history: NonZeroUsize::MIN.saturating_add(4095) }
    }
}

/// The desired state on the disk of one process. All records are also in memory.
///
/// A key has at most 500 bytes and a record at most 1 MiB; other writes fail with `desired.record`.
pub struct LocalStore {
    log: SegmentLog,
    shared: Arc<SharedIndex>,
    settings: LocalStoreSettings,
    /// Held from the check of an entry until it is queued, so that the log has the entries in the order of their checks.
    /// The lock of the index cannot serve for that: a [runner](Disk::runner) may apply an entry before `append` returns.
    queueing: Mutex<()>,
    compaction: tokio::sync::Mutex<()>,
}

/// What the store shares with the writer of its log. That writer applies the entries, so a cancelled call cannot leave
/// the memory behind the disk.
struct SharedIndex {
    index: Mutex<RecordIndex>,
    /// Notified after each write, also after one that failed.
    settled: Notify,
}

type AppendResult = oneshot::Receiver<Result<()>>;

impl LocalStore {
    /// Opens the store on `disk`, and blocks while it reads the log. A write that a crash has torn is dropped.
    ///
    /// # Errors
    /// Code `log.damaged` if acknowledged writes are damaged, `format.newer` for the store of a later release,
    /// `log.settings`, or a storage failure.
    pub fn open(disk: impl Disk + 'static, settings: LocalStoreSettings) -> Result<Self> {
        let log = SegmentLog::open(
            disk,
            LogSettings { segment_bytes: settings.segment_bytes, ..LogSettings::default() },
        )?;
        let mut index = RecordIndex::default();
        log.scan(log.first(), log.next(), |at, bytes| {
            index.apply(at, bytes.len(), local_entry::decode(at, bytes)?);
            Ok(())
        })?;
        index.start_history(log.next());
        let shared = Arc::new(SharedIndex { index: Mutex::new(index), settled: Notify::new() });
        Ok(Self {
            log,
            shared,
            settings,
            queueing: Mutex::default(),
            compaction: tokio::sync::Mutex::default(),
        })
    }

    async fn write(&self, change: RecordChange, expected: Option<u64>) -> Result<()> {
        let entry = local_entry::encode_checked(&change)?;
        let appended = loop {
            let settled = self.shared.settled.notified();
            match self.enqueue(&change, &entry, expected)? {
                Some(appended) => break appended,
                None => settled.await,
            }
        };
        let result = finish(appended).await;
        // Also after a failure, because it may free a full disk.
        if let Err(error) = self.compact().await {
            tracing::warn!(target: "kailash_edge::desired", %error, "cannot compact the desired state; the next write tries again");
        }
        result
    }

    /// Queues a write. Returns `None` while another write of the record is in flight, because that one may still fail.
    fn enqueue(
        &self,
        change: &RecordChange,
        entry: &Bytes,
        expected: Option<u64>,
    ) -> Result<Option<AppendResult>> {
        let _in_order = self.queueing.locked();
        let key = &change.0;
        let mut index = self.shared.index.locked();
        if index.in_flight.contains(key) {
            return Ok(None);
        }
        if index.records.get(key).map(|record| record.revision) != expected {
            return Err(stale_write(key));
        }
        index.in_flight.insert(key.clone());
        drop(index);
        let change = change.clone();
        let bytes = entry.len();
        let history = self.settings.history.get();
        let appended = self.append(vec![entry.clone()], move |index, at| {
            index.in_flight.remove(&change.0);
            if let Some(at) = at {
                index.remember(at, change.clone(), history);
                index.apply(at, bytes, change);
            }
        });
        if appended.is_err() {
            self.shared.index.locked().in_flight.remove(key);
        }
        appended.map(Some)
    }

    /// Queues `entries`. `settle` gets the index of the first one, or `None` after a failure.
    fn append(
        &self,
        entries: Vec<Bytes>,
        settle: impl FnOnce(&mut RecordIndex, Option<u64>) + Send + 'static,
    ) -> Result<AppendResult> {
        let shared = Arc::clone(&self.shared);
        let (sender, receiver) = oneshot::channel();
        let callback = move |first: Result<u64>| {
            settle(&mut shared.index.locked(), first.as_ref().ok().copied());
            shared.settled.notify_waiters();
            // Sending only fails if the call was cancelled.
            drop(sender.send(first.map(drop)));
        };
        self.log.append_with(entries, Box::new(callback))?;
        Ok(receiver)
    }

    /// Frees the oldest segments if the log is too large.
    async fn compact(&self) -> Result<()> {
        let Ok(_alone) = self.compaction.try_lock() else { return Ok(()) };
        // First, because the copies need space.
        self.purge().await?;
        let segments = self.log.segments();
        let live_bytes = {
            let index = self.shared.index.locked();
            index.live_bytes() + ENTRY_OVERHEAD * index.records.len() as u64
        };
        let log_bytes: u64 = segments.iter().map(|(_, bytes)| bytes).sum();
        let is_too_large = log_bytes > 2 * (live_bytes + self.settings.segment_bytes);
        if let Some((second_start, _)) = segments.get(1).filter(|_| is_too_large)
            && let Some(copied) = self.copy_records_before(*second_start)?
        {
            finish(copied).await?;
            self.purge().await?;
        }
        Ok(())
    }

    /// Deletes the segments before the oldest live entry.
    async fn purge(&self) -> Result<()> {
        let first_live = self.shared.index.locked().first_live();
        if self.log.left_by_purge(first_live) > self.log.first() {
            self.log.purge(first_live)?.await?;
        }
        Ok(())
    }

    /// Queues copies of the live entries before `end`, if there are any. Readers do not see them as changes.
    fn copy_records_before(&self, end: u64) -> Result<Option<AppendResult>> {
        let _in_order = self.queueing.locked();
        let records = self.shared.index.locked().live_before(end);
        if records.is_empty() {
            return Ok(None);
        }
        let entries = records.iter().map(local_entry::encode).collect::<Result<Vec<_>>>()?;
        let sizes: Vec<_> = entries.iter().map(Bytes::len).collect();
        let copied = self.append(entries, move |index, first| {
            let Some(first) = first else { return };
            for ((record, bytes), at) in records.into_iter().zip(sizes).zip(first..) {
                index.apply(at, bytes, record);
            }
        });
        copied.map(Some)
    }
}

async fn finish(appended: AppendResult) -> Result<()> {
    appended.await.unwrap_or_else(|_| Err(Error::internal("the writer of the desired state has stopped")))
}

#[async_trait]
impl DesiredStore for LocalStore {
    async fn load(&self) -> Result<(DesiredState, u64)> {
        let index = self.shared.index.locked();
        Ok((index.records.clone(), index.next()))
    }

    async fn changes(&self, position: u64) -> Result<(Vec<RecordChange>, u64)> {
        loop {
            let settled = self.shared.settled.notified();
            let (changes, next) = {
                let index = self.shared.index.locked();
                (index.changes_from(position)?, index.next())
            };
            if !changes.is_empty() {
                return Ok((changes, next));
            }
            settled.await;
        }
    }

    async fn put(&self, record: &DesiredRecord, expected: Option<u64>) -> Result<u64> {
        let revision = expected.unwrap_or(0).saturating_add(1);
        self.write((record.key.clone(), Some(Revised::new(revision, record.clone()))), expected).await?;
        Ok(revision)
    }

    async fn delete(&self, key: &RecordKey, expected: u64) -> Result<()> {
        self.write((key.clone(), None), Some(expected)).await
    }
}
