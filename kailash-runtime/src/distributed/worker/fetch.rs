//! Fetches new tasks from a queue, as many as will run soon.
//!
//! ```text
//!        ┌──────── a full batch ───────┐   ┌── a partial batch: fetch tasks on arrival ─┐
//!        v                             │   v                                            │
//!     a script fetches by priority ────┴───────> a read blocks on all streams of the queue
//!        ^ └── rate limited: wait until the next task is allowed, or until one arrives ─┐
//!        └──────────────────────────────────────────────────────────────────────────────┘
//! ```
//! A task that arrives alone therefore costs one round trip, and a task in a rate-limited queue is never fetched early.

use std::{sync::Arc, time::Duration};

use kailash_core::{Error, Result, exec::Priority};
use redis::{Pipeline, Value as Reply};

use super::{WorkerShared, priority_picker::PriorityPicker, queue::WorkerQueue};
use crate::distributed::broker::{DedicatedConnection, FETCH_TASKS, GROUP, server_error, streams, text};

/// The timeout of a blocking read, in ms. A newly set rate limit takes effect after at most this time.
const BLOCK_TIMEOUT_MS: u64 = 2000;
/// The shortest wait for the rate limit, in ms. The burst tolerance covers the tasks that become due in this time.
const MIN_RATE_PAUSE_MS: u64 = 10;
/// The number of consecutive declined tasks after which the worker pauses, so that other workers fetch first.
const MAX_CONSECUTIVE_DECLINED: usize = 10;
/// The delay before retrying an unreachable broker.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Fetches tasks for the queue at `queue_index` until the future is dropped.
pub(super) async fn fetch(shared: Arc<WorkerShared>, queue_index: usize) {
    let connection = shared.broker.dedicated_connection();
    let mut fetcher = TaskFetcher {
        shared,
        queue_index,
        connection,
        picker: PriorityPicker::default(),
        should_block: false,
        consecutive_declined: 0,
    };
    loop {
        fetcher.shared.yield_to_newer_workers(queue_index).await;
        if fetcher.consecutive_declined >= MAX_CONSECUTIVE_DECLINED {
            // Each task that this worker fetches and declines reaches a suitable worker later.
            fetcher.consecutive_declined = 0;
            tokio::time::sleep(fetcher.shared.reclaim_interval()).await;
        }
        let max_count = fetcher.queue().wait_for_capacity().await;
        let fetched = match fetcher.should_block {
            true => fetcher.fetch_blocking(max_count).await,
            false => fetcher.fetch_by_priority(max_count).await,
        };
        if let Err(error) = fetched {
            tracing::debug!(%error, "cannot fetch tasks");
            fetcher.should_block = false;
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

struct TaskFetcher {
    shared: Arc<WorkerShared>,
    queue_index: usize,
    connection: DedicatedConnection,
    picker: PriorityPicker,
    /// Whether the last fetch emptied the queue and found no rate limit.
    should_block: bool,
    /// The number of tasks declined since the last accepted one.
    consecutive_declined: usize,
}

impl TaskFetcher {
    fn queue(&self) -> &WorkerQueue {
        &self.shared.queues[self.queue_index]
    }

    /// Fetches the available tasks by priority, within the rate limit. With a limit, waits if no task is allowed or the
    /// queue is empty.
    async fn fetch_by_priority(&mut self, max_count: usize) -> Result<()> {
        let mut script = redis::pipe();
        script.cmd("EVAL").arg(FETCH_TASKS).arg(4).arg(&self.queue().limit_key).arg(&self.queue().streams);
        script.arg(GROUP).arg(&self.shared.name).arg(max_count);
        for (priority, count) in self.picker.plan(max_count) {
            script.arg(priority as usize + 1).arg(count);
        }
        let Some(reply) = self.query(&script).await?.pop() else { return Ok(()) };
        let Reply::Array(fields) = reply else { return Err(unexpected_reply()) };
        let Ok([Reply::Int(quota), Reply::Int(pause), tasks, last_ids]) = <[Reply; 4]>::try_from(fields)
        else {
            return Err(unexpected_reply());
        };
        let quota = usize::try_from(quota).unwrap_or(0);
        let count = self.accept_tasks(tasks, quota);
        // Negative if there is no rate limit.
        let pause = u64::try_from(pause).ok();
        self.queue().set_limited(pause.is_some());
        match pause {
            None => self.should_block = count < quota,
            Some(pause) if quota == 0 => {
                tokio::time::sleep(Duration::from_millis(pause.clamp(MIN_RATE_PAUSE_MS, BLOCK_TIMEOUT_MS)))
                    .await;
            }
            Some(_) if count == 0 => self.wait_for_task(last_ids).await?,
            Some(_) => {}
        }
        Ok(())
    }

    /// Blocks until tasks arrive, and fetches them.
    async fn fetch_blocking(&mut self, max_count: usize) -> Result<()> {
        let mut read = redis::pipe();
        read.cmd("EXISTS").arg(&self.queue().limit_key);
        read.cmd("XREADGROUP").arg("GROUP").arg(GROUP).arg(&self.shared.name).arg("COUNT").arg(max_count);
        read.arg("BLOCK").arg(BLOCK_TIMEOUT_MS).arg("STREAMS").arg(&self.queue().streams).arg(&[">"; 3]);
        let mut replies = self.query(&read).await?;
        if let Some(tasks) = replies.pop() {
            self.should_block =
                self.accept_tasks(tasks, max_count) < max_count && replies.pop() == Some(Reply::Int(0));
        }
        Ok(())
    }

    /// Waits for a task after the `last_ids` of the streams, without fetching it.
    async fn wait_for_task(&mut self, last_ids: Reply) -> Result<()> {
        let Reply::Array(last_ids) = last_ids else { return Err(unexpected_reply()) };
        let mut read = redis::pipe();
        read.cmd("XREAD")
            .arg("COUNT")
            .arg(1)
            .arg("BLOCK")
            .arg(BLOCK_TIMEOUT_MS)
            .arg("STREAMS")
            .arg(&self.queue().streams);
        read.arg(last_ids.iter().filter_map(text).collect::<Vec<_>>());
        self.query(&read).await.map(drop)
    }

    /// Accepts the tasks from a fetch of up to `max_count`, and returns their number.
    fn accept_tasks(&mut self, tasks: Reply, max_count: usize) -> usize {
        let mut counts = [0; 3];
        let declined = self.shared.counts[self.queue_index].declined_total();
        for (stream, entries) in streams(tasks) {
            let by_priority = Priority::ALL.into_iter().zip(&self.queue().streams);
            let Some((priority, _)) = by_priority.into_iter().find(|(_, key)| **key == stream) else {
                continue;
            };
            counts[priority as usize] += entries.len();
            entries.into_iter().for_each(|entry| self.shared.accept(self.queue_index, priority, entry));
        }
        self.picker.record_fetched(counts, max_count);
        let count = counts.iter().sum::<usize>();
        let declined = self.shared.counts[self.queue_index].declined_total() - declined;
        self.consecutive_declined =
            if declined < count as u64 { 0 } else { self.consecutive_declined + count };
        count
    }

    /// Sends commands and returns their replies. If the queue has no consumer group yet, creates it and returns no
    /// replies.
    async fn query(&mut self, commands: &Pipeline) -> Result<Vec<Reply>> {
        let replies = self.connection.query(commands).await?;
        match replies.iter().find_map(server_error) {
            None => return Ok(replies),
            Some(error) if !error.message().contains("NOGROUP") => return Err(error),
            Some(_) => {}
        }
        // This is the first worker of the queue, or the first since the broker lost its data.
        let mut groups = redis::pipe();
        for stream in &self.queue().streams {
            groups.cmd("XGROUP").arg("CREATE").arg(stream).arg(GROUP).arg("0").arg("MKSTREAM");
        }
        let created = self.connection.query(&groups).await?;
        // Another worker may have created the group first.
        let error =
            created.iter().filter_map(server_error).find(|error| !error.message().contains("BUSYGROUP"));
        error.map_or(Ok(Vec::new()), Err)
    }
}

fn unexpected_reply() -> Error {
    Error::internal("unexpected reply from a Redis script")
}
