//! Sends replies to drivers in batches. A reply counts only if this worker still holds the task.

use std::{
    collections::HashMap,
    mem::take,
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{Result, exec::Priority, locks::MutexExt};
use redis::Value;
use tokio::sync::Notify;

use super::{WorkerShared, queue::TaskRef};
use crate::{
    distributed::{
        broker::{COMPLETE_TASKS, GROUP, server_error},
        wire::{EncodedReply, TaskMessage, TaskReply, call_name},
    },
    task,
};

/// The maximum number of replies in a batch.
const MAX_BATCH_REPLIES: usize = 1024;
/// The delay before retrying a failed send.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The replies and events that wait to be sent.
#[derive(Default)]
pub(super) struct ReplyOutbox {
    state: Mutex<PendingMessages>,
    wakeup: Notify,
}

#[derive(Default)]
struct PendingMessages {
    replies: Vec<PendingReply>,
    /// Events that running bodies have emitted: the reply stream and the encoded event.
    events: Vec<(String, Vec<u8>)>,
}

struct PendingReply {
    queue: usize,
    task_ref: TaskRef,
    reply_to: String,
    reply: Vec<u8>,
}

/// The replies for one queue stream and one driver.
struct ReplyGroup {
    queue: usize,
    priority: Priority,
    reply_to: String,
    replies: Vec<(String, Vec<u8>)>,
}

impl ReplyOutbox {
    fn push_reply(&self, queue: usize, task_ref: TaskRef, reply_to: String, reply: Vec<u8>) {
        self.state.locked().replies.push(PendingReply { queue, task_ref, reply_to, reply });
        self.wakeup.notify_one();
    }

    /// Queues an event of a running body for its driver.
    pub(super) fn push_event(&self, reply_to: &str, event: Vec<u8>) {
        self.state.locked().events.push((reply_to.to_owned(), event));
        self.wakeup.notify_one();
    }

    fn next_batch(&self) -> PendingMessages {
        let mut pending = self.state.locked();
        let count = pending.replies.len().min(MAX_BATCH_REPLIES);
        let rest = pending.replies.split_off(count);
        PendingMessages {
            replies: std::mem::replace(&mut pending.replies, rest),
            events: take(&mut pending.events),
        }
    }
}

/// Sends replies until the future is dropped. Rejected replies are retried with the next batch.
pub(super) async fn send_replies(shared: Arc<WorkerShared>) {
    let mut groups = Vec::new();
    let mut unsent_events = Vec::new();
    loop {
        let PendingMessages { replies, events } = shared.replies.next_batch();
        groups.extend(group_replies(replies));
        unsent_events.extend(events);
        if groups.is_empty() && unsent_events.is_empty() {
            shared.replies.wakeup.notified().await;
            continue;
        }
        if let Err(error) = shared.send_batch(&mut groups, &mut unsent_events).await {
            // Lease renewal continues in the meantime.
            tracing::debug!(%error, "cannot send replies; retrying");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

/// Groups replies by queue stream and driver.
fn group_replies(replies: Vec<PendingReply>) -> Vec<ReplyGroup> {
    let mut indices: HashMap<(usize, Priority, String), usize> = HashMap::new();
    let mut groups: Vec<ReplyGroup> = Vec::new();
    for PendingReply { queue, task_ref: TaskRef { priority, entry }, reply_to, reply } in replies {
        let index = *indices.entry((queue, priority, reply_to.clone())).or_insert(groups.len());
        if index == groups.len() {
            groups.push(ReplyGroup { queue, priority, reply_to, replies: Vec::new() });
        }
        groups[index].replies.push((entry, reply));
    }
    groups
}

impl WorkerShared {
    /// Queues the reply to a task.
    ///
    /// Large outputs are first moved to blobs in the background, which is slow if the broker is distant or full. Other
    /// replies do not wait for that, and they free memory on the broker.
    pub(super) fn reply(
        self: &Arc<Self>,
        queue: usize,
        task_ref: TaskRef,
        task: &TaskMessage,
        reply: TaskReply,
    ) {
        let shared = Arc::clone(self);
        let reply_to = task.reply_to.to_string();
        let enqueue = move |encoded: Result<Vec<u8>>| match encoded {
            Ok(bytes) => shared.replies.push_reply(queue, task_ref, reply_to, bytes),
            Err(error) => tracing::warn!(%error, "cannot encode a reply"),
        };
        match reply.encode() {
            Ok(EncodedReply::Inline(bytes)) => enqueue(Ok(bytes)),
            Ok(EncodedReply::Large(reply)) => {
                let shared = Arc::clone(self);
                let holder = call_name(&task.reply_to, task.call);
                task::spawn(async move { enqueue(reply.encode_with_blobs(&holder, &shared.blobs).await) });
            }
            Err(error) => enqueue(Err(error)),
        }
    }

    /// Sends replies and events. Those that must be sent again stay in the vectors.
    async fn send_batch(
        &self,
        groups: &mut Vec<ReplyGroup>,
        events: &mut Vec<(String, Vec<u8>)>,
    ) -> Result<()> {
        let mut commands = redis::pipe();
        for (reply_to, event) in events.iter() {
            commands.cmd("XADD").arg(reply_to).arg("*").arg("r").arg(event);
        }
        for ReplyGroup { queue, priority, reply_to, replies } in groups.iter() {
            let stream = &self.queues[*queue].streams[*priority as usize];
            commands.cmd("EVAL").arg(COMPLETE_TASKS).arg(2).arg(stream).arg(reply_to);
            commands.arg(GROUP).arg(&self.name);
            for (entry, bytes) in replies {
                commands.arg(entry).arg(bytes);
            }
        }
        let mut responses = self.broker.query(&commands).await?.into_iter().skip(events.len());
        // A rejected event is dropped, because a retry would duplicate the accepted ones.
        events.clear();
        let mut rejected = None;
        groups.retain(|ReplyGroup { queue, priority, replies, .. }| {
            let response = responses.next().unwrap_or(Value::Nil);
            if let Some(error) = server_error(&response) {
                rejected = Some(error);
                return true;
            }
            let entries = || replies.iter().map(|(entry, _)| entry.as_str());
            if let Value::Array(held) = response {
                let lost = entries().zip(held).filter(|(_, held)| *held == Value::Int(0));
                self.on_leases_lost(*queue, *priority, lost.map(|(entry, _)| entry));
            }
            self.queues[*queue].remove(*priority, entries());
            false
        });
        rejected.map_or(Ok(()), Err)
    }
}
