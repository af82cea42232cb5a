//! Sends the pending tasks, cancellations and cleanups of a driver to the broker in one round trip.

use std::{collections::HashSet, mem::take, sync::Arc};

use bytes::Bytes;
use kailash_core::{Result, Retry, exec::RetryDelays, locks::MutexExt};
use redis::Value as Reply;

use super::{CallTable, State, TaskLocation};
use crate::distributed::{
    broker::{ADD_ONCE, server_error, text, unavailable},
    fleet::QUEUES,
    reply_reader::DRIVER_KEYS_TTL_S,
    wire::markers_key,
};

/// The maximum number of tasks in a batch, and the approximate maximum of bytes.
const BATCH_LIMITS: (usize, usize) = (1024, 4 << 20);
/// The delays before retrying a failed send.
const RETRY_DELAYS: RetryDelays = RetryDelays::from_millis(20, 1000);
/// The approximate maximum length of the cancellation stream. Workers read its entries at once.
const MAX_CANCELLATIONS: usize = 10_000;

impl CallTable {
    /// Sends batches until the driver stops.
    pub(super) async fn send_loop(self: Arc<Self>) {
        let mut delays = RETRY_DELAYS;
        let markers = markers_key(&self.replies);
        // The queues that this driver has registered for `Fleet`. They may not have a worker yet.
        let mut registered: HashSet<Arc<str>> = HashSet::new();
        loop {
            let SendBatch { tasks, cancelled, blobs_to_release, markers_to_remove } = self.next_batch();
            if tasks.is_empty()
                && cancelled.is_empty()
                && blobs_to_release.is_empty()
                && markers_to_remove.is_empty()
            {
                self.wakeup.notified().await;
                continue;
            }
            let mut commands = redis::pipe();
            for OutgoingTask { call, queue, task, at_most_once } in &tasks {
                let Some(AtMostOnceSend { epoch, resend }) = at_most_once else {
                    commands.cmd("XADD").arg(&**queue).arg("*").arg("t").arg(&**task);
                    continue;
                };
                commands.cmd("EVAL").arg(ADD_ONCE).arg(2).arg(&**queue).arg(&markers);
                commands.arg(&**task).arg(*call).arg(DRIVER_KEYS_TTL_S).arg(*epoch).arg(u8::from(*resend));
            }
            for OutgoingTask { queue, .. } in &tasks {
                if registered.contains(queue) {
                    continue;
                }
                if self.broker.is_for_warmups(queue) {
                    // A worker that is lost cannot delete its stream.
                    commands.cmd("EXPIRE").arg(&**queue).arg(DRIVER_KEYS_TTL_S);
                } else {
                    let name = self.broker.queue_of(queue).0;
                    commands.cmd("SADD").arg(self.broker.key("known", QUEUES)).arg(name);
                    registered.insert(Arc::clone(queue));
                }
            }
            for (call, location) in &cancelled {
                self.add_cancellation(&mut commands, &self.name(*call));
                if let Some((queue, entry)) = location {
                    commands.cmd("XDEL").arg(&**queue).arg(entry);
                }
            }
            for call in &blobs_to_release {
                self.blobs.add_release(&mut commands, &self.name(*call));
            }
            if !markers_to_remove.is_empty() {
                commands.cmd("HDEL").arg(&markers).arg(&markers_to_remove);
            }
            let connected = self.broker.shared_connection().await.map(drop);
            let may_have_arrived = connected.is_ok();
            let response = match connected {
                Ok(()) => self.broker.exchange(&commands).await,
                Err(error) => Err(error),
            };
            // A task that a replica has rejected did not arrive, so it is sent again without being in doubt.
            let interrupted =
                response.is_err() || response.iter().flatten().any(|reply| unavailable(reply).is_some());
            if interrupted {
                let mut state = self.state.locked();
                if may_have_arrived && response.is_err() {
                    state.on_connection_lost(&tasks);
                }
                state.cancelled.extend(cancelled);
                state.blobs_to_release.extend(blobs_to_release);
                state.markers_to_remove.extend(markers_to_remove);
            }
            let failed = interrupted | self.record_results(&tasks, response);
            if failed {
                registered.clear();
                tokio::time::sleep(delays.next_delay()).await;
            } else {
                delays = RETRY_DELAYS;
            }
        }
    }

