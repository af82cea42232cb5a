//! The public API of the log: [`SegmentLog`] and its settings.

use std::{
    collections::VecDeque,
    future::Future,
    ops::Range,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll},
    thread::{self, JoinHandle},
    time::Duration,
};

use bytes::Bytes;
use futures_channel::oneshot;

use super::{
    disk::{Disk, disk_error},
    preallocation::Preallocation,
    queue::{JobCallback, JobQueue, PurgeRange, WriterJob},
    record,
    recovery::recover,
    runner::ScheduledWriter,
    segment::{READ_BYTES, RecordSpan, Segment},
    write_meter::WriteMeter,
    writer::LogWriter,
};
use crate::{Error, Result, locks::MutexExt};

/// Settings of a [`SegmentLog`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSettings {
    /// The size in bytes at which a new segment is started. Space is freed by whole segments.
    pub segment_bytes: u64,
    /// Whether writes block while the disk is full and resume when space is free. If false, they fail.
    pub wait_for_room: bool,
    /// The group commit delay: how long the writer may wait for as many appends as its last batch had. This helps when
    /// many concurrent callers append again after each acknowledgement. It does not help a caller that appends without
    /// waiting.
    pub patience: Duration,
    /// Whether the log rejects all writes after one append has failed. Use it if you append without waiting and each
    /// record depends on the previous ones.
    pub without_gaps: bool,
}

impl Default for LogSettings {
    fn default() -> Self {
        Self {
            segment_bytes: 8 << 20,
            wait_for_room: false,
            patience: Duration::from_millis(2),
            without_gaps: false,
        }
    }
}

impl LogSettings {
    /// Validates the settings.
    ///
    /// # Errors
    /// Kind `Invalid`, code `log.settings`.
    pub fn validate(&self) -> Result<()> {
        if (1..=1 << 30).contains(&self.segment_bytes) {
            return Ok(());
        }
        Err(Error::invalid("log.settings", "segment_bytes must be from 1 to 2^30"))
    }
}

pub(super) struct LogState {
    pub(super) segments: VecDeque<Segment>,
    pub(super) base: u64,
    /// The error that makes the log reject all writes.
    pub(super) broken: Option<Error>,
    /// Whether the writer is waiting for free disk space.
    pub(super) is_blocked: bool,
    pub(super) preallocation: Preallocation,
}

pub(super) struct SharedLog {
    pub(super) disk: Box<dyn Disk>,
    pub(super) settings: LogSettings,
    pub(super) queue: JobQueue,
    pub(super) meter: WriteMeter,
    state: Mutex<LogState>,
}

impl SharedLog {
    pub(super) fn lock(&self) -> MutexGuard<'_, LogState> {
        self.state.locked()
    }

    /// Returns the index of the next record.
    pub(super) fn next(&self) -> u64 {
        let state = self.lock();
        state.segments.back().map_or(state.base, Segment::next)
    }
}

/// A durable log of records. It has a writer thread, unless its disk provides a [`Runner`](super::Runner). Dropping the
/// log writes the queued records and stops the thread.
pub struct SegmentLog {
    shared: Arc<SharedLog>,
    writer: WriterHandle,
}

/// The writer of a log: on its own thread, or scheduled by a runner.
enum WriterHandle {
    Thread(Option<JoinHandle<()>>),
    Scheduled(Arc<ScheduledWriter>),
}

