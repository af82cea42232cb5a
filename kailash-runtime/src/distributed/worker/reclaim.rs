//! Reclaims the tasks of unresponsive workers.
//!
//! A task on which too many workers were lost moves to the dead-letter queue.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kailash_core::{Error, ErrorKind, Result, Retry, exec::Priority};
use redis::Value;

use super::{WorkerShared, lease_renewal::MAX_IDLE_LEASES, queue::TaskRef};
use crate::distributed::{
    broker::{GROUP, RECLAIM_TASKS, StreamEntry, entries, server_error, text},
    fleet::StoredDeadLetter,
    wire::{TaskMessage, TaskReply},
};

/// The interval between searches for expired leases. It is cut short after a search that found tasks for this worker.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The number of pending entries read per request.
const PAGE_SIZE: usize = 100;

/// Returns the error of a task that is given up, because so many `workers` were lost on it.
pub(in crate::distributed) fn poison_error(workers: impl std::fmt::Display) -> Error {
    let message = format!("{workers} workers were lost while running this task");
    Error::new(ErrorKind::Node, "task.poison", message).with_retry(Retry::Never)
}

/// Reclaims tasks for the queue at index `queue` until the future is dropped.
pub(super) async fn reclaim_loop(shared: Arc<WorkerShared>, queue: usize) {
    let interval = shared.reclaim_interval();
    let mut last_cleanup = Instant::now();
    let mut has_more = false;
    loop {
        match has_more {
            true => drop(tokio::time::timeout(interval, shared.queues[queue].wait_for_slot()).await),
            false => tokio::time::sleep(interval).await,
        }
        if last_cleanup.elapsed() > shared.settings.lease * MAX_IDLE_LEASES {
            shared.remove_idle_consumers("").await;
            last_cleanup = Instant::now();
        }
        has_more = shared.reclaim_expired(queue).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot reclaim tasks");
            false
        });
    }
}

impl WorkerShared {
    /// Returns the interval between searches for tasks to reclaim.
    pub(super) fn reclaim_interval(&self) -> Duration {
        POLL_INTERVAL.min(self.settings.lease / 4)
    }

    /// Reclaims as many expired tasks as allowed. Returns whether this worker can run any of them.
    async fn reclaim_expired(self: &Arc<Self>, queue: usize) -> Result<bool> {
        let lease = u64::try_from(self.settings.lease.as_millis()).unwrap_or(u64::MAX);
        self.release_declined(queue).await?;
        if self.declined.should_yield(queue) {
            return Ok(false);
        }
        let mut reclaimed = 0;
        let declined = self.counts[queue].declined_total();
        let streams = &self.queues[queue].streams;
        let limit = &self.queues[queue].limit_key;
        let last_attempt = u64::from(self.settings.attempts) - 1;
        let expired =
            self.queues[queue].select_to_reclaim(self.find_expired(queue, lease).await?, last_attempt);
        for priority in Priority::ALL {
            let expired: Vec<_> =
                expired.iter().filter(|(task_ref, _)| task_ref.priority == priority).collect();
            if expired.is_empty() {
                continue;
            }
            let mut claim = redis::pipe();
            claim.cmd("EVAL").arg(RECLAIM_TASKS).arg(2).arg(limit).arg(&streams[priority as usize]);
            claim.arg(GROUP).arg(&self.name).arg(lease);
            claim.arg(expired.iter().map(|(task_ref, _)| task_ref.entry.as_str()).collect::<Vec<_>>());
            let claimed = self.broker.query(&claim).await?.pop().unwrap_or(Value::Nil);
            if let Some(error) = server_error(&claimed) {
                return Err(error);
            }
            for entry in entries(claimed) {
                let workers = expired
                    .iter()
                    .find(|(task_ref, _)| task_ref.entry == entry.id)
                    .map_or(0, |(_, count)| *count);
                reclaimed += 1;
                // A released task does not count as a lost worker.
                if workers > 0 {
                    tracing::info!(entry = entry.id, workers, "task reclaimed");
                    self.counts[queue].record_reclaimed();
                }
                if let Err(error) = self.start_or_dead_letter(queue, priority, entry, workers).await {
                    tracing::warn!(%error, "cannot handle a reclaimed task; it is reclaimed again when its lease expires");
                }
            }
        }
        Ok(reclaimed > self.counts[queue].declined_total() - declined)
    }

    /// Returns the first tasks of each priority that have been idle for `lease` ms, except those that this worker has
    /// declined.
    async fn find_expired(&self, queue: usize, lease: u64) -> Result<Vec<(TaskRef, u64)>> {
        let mut found = Vec::new();
        // The cursor of each stream; `None` once the stream is done.
        let mut from = Priority::ALL.map(|priority| Some((priority, "-".to_owned())));
        while from.iter().any(Option::is_some) {
            let mut pending = redis::pipe();
            for (priority, from) in from.iter().flatten() {
                let stream = &self.queues[queue].streams[*priority as usize];
                pending
                    .cmd("XPENDING")
                    .arg(stream)
                    .arg(GROUP)
                    .arg("IDLE")
                    .arg(lease)
                    .arg(from)
                    .arg("+")
                    .arg(PAGE_SIZE);
            }
            let mut replies = self.broker.query(&pending).await?.into_iter();
            for from in from.iter_mut().filter(|from| from.is_some()) {
                let Some((priority, _)) = from.take() else { continue };
                let mut expired = parse_pending(priority, replies.next().unwrap_or(Value::Nil));
                let next_start =
                    expired.get(PAGE_SIZE - 1).map(|(task_ref, _)| format!("({}", task_ref.entry));
                expired.retain(|(task_ref, _)| !self.declined.contains(queue, task_ref));
                if expired.is_empty() {
                    *from = next_start.map(|next_start| (priority, next_start));
                }
                found.extend(expired);
            }
        }
        Ok(found)
    }

    /// Starts or dead-letters a task that `workers` workers held before.
    async fn start_or_dead_letter(
        self: &Arc<Self>,
        queue: usize,
        priority: Priority,
        entry: StreamEntry,
        workers: u64,
    ) -> Result<()> {
        let attempts = u64::from(self.settings.attempts);
        let task = match TaskMessage::decode(&entry.body) {
            // An at-most-once task gets one extra delivery, so that the next worker can report it as in doubt if it was
            // started.
            Ok(task) if workers >= attempts + u64::from(task.at_most_once) => task,
            _ => {
                self.accept(queue, priority, entry);
                return Ok(());
            }
        };
        let error = poison_error(workers);
        let stream = self.queues[queue].streams[priority as usize].clone();
        StoredDeadLetter { queue: stream, task: entry.body.clone(), workers, error: (&error).into() }
            .dead_letter(&self.blobs, &task)
            .await?;
        let task_ref = TaskRef { priority, entry: entry.id };
        self.reply(queue, task_ref, &task, TaskReply::for_task(&task, Err(error)));
        Ok(())
    }
}

/// Parses a reply to XPENDING into tasks with their delivery counts.
pub(super) fn parse_pending(priority: Priority, reply: Value) -> Vec<(TaskRef, u64)> {
    let Value::Array(rows) = reply else { return Vec::new() };
    let parse_row = |row: &Value| {
        let Value::Array(parts) = row else { return None };
        let Some(Value::Int(count)) = parts.get(3) else { return None };
        let task_ref = TaskRef { priority, entry: text(parts.first()?)?.to_owned() };
        Some((task_ref, u64::try_from(*count).unwrap_or(0)))
    };
    rows.iter().filter_map(parse_row).collect()
}