    /// Appends a command that cancels one call, or all calls of a reply stream.
    pub(in crate::distributed) fn add_cancellation(&self, commands: &mut redis::Pipeline, name: &str) {
        commands
            .cmd("XADD")
            .arg(self.broker.cancellations_key())
            .arg("MAXLEN")
            .arg("~")
            .arg(MAX_CANCELLATIONS);
        commands.arg("*").arg("c").arg(name);
    }

    /// Removes and returns the next batch to send.
    fn next_batch(&self) -> SendBatch {
        let mut state = self.state.locked();
        let mut tasks = Vec::new();
        let mut bytes = 0;
        let mut remaining = take(&mut state.unsent).into_iter();
        for call in remaining.by_ref() {
            // Skips a call that was cancelled before it was sent.
            if let Some(open) = state.open.get(&call) {
                bytes += open.task.len();
                let queue = Arc::clone(&open.queue);
                let task = open.task.clone();
                let epoch = open.first_send_epoch.unwrap_or(state.epoch);
                let resend = open.first_send_epoch.is_some();
                tasks.push(OutgoingTask {
                    call,
                    queue,
                    task,
                    at_most_once: open.at_most_once.then_some(AtMostOnceSend { epoch, resend }),
                });
            }
            if tasks.len() >= BATCH_LIMITS.0 || bytes >= BATCH_LIMITS.1 {
                break;
            }
        }
        state.unsent = remaining.collect();
        let cancelled = take(&mut state.cancelled);
        let blobs_to_release = take(&mut state.blobs_to_release);
        let markers_to_remove = take(&mut state.markers_to_remove);
        SendBatch { tasks, cancelled, blobs_to_release, markers_to_remove }
    }

    /// Records the entry id of each enqueued task and marks the failed ones as unsent. Returns whether any failed.
    fn record_results(&self, record_results: &[OutgoingTask], response: Result<Vec<Reply>>) -> bool {
        let (replies, error) = match response {
            Ok(replies) => (replies, None),
            Err(error) => (Vec::new(), Some(error)),
        };
        let mut failed = false;
        for (index, OutgoingTask { call, at_most_once, .. }) in record_results.iter().enumerate() {
            let error = error.clone().or_else(|| server_error(replies.get(index)?));
            match error {
                Some(error) if error.retry() == Retry::Never => self.complete(*call, Err(error), false),
                Some(error) => {
                    failed = true;
                    tracing::debug!(%error, "cannot send a task; retrying");
                    self.state.locked().unsent.push(*call);
                }
                None if at_most_once.is_some() && replies.get(index) == Some(&Reply::Nil) => {
                    self.on_task_lost(*call);
                }
                None => {
                    if let Some(open) = self.state.locked().open.get_mut(call) {
                        open.entry = replies.get(index).and_then(text).map(str::to_owned);
                    }
                }
            }
        }
        failed
    }
}

impl State {
    /// Records that the connection was lost while these tasks were sent, so any of them may have arrived.
    fn on_connection_lost(&mut self, tasks: &[OutgoingTask]) {
        for OutgoingTask { call, .. } in tasks {
            if let Some(open) = self.open.get_mut(call) {
                open.first_send_epoch.get_or_insert(self.epoch);
            }
        }
        self.epoch += 1;
    }
}

/// The work for one round trip.
struct SendBatch {
    tasks: Vec<OutgoingTask>,
    /// Cancelled calls, and calls whose blobs are no longer needed.
    cancelled: Vec<(u64, Option<TaskLocation>)>,
    blobs_to_release: Vec<u64>,
    markers_to_remove: Vec<u64>,
}

struct OutgoingTask {
    call: u64,
    queue: Arc<str>,
    task: Bytes,
    /// Set for an at-most-once task.
    at_most_once: Option<AtMostOnceSend>,
}

struct AtMostOnceSend {
    /// The epoch of the first send.
    epoch: u64,
    /// Whether an earlier send may have arrived.
    resend: bool,
}