impl SegmentLog {
    /// Opens the log on `disk` and truncates a torn tail.
    ///
    /// # Errors
    /// Code `log.damaged` if acknowledged records are missing, code `format.newer` for segments of a newer version, or
    /// a storage failure.
    pub fn open(disk: impl Disk + 'static, settings: LogSettings) -> Result<Self> {
        settings.validate()?;
        let recovered = recover(&disk)?;
        let state = Mutex::new(LogState {
            segments: recovered.segments,
            base: recovered.base,
            broken: None,
            is_blocked: false,
            preallocation: Preallocation::default(),
        });
        let runner = disk.runner();
        let shared = Arc::new(SharedLog {
            disk: Box::new(disk),
            settings,
            queue: JobQueue::default(),
            meter: WriteMeter::new(),
            state,
        });
        let writer = LogWriter::new(Arc::clone(&shared));
        if let Some(runner) = runner {
            return Ok(Self {
                shared,
                writer: WriterHandle::Scheduled(ScheduledWriter::new(writer, runner)),
            });
        }
        let thread = thread::Builder::new().name("kailash-log".into()).spawn(move || writer.run());
        let handle = thread.map_err(|error| disk_error(&error, "spawning the log's writer thread"))?;
        Ok(Self { shared, writer: WriterHandle::Thread(Some(handle)) })
    }

