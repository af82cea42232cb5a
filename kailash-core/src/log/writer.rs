//! The log's writer: batches queued appends into one write and one sync, then acknowledges them (group commit).
//!
//! It waits as long as the last sync took, at most 2 ms, for as many appends as it acknowledged together. A
//! single caller never waits. Neither does the Raft log, which gives it more throughput.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;

use super::{
    disk::{DiskFile, disk_error},
    preallocation::{LARGE_WRITE_BYTES, Preallocation, SpareSegments, append_zeros},
    queue::{JobCallback, PurgeRange, WriterJob, take_purges},
    record,
    segment::{self, Segment, segment_name},
    segment_log::SharedLog,
};
use crate::{Error, ErrorKind, Result, Retry};

/// The maximum number of bytes written between two syncs.
const MAX_BATCH_BYTES: usize = 4 << 20;

/// The state of the writer.
pub(super) struct LogWriter {
    shared: Arc<SharedLog>,
    buffer: Vec<u8>,
    /// The job count and duration of the last batch. Callers that were acknowledged together often append together
    /// again, so waiting for them is worth up to the duration of one sync.
    last_batch: (usize, Duration),
    /// The jobs that wait for free disk space, if the writer has no thread.
    blocked: VecDeque<WriterJob>,
    spares: SpareSegments,
}

/// The delay before a write to a full disk is retried.
pub(super) const DISK_FULL_RETRY: Duration = Duration::from_millis(100);

/// The records of an append, and the callback to call when they are durable.
type PendingAppend = (Vec<Bytes>, JobCallback);

impl LogWriter {
    pub(super) fn new(shared: Arc<SharedLog>) -> Self {
        Self {
            shared,
            buffer: Vec::new(),
            last_batch: (0, Duration::ZERO),
            blocked: VecDeque::new(),
            spares: SpareSegments::default(),
        }
    }

    /// Processes jobs until the queue is closed, then releases the unused preallocated space.
    pub(super) fn run(mut self) {
        let max_delay = self.shared.settings.patience;
        while let Some(jobs) =
            self.shared.queue.take(MAX_BATCH_BYTES, self.last_batch.0, self.last_batch.1.min(max_delay))
        {
            let count = jobs.len();
            let started = Instant::now();
            let mut blocked = self.process(jobs, self.shared.settings.wait_for_room);
            while !blocked.is_empty() {
                let block_when_full = self.shared.queue.pause(DISK_FULL_RETRY);
                self.run_purges_early(&mut blocked);
                blocked = self.process(blocked, block_when_full);
            }
            self.last_batch = (count, started.elapsed());
        }
        self.trim_preallocation();
    }

    /// Processes all queued jobs. Returns whether any of them is blocked on a full disk.
    pub(super) fn drain(&mut self) -> bool {
        loop {
            let mut jobs = std::mem::take(&mut self.blocked);
            jobs.append(&mut self.shared.queue.try_take(MAX_BATCH_BYTES));
            if jobs.is_empty() {
                return false;
            }
            self.blocked = self.process(jobs, self.shared.settings.wait_for_room);
            if !self.blocked.is_empty() {
                return true;
            }
        }
    }

    /// Runs queued purges out of order, because they may free the only space that `blocked` can get.
    fn run_purges_early(&mut self, blocked: &mut VecDeque<WriterJob>) {
        let (mut purges, reached_end) = take_purges(blocked);
        if reached_end {
            purges.append(&mut self.shared.queue.take_purges());
        }
        for (range, callback) in purges {
            callback(self.purge(range));
        }
    }

    /// Processes all queued jobs and fails those that do not fit on the disk.
    pub(super) fn finish(&mut self) {
        while self.drain() {
            let blocked = std::mem::take(&mut self.blocked);
            self.process(blocked, false);
        }
        self.trim_preallocation();
    }

    /// Truncates the last segment after its last record.
    fn trim_preallocation(&self) {
        if let Some(last) = self.shared.lock().segments.back_mut()
            && last.file_len() > last.size()
            && last.file.cut(last.size()).is_ok()
        {
            last.shrink(last.next());
        }
    }

    /// Processes `jobs` and returns those that are blocked on a full disk. Without `block_when_full`, they fail
    /// instead.
    fn process(&mut self, mut jobs: VecDeque<WriterJob>, block_when_full: bool) -> VecDeque<WriterJob> {
        loop {
            let mut appends = Vec::new();
            let job = loop {
                match jobs.pop_front() {
                    Some(WriterJob::Append { records, callback }) => appends.push((records, callback)),
                    other => break other,
                }
            };
            let blocked = self.append(appends, block_when_full);
            if !blocked.is_empty() {
                let blocked =
                    blocked.into_iter().map(|(records, callback)| WriterJob::Append { records, callback });
                return blocked.chain(job).chain(jobs).collect();
            }
            match job {
                Some(WriterJob::Truncate { from, callback }) => callback(self.truncate(from)),
                Some(WriterJob::Purge { range, callback }) => callback(self.purge(range)),
                Some(WriterJob::Restart { next, callback }) => {
                    let restarted = self.restart(next);
                    if block_when_full && self.is_disk_full(&restarted) {
                        self.shared.lock().is_blocked = true;
                        jobs.push_front(WriterJob::Restart { next, callback });
                        return jobs;
                    }
                    callback(restarted);
                }
                Some(WriterJob::Append { .. }) | None => return jobs,
            }
        }
    }

