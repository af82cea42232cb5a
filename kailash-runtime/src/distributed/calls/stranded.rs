//! Moves a placed task to other workers when all those that it was sent to are gone.
//!
//! Workers with the same profile take over each other's tasks. But the last of them may be lost, or may come back with
//! another label. Its queue is then served by no worker, although one with another profile satisfies the node.

use std::sync::Arc;

use kailash_core::{Result, locks::MutexExt};
use redis::Value as Reply;

use super::{CallTable, TaskLocation};
use crate::distributed::{
    broker::{GROUP, WITHDRAW_TASK},
    fleet::list_workers,
    wire::markers_key,
    worker::{DEFAULT_ATTEMPTS, in_doubt, poison_error},
    worker_registry::PlacedRoute,
};

/// The number of tasks that are withdrawn in one round trip.
const BATCH_TASKS: usize = 1024;

/// An enqueued task whose node has rules under `place`.
struct PlacedTask {
    call: u64,
    location: TaskLocation,
    route: Arc<PlacedRoute>,
}

impl CallTable {
    /// Moves each stranded task for which there is another worker. The others stay, in case their workers return.
    ///
    /// It must not run beside the search for lost tasks, which would miss a task that is between two queues.
    pub(in crate::distributed) async fn move_stranded_tasks(&self) -> Result<()> {
        let placed = self.placed_tasks();
        if placed.is_empty() {
            return Ok(());
        }

        let workers = list_workers(&self.broker).await?;
        let mut moves = Vec::new();
        for task in placed {
            let (queue, priority) = self.broker.queue_of(&task.location.0);
            if workers.iter().any(|worker| worker.serves(queue)) {
                continue;
            }
            if let Some(other) = task.route.next_queue(&workers) {
                let stream: Arc<str> = self.broker.streams(&other)[priority as usize].as_str().into();
                moves.push((task, stream));
            }
        }

        for batch in moves.chunks(BATCH_TASKS) {
            self.move_tasks(batch).await?;
        }
        Ok(())
    }

    fn placed_tasks(&self) -> Vec<PlacedTask> {
        let mut placed = Vec::new();
        for (call, open) in &self.state.locked().open {
            if let (Some(route), Some(entry)) = (&open.route, &open.entry) {
                let location = (Arc::clone(&open.queue), entry.clone());
                placed.push(PlacedTask { call: *call, location, route: Arc::clone(route) });
            }
        }
        placed
    }

    /// Withdraws each task from its stream, and sends it to the stream that is paired with it.
    async fn move_tasks(&self, moves: &[(PlacedTask, Arc<str>)]) -> Result<()> {
        let markers = markers_key(&self.replies);
        let mut commands = redis::pipe();
        for (PlacedTask { call, location: (stream, entry), .. }, _) in moves {
            commands.cmd("EVAL").arg(WITHDRAW_TASK).arg(2).arg(&**stream).arg(&markers);
            commands.arg(GROUP).arg(entry).arg(*call);
        }

        for ((task, stream), reply) in moves.iter().zip(self.broker.exchange(&commands).await?) {
            // Any other reply means that the task has just completed, or that the next check must try again.
            let Reply::Array(values) = reply else { continue };
            let [Reply::Int(has_started), Reply::Int(holders)] = values[..] else { continue };
            if has_started == 1 {
                self.complete(task.call, Err(in_doubt()), false);
            } else {
                self.send_again(task.call, stream, u32::try_from(holders).unwrap_or(u32::MAX));
            }
        }
        Ok(())
    }

    /// Sends a withdrawn task to `stream`, unless it has ended too many workers. `holders` were lost in its last queue.
    fn send_again(&self, call: u64, stream: &Arc<str>, holders: u32) {
        let mut state = self.state.locked();
        let Some(open) = state.open.get_mut(&call) else { return };
        open.lost_workers = open.lost_workers.saturating_add(holders);
        if open.lost_workers >= DEFAULT_ATTEMPTS {
            let error = poison_error(open.lost_workers);
            drop(state);
            return self.complete(call, Err(error), false);
        }

        tracing::info!(from = &*open.queue, to = &**stream, "task moved, because its workers are gone");
        open.queue = Arc::clone(stream);
        open.entry = None;
        open.first_send_epoch = None;
        state.unsent.push(call);
        drop(state);
        self.wakeup.notify_one();
    }
}
