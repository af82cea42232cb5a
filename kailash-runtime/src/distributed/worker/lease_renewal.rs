//! Renews the leases of a worker, detects lost leases and cancellations, and releases tasks on shutdown.

use std::{sync::Arc, time::Duration};

use kailash_core::{Result, exec::Priority};
use redis::Value;
use tokio::time::MissedTickBehavior;

use super::{
    WorkerShared,
    queue::{TaskRef, WorkerQueue},
    reclaim::parse_pending,
};
use crate::distributed::broker::{
    GROUP, RELEASE_TASKS, REMOVE_CONSUMERS, RENEW_LEASES, StreamFollower, server_error,
};

/// The delay before retrying an unreachable broker.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The number of lease periods after which an idle worker without tasks is removed from the consumer group.
pub(super) const MAX_IDLE_LEASES: u32 = 5;

/// Renews the leases on all held tasks three times per lease period.
pub(super) async fn renew(shared: Arc<WorkerShared>) {
    let mut ticker = tokio::time::interval(shared.settings.lease / 3);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticker.tick().await;
        for queue_index in 0..shared.queues.len() {
            if let Err(error) = shared.renew_queue(queue_index).await {
                tracing::warn!(%error, "cannot renew the leases on tasks");
            }
        }
    }
}

/// Reads the cancellation stream and cancels the matching tasks.
pub(super) async fn watch_cancellations(shared: Arc<WorkerShared>) {
    let mut cancellations = StreamFollower::new(&shared.broker, shared.broker.cancellations_key());
    loop {
        match cancellations.next_entries().await {
            Ok(entries) => {
                for entry in entries {
                    let call = String::from_utf8_lossy(&entry.body);
                    shared.queues.iter().for_each(|queue| queue.cancel(&call));
                }
            }
            Err(error) => {
                tracing::debug!(%error, "cannot read the cancellation stream");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

impl WorkerShared {
    async fn renew_queue(&self, queue_index: usize) -> Result<()> {
        let queue = &self.queues[queue_index];
        // Releases prefetched tasks that are stuck behind long-running ones.
        self.release_unstarted(queue, self.settings.lease / 3).await?;
        let held = Priority::ALL.map(|priority| (priority, queue.held(priority)));
        let held: Vec<_> = held.into_iter().filter(|(_, held)| !held.is_empty()).collect();
        if held.is_empty() {
            return Ok(());
        }
        let mut renew = redis::pipe();
        for (priority, held) in &held {
            let stream = &queue.streams[*priority as usize];
            renew.cmd("EVAL").arg(RENEW_LEASES).arg(1).arg(stream).arg(GROUP).arg(&self.name).arg(held);
        }
        for ((priority, held), reply) in held.iter().zip(self.broker.query(&renew).await?) {
            if let Some(error) = server_error(&reply) {
                return Err(error);
            }
            let Value::Array(flags) = reply else { continue };
            let lost = held.iter().zip(flags).filter(|(_, held)| *held == Value::Int(0));
            self.on_leases_lost(queue_index, *priority, lost.map(|(entry, _)| entry.as_str()));
        }
        Ok(())
    }

    /// Drops tasks that this worker no longer holds, because another worker reclaimed them or they were cancelled.
    pub(super) fn on_leases_lost<'e>(
        &self,
        queue_index: usize,
        priority: Priority,
        lost: impl IntoIterator<Item = &'e str>,
    ) {
        let count = self.queues[queue_index].remove(priority, lost);
        if count > 0 {
            self.counts[queue_index].record_stale(count);
            tracing::warn!(count, "other workers reclaimed tasks; the replies of this worker are stale");
        }
    }

    /// Releases the tasks that have waited `min_wait` without starting, so that other workers can reclaim them at once.
    async fn release_unstarted(&self, queue: &WorkerQueue, min_wait: Duration) -> Result<()> {
        let waiting = queue.take_unstarted(min_wait);
        if waiting.is_empty() {
            return Ok(());
        }
        self.release(queue, &waiting).await
    }

    /// Releases held tasks that have not started, so that other workers can reclaim them at once.
    pub(super) async fn release(&self, queue: &WorkerQueue, task_refs: &[TaskRef]) -> Result<()> {
        let lease = u64::try_from(self.settings.lease.as_millis()).unwrap_or(u64::MAX);
        let mut commands = redis::pipe();
        for priority in Priority::ALL {
            let entries = task_refs
                .iter()
                .filter(|task_ref| task_ref.priority == priority)
                .map(|task_ref| &*task_ref.entry);
            let entries = entries.collect::<Vec<_>>();
            let stream = &queue.streams[priority as usize];
            if !entries.is_empty() {
                commands
                    .cmd("EVAL")
                    .arg(RELEASE_TASKS)
                    .arg(1)
                    .arg(stream)
                    .arg(GROUP)
                    .arg(&self.name)
                    .arg(lease);
                commands.arg(entries);
            }
        }
        self.broker.query(&commands).await?.iter().find_map(server_error).map_or(Ok(()), Err)
    }

    /// Releases the unstarted tasks and waits for the running ones.
    pub(super) async fn drain(&self) {
        for queue in &self.queues {
            if let Err(error) = self.release_remaining(queue).await {
                tracing::warn!(%error, "cannot release unstarted tasks; other workers reclaim them when their lease expires");
            }
        }
        let all_finished = async {
            for queue in &self.queues {
                queue.wait_until_empty().await;
            }
        };
        if tokio::time::timeout(self.settings.patience, all_finished).await.is_err() {
            tracing::warn!("tasks did not finish within the shutdown timeout; other workers reclaim them");
        }
    }

    /// Releases every unstarted task that the broker has assigned to this worker. The worker may never have seen some
    /// of them, because their fetch was cancelled before its response arrived.
    async fn release_remaining(&self, queue: &WorkerQueue) -> Result<()> {
        queue.take_unstarted(Duration::ZERO);
        let mut pending = redis::pipe();
        for stream in &queue.streams {
            pending.cmd("XPENDING").arg(stream).arg(GROUP).arg("-").arg("+").arg(u32::MAX).arg(&self.name);
        }
        let replies = self.broker.query(&pending).await?;
        let started = Priority::ALL.map(|priority| queue.held(priority));
        let owned = Priority::ALL
            .into_iter()
            .zip(replies)
            .flat_map(|(priority, reply)| parse_pending(priority, reply));
        let rest = owned
            .map(|(task_ref, _)| task_ref)
            .filter(|task_ref| !started[task_ref.priority as usize].contains(&task_ref.entry));
        self.release(queue, &rest.collect::<Vec<_>>()).await
    }

    /// Removes consumers without pending tasks from the groups: the worker `leaving`, and workers that have been idle
    /// for a long time.
    pub(super) async fn remove_idle_consumers(&self, leaving: &str) {
        let max_idle_ms =
            u64::try_from((self.settings.lease * MAX_IDLE_LEASES).as_millis()).unwrap_or(u64::MAX);
        let mut commands = redis::pipe();
        for stream in self.queues.iter().flat_map(|queue| &queue.streams) {
            commands
                .cmd("EVAL")
                .arg(REMOVE_CONSUMERS)
                .arg(1)
                .arg(stream)
                .arg(GROUP)
                .arg(leaving)
                .arg(max_idle_ms);
        }
        if let Err(error) = self.broker.query(&commands).await {
            tracing::debug!(%error, "cannot remove idle workers from the consumer groups; they are removed later");
        }
    }
}