    /// Writes all `appends` as one batch. Returns them if they are blocked on a full disk.
    fn append(&mut self, appends: Vec<PendingAppend>, block_when_full: bool) -> Vec<PendingAppend> {
        if appends.is_empty() {
            return appends;
        }
        let write = self.shared.next();
        let result = self.try_append(write, &appends);
        let is_blocked = block_when_full && self.is_disk_full(&result);
        self.shared.lock().is_blocked = is_blocked;
        if is_blocked {
            return appends;
        }
        match result {
            Ok(()) => {
                let mut first = write;
                for (records, callback) in appends {
                    let next = first + records.len() as u64;
                    callback(Ok(first));
                    first = next;
                }
            }
            Err(error) => {
                if self.shared.settings.without_gaps {
                    self.shared.lock().broken.get_or_insert_with(|| broken_error(&error));
                }
                fail_all(appends.into_iter().map(|(_, callback)| callback), &error);
            }
        }
        // Release the excess capacity after a large write.
        self.buffer.shrink_to(MAX_BATCH_BYTES);
        Vec::new()
    }

    /// Writes all `appends` as one batch that starts at index `write`. A failed write is rolled back completely.
    fn try_append(&mut self, write: u64, appends: &[PendingAppend]) -> Result<()> {
        self.check_writable()?;
        let target = self.target(write)?;
        self.buffer.clear();
        if target.is_new {
            self.buffer.extend_from_slice(&segment::encode_header(write).0);
        }
        let records = || appends.iter().flat_map(|(records, _)| records);
        for (body, index) in records().zip(write..) {
            record::encode(&mut self.buffer, target.salt, index, write, body);
        }
        self.store(target, write, records().map(|body| record::HEADER_BYTES + body.len()))
    }

    /// Returns whether `result` failed only because the disk is full.
    fn is_disk_full<T>(&self, result: &Result<T>) -> bool {
        result.as_ref().is_err_and(|error| error.code() == "log.full") && self.check_writable().is_ok()
    }

    /// Fails if an earlier write broke the log.
    fn check_writable(&self) -> Result<()> {
        self.shared.lock().broken.clone().map_or(Ok(()), Err)
    }

    /// Returns the file for the write that starts at index `write`: the last segment, or a new one if that is full.
    fn target(&mut self, write: u64) -> Result<WriteTarget> {
        if let Some(last) = self.shared.lock().segments.back()
            && last.size() < self.shared.settings.segment_bytes
        {
            return Ok(WriteTarget {
                file: Arc::clone(&last.file),
                salt: last.salt,
                size: last.size(),
                file_len: last.file_len(),
                is_new: false,
            });
        }

        let name = segment_name(write);
        let disk = &*self.shared.disk;
        let io_error = |error| disk_error(&error, &format!("segment {name}"));
        // An earlier failed write may have left an empty file with this name.
        disk.remove(&name).map_err(io_error)?;

        let segment_bytes = self.shared.settings.segment_bytes;
        let (file, file_len) = match self.spares.take(disk, write, segment_bytes).map_err(io_error)? {
            Some(file) => {
                self.shared.meter.count_metadata();
                (file, segment_bytes)
            }
            None => (disk.create(&name).map_err(io_error)?.into(), 0),
        };
        Ok(WriteTarget { file, salt: segment::encode_header(write).1, size: 0, file_len, is_new: true })
    }

    /// Writes and syncs the buffer, which contains records of the given `sizes`. A failed write is rolled back
    /// completely.
    fn store(&mut self, target: WriteTarget, write: u64, sizes: impl Iterator<Item = usize>) -> Result<()> {
        let file = &target.file;
        let end = target.size + self.buffer.len() as u64;
        let written = file.write(target.size, &self.buffer).and_then(|()| self.preallocate(&target, end));
        let file_len = match written.and_then(|file_len| file.sync().map(|()| file_len)) {
            Ok(file_len) => file_len,
            Err(error) => {
                let error = self.roll_back(&**file, target.size, &error);
                // After a truncation, the empty file would look like a segment behind a gap.
                if target.is_new && self.shared.disk.remove(&segment_name(write)).is_err() {
                    self.shared.lock().broken.get_or_insert_with(|| broken_error(&error));
                }
                return Err(error);
            }
        };

        if file_len > target.file_len {
            self.shared.meter.count_sync(target.size..file_len);
            self.shared.meter.count_metadata();
        } else {
            self.shared.meter.count_sync(target.size..end);
        }

        let mut state = self.shared.lock();
        if target.is_new {
            state.segments.push_back(Segment::new(write, target.salt, target.file, Vec::new()));
        }
        if let Some(last) = state.segments.back_mut() {
            last.grow(sizes, file_len);
            last.has_large_write |= self.buffer.len() >= LARGE_WRITE_BYTES;
        }
        Ok(())
    }