    /// Chooses what later records overwrite. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn with_preallocation(self, preallocation: Preallocation) -> Self {
        self.shared.lock().preallocation = preallocation;
        self
    }

    /// Returns the count of what the disk writes for this log. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn write_meter(&self) -> &WriteMeter {
        &self.shared.meter
    }

    /// Appends `records` consecutively. The future resolves to the index of the first record when all are durable.
    /// Dropping it does not cancel the append. After a power loss during the append, only a prefix of the records may
    /// survive.
    ///
    /// # Errors
    /// Kind `Limit` for a record over 16 MiB (`log.record`) and while the queue is full (`log.busy`). The future fails
    /// with `log.full` while the disk is full, and with `log.broken` after any other disk failure.
    pub fn append(&self, records: Vec<Bytes>) -> Result<Appended> {
        records.iter().try_for_each(|body| record::check_size(body))?;
        self.job(|callback| WriterJob::Append { records, callback })
    }

    /// Like [`SegmentLog::append`], but passes the result to `callback`. The callback runs on the writer and must not
    /// block.
    ///
    /// # Errors
    /// The errors of [`SegmentLog::append`]. `callback` is then not called.
    pub fn append_with(&self, records: Vec<Bytes>, callback: JobCallback) -> Result<()> {
        records.iter().try_for_each(|body| record::check_size(body))?;
        self.push(WriterJob::Append { records, callback })
    }

    /// Deletes the records from index `from` on. The future resolves to the index of the next record when the deletion
    /// is durable.
    ///
    /// # Errors
    /// The errors of [`SegmentLog::append`].
    pub fn truncate(&self, from: u64) -> Result<Appended> {
        self.job(|callback| WriterJob::Truncate { from, callback })
    }

    /// Deletes the segments that contain only records before `to`. The future resolves to the first remaining index.
    ///
    /// # Errors
    /// The errors of [`SegmentLog::append`].
    pub fn purge(&self, to: u64) -> Result<Appended> {
        self.job(|callback| WriterJob::Purge { range: PurgeRange { to, includes_last: false }, callback })
    }

    /// Like [`SegmentLog::purge`], but also deletes the last segment if it ends at `to`, even while appends wait for a
    /// full disk. After a power loss during that deletion, the log may be empty and start at index 0.
    ///
    /// # Errors
    /// The errors of [`SegmentLog::append`].
    pub fn purge_including_last(&self, to: u64) -> Result<Appended> {
        self.job(|callback| WriterJob::Purge { range: PurgeRange { to, includes_last: true }, callback })
    }

    /// Deletes all records and restarts at index `next`. The future resolves to `next` when the change is durable.
    /// After a power loss before that, the log has consecutive records or none.
    ///
    /// # Errors
    /// The errors of [`SegmentLog::append`].
    pub fn restart(&self, next: u64) -> Result<Appended> {
        self.job(|callback| WriterJob::Restart { next, callback })
    }

    fn job(&self, job: impl FnOnce(JobCallback) -> WriterJob) -> Result<Appended> {
        let (sender, receiver) = oneshot::channel();
        // Sending only fails if the caller dropped the future.
        self.push(job(Box::new(move |result| drop(sender.send(result)))))?;
        Ok(Appended(receiver))
    }

    fn push(&self, job: WriterJob) -> Result<()> {
        self.shared.queue.push(job)?;
        if let WriterHandle::Scheduled(scheduled) = &self.writer {
            scheduled.wake();
        }
        Ok(())
    }

    /// Returns the error of a write that left the disk in an unknown state, if there was one. The log then rejects
    /// writes until it is reopened.
    #[must_use]
    pub fn broken(&self) -> Option<Error> {
        self.shared.lock().broken.clone()
    }

    /// Returns whether the writer is waiting for free disk space; see [`LogSettings::wait_for_room`].
    #[must_use]
    pub fn is_blocked_on_full_disk(&self) -> bool {
        self.shared.lock().is_blocked
    }

    /// Returns the index of the first stored record, or the next index if the log is empty.
    #[must_use]
    pub fn first(&self) -> u64 {
        let state = self.shared.lock();
        state.segments.front().map_or(state.base, |segment| segment.first)
    }

    /// Returns the index of the next record. All earlier records are durable.
    #[must_use]
    pub fn next(&self) -> u64 {
        self.shared.next()
    }

    /// Returns the first index that would remain after [`SegmentLog::purge`] with `to`.
    #[must_use]
    pub fn left_by_purge(&self, to: u64) -> u64 {
        let state = self.shared.lock();
        let segments = &state.segments;
        let purged =
            segments.partition_point(|segment| segment.next() <= to).min(segments.len().saturating_sub(1));
        segments.get(purged).map_or(state.base, |segment| segment.first)
    }

    /// Returns the first index and the size in bytes of each segment, oldest first.
    #[must_use]
    pub fn segments(&self) -> Vec<(u64, u64)> {
        self.shared.lock().segments.iter().map(|segment| (segment.first, segment.size())).collect()
    }

    /// Reads record `index`. Returns `None` if the log does not contain it.
    ///
    /// # Errors
    /// Code `log.damaged` for a checksum mismatch, or a storage failure.
    pub fn read(&self, index: u64) -> Result<Option<Bytes>> {
        let Some(span) = self.spans(index..index.saturating_add(1)).pop() else { return Ok(None) };
        Ok(Some(Bytes::from(span.read(|_, _| Ok(()))?).slice(record::HEADER_BYTES..)))
    }

    /// Calls `visit` with the index and body of every record in `from..to`.
    ///
    /// # Errors
    /// The errors of `visit`, code `log.damaged` for a checksum mismatch, or a storage failure.
    pub fn scan(&self, from: u64, to: u64, mut visit: impl FnMut(u64, &[u8]) -> Result<()>) -> Result<()> {
        self.spans(from..to).into_iter().try_for_each(|span| span.read(&mut visit).map(drop))
    }

    fn spans(&self, indices: Range<u64>) -> Vec<RecordSpan> {
        let state = self.shared.lock();
        let first = state.segments.partition_point(|segment| segment.next() <= indices.start);
        let segments = state.segments.range(first..).take_while(|segment| segment.first < indices.end);
        segments.flat_map(|segment| segment.spans(indices.clone(), READ_BYTES as u64)).collect()
    }
}

impl Drop for SegmentLog {
    fn drop(&mut self) {
        self.shared.queue.close();
        match &mut self.writer {
            // A writer that panicked has dropped its callbacks, which already failed all pending futures.
            WriterHandle::Thread(thread) => drop(thread.take().map(JoinHandle::join)),
            WriterHandle::Scheduled(scheduled) => scheduled.finish(),
        }
    }
}

/// The future of an append, truncation, purge or restart.
pub struct Appended(oneshot::Receiver<Result<u64>>);

impl Future for Appended {
    type Output = Result<u64>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<u64>> {
        let writer_stopped = |_| Err(Error::internal("the log's writer has stopped"));
        Pin::new(&mut self.0).poll(cx).map(|result| result.unwrap_or_else(writer_stopped))
    }
}
