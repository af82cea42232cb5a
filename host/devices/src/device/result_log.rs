//! The result log: a segment log of records, bounded by bytes, with a cursor up to which the hub has them.
//!
//! ```text
//! first              cursor                 next
//!   │ delivered, retained │ outbox: undelivered │
//! ```
//! Each record starts with the number of results up to it, so that any range is counted by reading two records. The
//! memory does not grow with the log, apart from four bytes a record in the segment log.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::{BufMut as _, Bytes};
use futures_util::FutureExt;
use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId,
    exec::{Clock as _, SystemClock, Timestamp},
    locks::MutexExt,
    log::{Appended, Folder, LogSettings, SegmentLog},
    value,
};
use kailash_host_base::{
    config::{EdgeSection, OutboxPolicy},
    unusable_files::UnusableFiles,
};
use tokio::sync::{Notify, Semaphore};

use super::{cursor::DeliveryCursor, paged_disk::PagedDisk, results::IdRanges, salvage};
use crate::uplink::{DeviceRecord, LogPosition, RecordContent, RecordKind};

/// Space is freed by whole segments, and each has an open file.
const SEGMENTS: u64 = 256;
const SEGMENT_BYTES_RANGE: (u64, u64) = (64 << 10, 64 << 20);

/// The size of a record's header in the segment log, and of its number.
const OVERHEAD_BYTES: u64 = 24 + 8;

/// Less than the segment log's own limit, at which it would also refuse the deletions that free a full disk.
const MAX_QUEUED_BYTES: u32 = 32 << 20;

/// The bit of a record's number that marks a dead letter which is sent again.
const REPEATED: u64 = 1 << 63;

/// The number of undelivered records at which a sync starts before its time.
pub(super) const BACKLOG_RECORDS: u64 = 4096;

pub(super) struct ResultLog {
    log: SegmentLog,
    max_bytes: u64,
    segment_bytes: u64,
    policy: OutboxPolicy,
    /// The number of results once all queued records are written.
    results: Mutex<u64>,
    /// One permit for each byte that may wait for the disk.
    queue: Semaphore,
    /// The first damage that a read has found.
    damage: OnceLock<Error>,
    /// The size of the log, including queued records.
    bytes: AtomicU64,
    cursor: Mutex<DeliveryCursor>,
    /// The cursor as its file has it.
    pub(super) saved_cursor: Mutex<DeliveryCursor>,
    pub(super) cursor_folder: PathBuf,
    /// Serializes deletions, so that dropped results are counted once.
    pub(super) deleting: tokio::sync::Mutex<()>,
    pub(super) id_ranges: IdRanges,
    /// Notified while the outbox has a backlog, or holds space on a full disk.
    pub(super) backlog: Notify,
}

/// A record as it is stored.
pub(super) struct LoggedRecord {
    pub(super) id: RunId,
    pub(super) kind: RecordKind,
    pub(super) at: Timestamp,
    /// The number of results up to and including this record.
    pub(super) results: u64,
    pub(super) is_repeated: bool,
    /// The encoded [`DeviceRecord`].
    pub(super) encoded: Bytes,
}

impl LoggedRecord {
    pub(super) fn parse(body: &Bytes) -> Result<Self> {
        let number = body.first_chunk().map_or(0, |number| u64::from_le_bytes(*number));
        let encoded = body.slice(body.len().min(8)..);
        let (id, kind, at) = DeviceRecord::peek(&encoded)?;
        Ok(Self { id, kind, at, results: number & !REPEATED, is_repeated: number & REPEATED != 0, encoded })
    }
}

impl ResultLog {
    /// Opens the log in `folder`, and salvages it if it is damaged. Blocks.
    pub(super) fn open(
        folder: &Path,
        section: &EdgeSection,
        cursor_folder: PathBuf,
        unusable: &UnusableFiles,
    ) -> Result<Self> {
        let cursor = DeliveryCursor::load(&cursor_folder, unusable)?;
        let max_bytes = section.outbox_mb << 20;
        let segment_bytes = (max_bytes / SEGMENTS).clamp(SEGMENT_BYTES_RANGE.0, SEGMENT_BYTES_RANGE.1);
        let open = |path: &Path, wait_for_room| {
            SegmentLog::open(
                PagedDisk(Folder::open(path)?),
                LogSettings { segment_bytes, wait_for_room, ..LogSettings::default() },
            )
        };
        let log = salvage::open_or_salvage(&folder.join("log"), open, unusable)?;
        let this = Self {
            results: Mutex::default(),
            bytes: AtomicU64::new(log.segments().iter().map(|(_, bytes)| bytes).sum()),
            log,
            queue: Semaphore::new(MAX_QUEUED_BYTES as usize),
            damage: OnceLock::new(),
            max_bytes,
            segment_bytes,
            policy: section.when_full,
            cursor: Mutex::new(cursor),
            saved_cursor: Mutex::new(cursor),
            cursor_folder,
            deleting: tokio::sync::Mutex::default(),
            id_ranges: IdRanges::default(),
            backlog: Notify::new(),
        };
        *this.results.locked() = this.last()?.map_or(0, |last| last.results);
        // The log may be older than the cursor, if it was restored or salvaged.
        this.set_delivered(this.locate(cursor.delivered)?.unwrap_or(0))?;
        this.revert_unfinished_drop()?;
        Ok(this)
    }