    /// Adds zeros if the records, which `end` there, have used up the preallocated space. Returns the length of the file.
    fn preallocate(&self, target: &WriteTarget, end: u64) -> std::io::Result<u64> {
        if end <= target.file_len {
            return Ok(target.file_len);
        }
        if self.buffer.len() >= LARGE_WRITE_BYTES
            || self.shared.lock().preallocation == Preallocation::Nothing
        {
            return Ok(end);
        }
        append_zeros(&*target.file, end, self.shared.settings.segment_bytes)
    }

    /// Rolls back a failed write. A full disk is recoverable. Any other failure leaves the disk in an unknown state, so
    /// the log rejects writes until it is reopened.
    fn roll_back(&mut self, file: &dyn DiskFile, size: u64, error: &std::io::Error) -> Error {
        let write_error = disk_error(error, "writing the log");
        let rollback = file.cut(size).and_then(|()| file.sync());
        if write_error.code() != "log.full" || rollback.is_err() {
            self.shared.lock().broken = Some(broken_error(&write_error));
        }
        write_error
    }

    fn truncate(&mut self, from: u64) -> Result<u64> {
        self.check_writable()?;
        let mut state = self.shared.lock();
        let io_error = |error| disk_error(&error, "truncating the log");
        while state.segments.len() > 1
            && let Some(last) = state.segments.back().filter(|segment| segment.first >= from)
        {
            self.shared.disk.remove(&segment_name(last.first)).map_err(io_error)?;
            state.segments.pop_back();
        }
        // The first segment stays even if it is empty, because it records the next index.
        if let Some(last) = state.segments.back_mut()
            && let Some((start, _)) = last.locate(from.max(last.first))
        {
            last.file.cut(start).and_then(|()| last.file.sync()).map_err(io_error)?;
            last.shrink(from);
        }
        Ok(state.segments.back().map_or(state.base, Segment::next))
    }

    /// Removes all segments and creates an empty one that starts at `next`.
    fn restart(&mut self, next: u64) -> Result<u64> {
        self.check_writable()?;

        // The log may use indices again, and the old records of a spare would then be valid.
        self.spares = SpareSegments::default();

        let mut state = self.shared.lock();
        let io_error = |error| disk_error(&error, "restarting the log");
        while let Some(last) = state.segments.back() {
            self.shared.disk.remove(&segment_name(last.first)).map_err(io_error)?;
            state.base = last.first;
            state.segments.pop_back();
        }
        let (header, salt) = segment::encode_header(next);
        self.shared.disk.remove(&segment_name(next)).map_err(io_error)?;
        let file: Arc<dyn DiskFile> = self.shared.disk.create(&segment_name(next)).map_err(io_error)?.into();
        file.write(0, &header).and_then(|()| file.sync()).map_err(io_error)?;
        self.shared.meter.count_metadata();
        state.base = next;
        state.is_blocked = false;
        state.segments.push_back(Segment::new(next, salt, file, Vec::new()));
        Ok(next)
    }

    fn purge(&mut self, PurgeRange { to, includes_last }: PurgeRange) -> Result<u64> {
        let mut state = self.shared.lock();
        while state.segments.len() > 1
            && let Some(first) = state.segments.front().filter(|segment| segment.next() <= to)
        {
            let disk = &*self.shared.disk;
            let is_kept = state.preallocation == Preallocation::Reuse && self.spares.keep(disk, first);
            if !is_kept {
                // Readers must not wait for the sync of a removal. Their open handles stay valid, and only this writer
                // changes the list of segments.
                let name = segment_name(first.first);
                drop(state);
                disk.remove(&name).map_err(|error| disk_error(&error, "purging the log"))?;
                state = self.shared.lock();
            }
            state.segments.pop_front();
        }
        let first = state.segments.front().map_or(state.base, |first| first.first);
        drop(state);
        if !includes_last || first == to || self.shared.next() != to {
            return Ok(first);
        }
        let restarted = self.restart(to);
        // If the new segment does not fit, the next append creates it, and must continue the indices.
        self.shared.lock().base = to;
        if self.is_disk_full(&restarted) { Ok(to) } else { restarted }
    }
}

/// Returns the error with which the log rejects all writes after `error`.
fn broken_error(error: &Error) -> Error {
    let message = format!("{}; the log rejects writes until it is reopened", error.message());
    Error::new(ErrorKind::Unavailable, "log.broken", message).with_retry(Retry::Never)
}

/// Passes the same error to all callbacks.
fn fail_all(callbacks: impl Iterator<Item = JobCallback>, error: &Error) {
    callbacks.for_each(|callback| callback(Err(error.clone())));
}

/// The destination of a write.
struct WriteTarget {
    file: Arc<dyn DiskFile>,
    salt: u32,
    /// The end offset of the records in the file.
    size: u64,
    file_len: u64,
    is_new: bool,
}
