//! The job queue of the log's writer.

use std::{
    collections::VecDeque,
    sync::{Condvar, Mutex, PoisonError},
    time::{Duration, Instant},
};

use bytes::Bytes;

use crate::{Error, ErrorKind, Result, Retry, locks::MutexExt};

/// The number of queued bytes above which further jobs are rejected.
const MAX_QUEUED_BYTES: usize = 64 << 20;

/// Called by the writer with the result of a job: for an append, the index of the first record.
pub(super) type JobCallback = Box<dyn FnOnce(Result<u64>) + Send>;

/// The segments that a purge deletes.
#[derive(Clone, Copy)]
pub(super) struct PurgeRange {
    /// They end before this index.
    pub(super) to: u64,
    /// Whether the last segment may be among them.
    pub(super) includes_last: bool,
}

/// A job for the writer.
pub(super) enum WriterJob {
    Append {
        records: Vec<Bytes>,
        callback: JobCallback,
    },
    /// Deletes the records from this index on.
    Truncate {
        from: u64,
        callback: JobCallback,
    },
    Purge {
        range: PurgeRange,
        callback: JobCallback,
    },
    /// Deletes all records and restarts at this index.
    Restart {
        next: u64,
        callback: JobCallback,
    },
}

#[derive(Default)]
struct QueueState {
    jobs: VecDeque<WriterJob>,
    bytes: usize,
    closed: bool,
    /// The number of queued jobs at which the writer is woken.
    wake_threshold: usize,
}

impl QueueState {
    fn take(&mut self, max_bytes: usize) -> VecDeque<WriterJob> {
        let mut batch = VecDeque::new();
        let mut bytes = 0;
        while let Some(job) = self.jobs.pop_front_if(|job| bytes == 0 || bytes + job_bytes(job) <= max_bytes)
        {
            bytes += job_bytes(&job);
            batch.push_back(job);
        }
        self.bytes -= bytes;
        batch
    }
}

/// A FIFO queue of jobs, from any thread to the writer.
#[derive(Default)]
pub(super) struct JobQueue {
    state: Mutex<QueueState>,
    job_added: Condvar,
}

impl JobQueue {
    /// Appends a job to the queue.
    ///
    /// # Errors
    /// Kind `Limit`, code `log.busy`, while the queue is full. The job's callback is then dropped without being called.
    pub(super) fn push(&self, job: WriterJob) -> Result<()> {
        let mut state = self.state.locked();
        let bytes = job_bytes(&job);
        if state.bytes > MAX_QUEUED_BYTES {
            let message = format!("the log's write queue is full ({} bytes)", state.bytes);
            return Err(Error::new(ErrorKind::Limit, "log.busy", message)
                .with_retry(Retry::After(Duration::from_millis(100)))
                .with_fixed_limit("write less at once, or use a faster disk"));
        }
        state.bytes += bytes;
        state.jobs.push_back(job);
        // A log without a thread never sets a threshold, and would pay a system call for nothing.
        let should_wake = state.wake_threshold > 0 && state.jobs.len() >= state.wake_threshold;
        drop(state);
        if should_wake {
            self.job_added.notify_one();
        }
        Ok(())
    }

    /// Waits for a job, then up to `max_delay` until `expected` jobs are queued. Removes the first jobs that fit into
    /// `max_bytes`, and at least one. Returns `None` when the queue is closed and empty.
    pub(super) fn take(
        &self,
        max_bytes: usize,
        expected: usize,
        max_delay: Duration,
    ) -> Option<VecDeque<WriterJob>> {
        let mut state = self.state.locked();
        while state.jobs.is_empty() && !state.closed {
            state.wake_threshold = 1;
            state = self.job_added.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        let deadline = Instant::now() + max_delay;
        while state.jobs.len() < expected && !state.closed {
            let remaining = deadline.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                break;
            }
            state.wake_threshold = expected;
            state = self.job_added.wait_timeout(state, remaining).unwrap_or_else(PoisonError::into_inner).0;
        }
        if state.jobs.is_empty() { None } else { Some(state.take(max_bytes)) }
    }

    /// Removes the first jobs that fit into `max_bytes`, without waiting. Returns at least one unless the queue is
    /// empty.
    pub(super) fn try_take(&self, max_bytes: usize) -> VecDeque<WriterJob> {
        self.state.locked().take(max_bytes)
    }

    /// Applies [`take_purges`] to the queued jobs.
    pub(super) fn take_purges(&self) -> Vec<(PurgeRange, JobCallback)> {
        let mut state = self.state.locked();
        let purges = take_purges(&mut state.jobs).0;
        state.bytes -= purges.len();
        purges
    }

    /// Sleeps for `delay` or until the queue is closed. Returns whether it is still open.
    pub(super) fn pause(&self, delay: Duration) -> bool {
        let state = self.state.locked();
        let open = self.job_added.wait_timeout_while(state, delay, |state| !state.closed);
        !open.unwrap_or_else(PoisonError::into_inner).0.closed
    }

    /// Closes the queue. The writer exits after it has processed the queued jobs.
    pub(super) fn close(&self) {
        self.state.locked().closed = true;
        self.job_added.notify_one();
    }
}

/// Removes the purges from `jobs` that may overtake the appends ahead of them. It stops at a truncation or restart,
/// which changes the meaning of indices. Also returns whether it reached the end of `jobs`.
pub(super) fn take_purges(jobs: &mut VecDeque<WriterJob>) -> (Vec<(PurgeRange, JobCallback)>, bool) {
    let is_barrier = |job: &WriterJob| matches!(job, WriterJob::Truncate { .. } | WriterJob::Restart { .. });
    let barrier = jobs.iter().position(is_barrier);
    let rest = jobs.split_off(barrier.unwrap_or(jobs.len()));
    let mut purges = Vec::new();
    for job in std::mem::take(jobs) {
        match job {
            WriterJob::Purge { range, callback } => purges.push((range, callback)),
            other => jobs.push_back(other),
        }
    }
    jobs.extend(rest);
    (purges, barrier.is_none())
}

fn job_bytes(job: &WriterJob) -> usize {
    match job {
        WriterJob::Append { records, .. } => records.iter().map(Bytes::len).sum::<usize>().max(1),
        WriterJob::Truncate { .. } | WriterJob::Purge { .. } | WriterJob::Restart { .. } => 1,
    }
}