    /// Appends an encoded record, and returns when it is durable. Waits while the disk is full.
    pub(super) async fn append(self: &Arc<Self>, encoded: &[u8], is_repeated: bool) -> Result<()> {
        if self.needs_room() {
            // Boxed, because few appends take this branch.
            self.make_room().boxed().await?;
        }
        let bytes = u32::try_from(encoded.len()).unwrap_or(u32::MAX).min(MAX_QUEUED_BYTES);
        let _queued =
            self.queue.acquire_many(bytes).await.map_err(|error| Error::internal(error.to_string()))?;
        let index = self.enqueue(encoded, is_repeated)?.await?;
        if index.saturating_sub(self.delivered()) >= BACKLOG_RECORDS {
            self.backlog.notify_one();
        }
        Ok(())
    }

    fn enqueue(&self, encoded: &[u8], is_repeated: bool) -> Result<Appended> {
        let is_result = DeviceRecord::peek(encoded)?.1 == RecordKind::Result;
        let mut body = Vec::with_capacity(8 + encoded.len());
        let mut queued = self.results.locked();
        let results = *queued + u64::from(is_result);
        body.put_u64_le(if is_repeated { results | REPEATED } else { results });
        body.put_slice(encoded);
        let appended = self.log.append(vec![body.into()])?;
        *queued = results;
        self.bytes.fetch_add(encoded.len() as u64 + OVERHEAD_BYTES, Ordering::Relaxed);
        Ok(appended)
    }

    /// The last segment may grow by its preallocated space.
    fn needs_room(&self) -> bool {
        self.bytes() + self.segment_bytes > self.max_bytes
    }

    /// Deletes the oldest segments: delivered ones, and undelivered ones if the policy allows it.
    async fn make_room(self: &Arc<Self>) -> Result<()> {
        let _deleting = self.deleting.lock().await;
        while self.needs_room()
            && let Some(&(second, _)) = self.log.segments().get(1)
        {
            let delivered = self.delivered();
            if second > delivered && self.policy == OutboxPolicy::RejectRuns {
                break;
            }
            let dropped = self.results_between(self.first_unconfirmed()?, second);
            if dropped > 0 {
                self.drop_segment(second, dropped).await?;
            } else {
                self.delete_segments(second).await?;
            }
        }
        Ok(())
    }

    /// Deletes the segment before `end`. Its `dropped` results are counted durably first, so that no crash hides them.
    async fn drop_segment(self: &Arc<Self>, end: u64, dropped: u64) -> Result<()> {
        self.revert_unfinished_drop()?;
        let position = self.position(end)?;
        self.update_cursor(|cursor| {
            cursor.dropped_results += dropped;
            cursor.last_drop = Some((position, dropped));
        });
        self.save_cursor().await;
        self.delete_segments(end).await?;
        // A full disk has room for the cursor only now.
        self.save_cursor().await;
        self.report_drop(dropped)
    }

    /// Takes back the count of the last drop if its segment is still there.
    fn revert_unfinished_drop(&self) -> Result<()> {
        if let Some((end, dropped)) = self.cursor().last_drop
            && self.locate(end)?.is_some()
        {
            self.update_cursor(|cursor| {
                cursor.dropped_results = cursor.dropped_results.saturating_sub(dropped);
                cursor.last_drop = None;
            });
        }
        Ok(())
    }

    /// Queues an alert about undelivered results that were given up and counted.
    pub(super) fn report_drop(&self, dropped: u64) -> Result<()> {
        let total = self.cursor().dropped_results;
        tracing::warn!(
            target: "kailash::host::device::result_log",
            dropped,
            total,
            "undelivered results were dropped for lack of room; raise `edge.outbox_mb`"
        );
        let notice = value!({"event": "results_dropped", "results": dropped, "total": total});
        let id = RunId::generate();
        let at = SystemClock::default().now();
        let record = DeviceRecord { id, at, content: RecordContent::Alert(notice) };
        // Waiting for a full disk here would hold up the upload that frees it.
        self.enqueue(&record.encode()?, false).map(drop)
    }

    /// Deletes the segments before the record `to`, and the last one too if `to` is the end.
    pub(super) async fn delete_before(&self, to: u64) -> Result<()> {
        let _deleting = self.deleting.lock().await;
        let new_first = if to == self.next() { to } else { self.log.left_by_purge(to) };
        if new_first > self.first() {
            self.delete_segments(to).await?;
        }
        Ok(())
    }

    async fn delete_segments(&self, to: u64) -> Result<()> {
        let segments = self.log.segments();
        let first = self.log.purge_including_last(to)?.await?;
        let freed: u64 = segments.iter().filter(|(start, _)| *start < first).map(|(_, bytes)| bytes).sum();
        // The headers of new segments were not counted.
        self.bytes.fetch_sub(freed.min(self.bytes()), Ordering::Relaxed);
        Ok(())
    }

