//! Reads the reply stream of a driver in order, and detects tasks that the broker has lost.

use std::{
    collections::HashSet,
    sync::Arc,
    time::{Duration, Instant},
};

use kailash_core::{Error, ErrorKind, Result, node::Outcome};
use tokio_util::sync::CancellationToken;

use super::{
    broker::{DedicatedConnection, StreamEntry, entries, server_error, streams},
    calls::CallTable,
    wire::{LOST_INPUTS, ReplyBody, TaskReply, decode, markers_key, outputs},
};
use crate::task;

/// The timeout of one blocking read in ms, and the maximum number of replies per read.
const READ_LIMITS: (u64, u64) = (5000, 1024);
/// The interval between checks that the broker still has every task. The check runs even if the connection was never
/// lost.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The delay before retrying an unreachable broker.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long the replies and markers of a lost driver stay in Redis, in seconds.
pub(super) const DRIVER_KEYS_TTL_S: u64 = 86_400;

/// Reads replies until `stop` is cancelled, then deletes the keys of the driver.
pub(super) async fn read_replies(calls: Arc<CallTable>, stop: CancellationToken) {
    let mut reader =
        ReplyReader { connection: calls.broker.dedicated_connection(), handled: Vec::new(), calls };
    stop.run_until_cancelled(reader.run()).await;
    let mut cleanup = redis::pipe();
    // Cancels the tasks that workers still run for this driver.
    reader.calls.add_cancellation(&mut cleanup, &reader.calls.replies);
    cleanup.cmd("UNLINK").arg(&reader.calls.replies).arg(markers_key(&reader.calls.replies));
    if let Err(error) = reader.calls.broker.query(&cleanup).await {
        tracing::debug!(%error, "cannot delete the replies of this driver; they expire after a day");
    }
}

struct ReplyReader {
    calls: Arc<CallTable>,
    connection: DedicatedConnection,
    /// The ids of the replies that are handled, and still in the stream.
    handled: Vec<String>,
}

impl ReplyReader {
    async fn run(&mut self) {
        let mut lost = false;
        let mut last_check = Instant::now();
        loop {
            let is_check_due = lost || last_check.elapsed() > RECHECK_INTERVAL;
            let result = if is_check_due {
                self.check_tasks().await
            } else {
                self.read(Some(READ_LIMITS.0)).await.map(drop)
            };
            if is_check_due && result.is_ok() {
                lost = false;
                last_check = Instant::now();
            }

            if let Err(error) = result {
                tracing::debug!(%error, "cannot read replies");
                if self.connection.is_lost() {
                    lost = true;
                    // The shared connection may be broken too, and a task sent on a broken connection is in doubt.
                    self.calls.broker.reset_shared().await;
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Processes new replies and returns their number. Blocks for up to `block_ms` if it is set.
    ///
    /// It deletes what it has handled and reads from the start, instead of reading after the last id. Redis takes ids from
    /// its clock, so a new reply may have a lower id once Redis has lost the stream.
    async fn read(&mut self, block_ms: Option<u64>) -> Result<usize> {
        let replies = &self.calls.replies;
        let mut commands = redis::pipe();
        if !self.handled.is_empty() {
            commands.cmd("XDEL").arg(replies).arg(&self.handled);
        }
        commands.cmd("EXPIRE").arg(replies).arg(DRIVER_KEYS_TTL_S);
        commands.cmd("EXPIRE").arg(markers_key(replies)).arg(DRIVER_KEYS_TTL_S);
        commands.cmd("XREAD").arg("COUNT").arg(READ_LIMITS.1);
        if let Some(block_ms) = block_ms {
            commands.arg("BLOCK").arg(block_ms);
        }
        commands.arg("STREAMS").arg(replies).arg("0");

        let mut responses = self.connection.query(&commands).await?;
        if let Some(error) = responses.iter().find_map(server_error) {
            return Err(error);
        }
        let read = responses.pop().ok_or_else(|| Error::internal("Redis returned too few replies"))?;

        let received: Vec<StreamEntry> = streams(read).into_iter().flat_map(|(_, entries)| entries).collect();
        for entry in &received {
            self.handle_reply(&entry.body);
        }
        self.handled = received.into_iter().map(|entry| entry.id).collect();
        Ok(self.handled.len())
    }

    fn handle_reply(&self, body: &[u8]) {
        match decode::<TaskReply>(body) {
            Ok(TaskReply { call, body: ReplyBody::Event(event), .. }) => self.calls.emit(call, event),
            Ok(TaskReply { call, body: ReplyBody::Failed(error), .. }) => match Error::from(error) {
                error if error.code() == LOST_INPUTS => self.calls.on_inputs_lost(call),
                error => self.calls.complete(call, Err(error), false),
            },
            Ok(TaskReply { call, body: ReplyBody::Done(payloads), chained, .. }) => {
                if !chained.is_empty() {
                    self.calls.store_chained(call, chained);
                }
                let calls = Arc::clone(&self.calls);
                let fetch_outputs = async move {
                    match outputs(payloads, &calls.blobs).await {
                        Ok((outputs, has_blobs)) => {
                            calls.complete(call, Ok(Outcome::Done(outputs)), has_blobs);
                        }
                        // The broker lost the blobs before they were fetched.
                        Err(error) if error.kind() == ErrorKind::Missing => calls.on_task_lost(call),
                        Err(error) => calls.complete(call, Err(error), true),
                    }
                };
                // Completes at once, unless an output is stored in a blob.
                let mut fetch_outputs = Box::pin(fetch_outputs);
                if futures_util::FutureExt::now_or_never(&mut fetch_outputs).is_none() {
                    self.calls.mark_replied(call);
                    task::spawn(fetch_outputs);
                }
            }
            Err(error) => tracing::warn!(%error, "cannot decode a reply"),
        }
    }

    /// Looks after the tasks that no worker would ever answer.
    async fn check_tasks(&mut self) -> Result<()> {
        self.detect_lost_tasks().await?;
        self.calls.move_stranded_tasks().await
    }

    /// Finds the tasks that the broker no longer has. A completed task is not among them, because its reply is added
    /// atomically with its removal.
    async fn detect_lost_tasks(&mut self) -> Result<()> {
        let enqueued = self.calls.enqueued();
        let mut missing = HashSet::new();
        for chunk in enqueued.chunks(1024) {
            let mut commands = redis::pipe();
            for (_, queue, entry) in chunk {
                commands.cmd("XRANGE").arg(&**queue).arg(entry).arg(entry);
            }
            let responses = self.connection.query(&commands).await?;
            let lookups = chunk.iter().zip(responses).filter(|(_, lookups)| server_error(lookups).is_none());
            missing.extend(
                lookups
                    .filter(|(_, response)| entries(response.clone()).is_empty())
                    .map(|((call, ..), _)| *call),
            );
        }
        while self.read(None).await? > 0 {}
        let open: HashSet<u64> = self.calls.enqueued().into_iter().map(|(call, ..)| call).collect();
        for call in missing.intersection(&open) {
            self.calls.on_task_lost(*call);
        }
        Ok(())
    }
}
