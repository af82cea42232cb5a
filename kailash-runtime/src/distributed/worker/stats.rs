//! The task counters of a worker, by queue.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use super::WorkerShared;

/// The statistics of one queue since the worker started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueWork {
    /// The name of the queue.
    pub queue: String,
    /// Tasks in flight.
    pub under_way: u64,
    /// Tasks whose node returned its outputs.
    pub finished: u64,
    /// Tasks whose node failed.
    pub failed: u64,
    /// Tasks that were cancelled.
    pub given_up: u64,
    /// Stale replies: tasks that another worker reclaimed before this worker replied. The replies were discarded.
    pub late: u64,
    /// Tasks that this worker reclaimed from unresponsive workers.
    pub taken_over: u64,
    /// Tasks that were left to workers of another release.
    pub declined: u64,
    /// The total duration of all tasks.
    pub busy: Duration,
}

/// A handle to the statistics of a worker, usable while it runs and after it stops. Clones share the counters.
#[derive(Clone)]
pub struct WorkerStats(pub(super) Arc<WorkerShared>);

impl WorkerStats {
    /// Returns the current statistics of each queue.
    #[must_use]
    pub fn queues(&self) -> Vec<QueueWork> {
        let queues = self.0.settings.queues.iter().zip(&self.0.counts);
        queues.map(|(queue, counts)| counts.snapshot(&queue.name)).collect()
    }
}

/// The counters of one queue.
#[derive(Default)]
pub(super) struct QueueCounters {
    started: AtomicU64,
    finished: AtomicU64,
    failed: AtomicU64,
    cancelled: AtomicU64,
    stale_replies: AtomicU64,
    reclaimed: AtomicU64,
    declined: AtomicU64,
    busy_us: AtomicU64,
}

/// The way a task ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TaskOutcome {
    Finished,
    Failed,
    Cancelled,
}

impl QueueCounters {
    pub(super) fn record_started(&self) {
        self.started.fetch_add(1, Relaxed);
    }

    /// Records that a started task ended after `duration`.
    pub(super) fn record_ended(&self, outcome: TaskOutcome, duration: Duration) {
        let count = match outcome {
            TaskOutcome::Finished => &self.finished,
            TaskOutcome::Failed => &self.failed,
            TaskOutcome::Cancelled => &self.cancelled,
        };
        count.fetch_add(1, Relaxed);
        self.busy_us.fetch_add(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX), Relaxed);
    }

    pub(super) fn record_stale(&self, count: usize) {
        self.stale_replies.fetch_add(count as u64, Relaxed);
    }

    pub(super) fn record_declined(&self) {
        self.declined.fetch_add(1, Relaxed);
    }

    /// Returns the number of tasks declined so far.
    pub(super) fn declined_total(&self) -> u64 {
        self.declined.load(Relaxed)
    }

    pub(super) fn record_reclaimed(&self) {
        self.reclaimed.fetch_add(1, Relaxed);
    }

    fn snapshot(&self, queue: &str) -> QueueWork {
        let get = |count: &AtomicU64| count.load(Relaxed);
        // Reads the end counters first, so that every task counted as ended is also counted as started.
        let ends = [&self.finished, &self.failed, &self.cancelled].map(get);
        let [finished, failed, cancelled] = ends;
        QueueWork {
            queue: queue.to_owned(),
            under_way: get(&self.started).saturating_sub(ends.iter().sum()),
            finished,
            failed,
            given_up: cancelled,
            late: get(&self.stale_replies),
            taken_over: get(&self.reclaimed),
            declined: get(&self.declined),
            busy: Duration::from_micros(get(&self.busy_us)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn started_task_is_in_flight_until_it_ends() {
        let counts = QueueCounters::default();
        (0..5).for_each(|_| counts.record_started());
        for outcome in
            [TaskOutcome::Finished, TaskOutcome::Finished, TaskOutcome::Failed, TaskOutcome::Cancelled]
        {
            counts.record_ended(outcome, Duration::from_millis(2));
        }
        counts.record_declined();
        let stats = counts.snapshot("images");
        assert_eq!(
            (stats.under_way, stats.finished, stats.failed, stats.given_up, stats.declined),
            (1, 2, 1, 1, 1)
        );
        assert_eq!((stats.queue.as_str(), stats.busy), ("images", Duration::from_millis(8)));
    }
}