    /// Fails if the policy rejects new runs and undelivered records fill the log.
    pub(super) fn check_room(&self) -> Result<()> {
        if self.policy != OutboxPolicy::RejectRuns || !self.needs_room() {
            return Ok(());
        }
        let delivered = self.delivered();
        if delivered == self.next() || self.log.left_by_purge(delivered) > self.first() {
            return Ok(());
        }
        let message =
            format!("the outbox is full: {} results wait for the hub", self.results_from(delivered));
        Err(Error::new(ErrorKind::Unavailable, "outbox.full", message)
            .with_retry(Retry::After(Duration::from_secs(10)))
            .with_hint("sync the device, raise `edge.outbox_mb`, or set `edge.when_full` to `drop_oldest`"))
    }

    /// Reads the record `index`, if the log has it. Blocks.
    pub(super) fn read(&self, index: u64) -> Result<Option<LoggedRecord>> {
        let body = self.log.read(index).inspect_err(|error| {
            if matches!(error.code(), "log.damaged" | "log.io") {
                self.damage.get_or_init(|| error.clone().with_hint("the next start salvages the result log"));
            }
        });
        body?.as_ref().map(LoggedRecord::parse).transpose()
    }

    /// Returns the error after which the log must be opened again, if there was one.
    pub(super) fn fatal_error(&self) -> Option<Error> {
        self.log.broken().or_else(|| self.damage.get().cloned())
    }

    /// Calls `visit` with the index and the id of each record in `from..to`. Blocks.
    pub(super) fn scan_ids(&self, from: u64, to: u64, mut visit: impl FnMut(u64, RunId)) -> Result<()> {
        self.scan(from, to, |index, encoded| DeviceRecord::peek(encoded).map(|(id, ..)| visit(index, id)))
    }

    /// Calls `visit` with the index of each record in `from..to`, and its encoded [`DeviceRecord`]. Blocks.
    pub(super) fn scan(
        &self,
        from: u64,
        to: u64,
        mut visit: impl FnMut(u64, &[u8]) -> Result<()>,
    ) -> Result<()> {
        self.log.scan(from, to, |index, body| visit(index, body.get(8..).unwrap_or_default()))
    }

    fn last(&self) -> Result<Option<LoggedRecord>> {
        self.next().checked_sub(1).map_or(Ok(None), |index| self.read(index))
    }

    /// Returns the position before the record `index`, or before the first one if that is later.
    pub(super) fn position(&self, index: u64) -> Result<LogPosition> {
        let previous = index.checked_sub(1).map_or(Ok(None), |previous| self.read(previous))?;
        Ok(match previous {
            Some(previous) => LogPosition { next: index, last: Some(previous.id) },
            None => LogPosition { next: self.first(), last: None },
        })
    }

    /// Returns the index of `position` if it belongs to this log's history.
    pub(super) fn locate(&self, position: LogPosition) -> Result<Option<u64>> {
        Ok((self.position(position.next)? == position).then_some(position.next))
    }

    /// Returns the number of stored results from the record `index` on.
    pub(super) fn results_from(&self, index: u64) -> u64 {
        self.results_between(index, self.next())
    }

    /// Returns the number of stored results among the records `start..end`.
    pub(super) fn results_between(&self, start: u64, end: u64) -> u64 {
        if start >= end {
            return 0;
        }
        let Ok(Some(from)) = self.read(start.max(self.first())) else { return 0 };
        let Ok(Some(last)) = self.read(end - 1) else { return 0 };
        last.results.saturating_sub(from.results) + u64::from(from.kind == RecordKind::Result)
    }

    pub(super) fn time_at(&self, index: u64) -> Option<Timestamp> {
        self.read(index).ok().flatten().map(|record| record.at)
    }

    pub(super) fn cursor(&self) -> DeliveryCursor {
        *self.cursor.locked()
    }

    pub(super) fn update_cursor(&self, change: impl FnOnce(&mut DeliveryCursor)) -> DeliveryCursor {
        let mut cursor = self.cursor.locked();
        change(&mut cursor);
        *cursor
    }

    /// Returns the index of the first undelivered record. It may have been dropped.
    pub(super) fn delivered(&self) -> u64 {
        self.cursor.locked().delivered.next
    }

    pub(super) fn set_delivered(&self, index: u64) -> Result<()> {
        let position = self.position(index)?;
        self.update_cursor(|cursor| cursor.delivered = position);
        Ok(())
    }

    pub(super) fn expect_hub(&self) {
        self.update_cursor(|cursor| cursor.expects_hub = true);
    }

    pub(super) fn segment_log(&self) -> &SegmentLog {
        &self.log
    }

    pub(super) fn first(&self) -> u64 {
        self.log.first()
    }

    pub(super) fn next(&self) -> u64 {
        self.log.next()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn max_bytes(&self) -> u64 {
        self.max_bytes
    }

    pub(super) fn is_disk_full(&self) -> bool {
        self.log.is_blocked_on_full_disk()
    }
}
