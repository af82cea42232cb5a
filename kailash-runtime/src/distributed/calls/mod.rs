//! Tracks the calls of one driver: the tasks it has sent, until each is completed or cancelled.
//!
//! ```text
//! call() ──> open, unsent ──(send task)──> one XADD each, all in one round trip
//!             ^                                      │ a task that failed to send, or was lost, is unsent again
//!             └────────── reply reader ──────────────┘
//! ```

mod send;
mod stranded;

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry, UnitId, Workflow,
    event::EventKind,
    locks::MutexExt,
    node::{Context, Inputs, Outcome},
};
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    broker::{Broker, RedisBlobStore},
    chain::{ChainedNode, PrecomputedOutcomes},
    reply_reader,
    wire::{ReplyBody, TaskMessage, call_name},
    worker_registry::PlacedRoute,
};
use crate::task;

/// Sends tasks to workers and returns their outcomes. Clones share their state; dropping the last one shuts the driver
/// down.
#[derive(Clone)]
pub(super) struct TaskDispatcher {
    pub(super) table: Arc<CallTable>,
    stop: Arc<DropGuard>,
    /// Cancelled when the shutdown is complete.
    finished: CancellationToken,
}

pub(super) struct CallTable {
    pub(super) broker: Broker,
    pub(super) blobs: RedisBlobStore,
    /// The key of this driver's reply stream.
    pub(super) replies: String,
    state: Mutex<State>,
    /// Notified when there is something to send.
    wakeup: Notify,
}

#[derive(Default)]
struct State {
    last_call: u64,
    /// The number of times that the connection for sending tasks was lost.
    epoch: u64,
    open: HashMap<u64, OpenCall>,
    /// Calls that wait to be sent.
    unsent: Vec<u64>,
    /// Cancelled calls, each with the location of its task if it is enqueued.
    cancelled: Vec<(u64, Option<TaskLocation>)>,
    /// Calls whose blobs are no longer needed.
    blobs_to_release: Vec<u64>,
    /// At-most-once calls that have ended.
    markers_to_remove: Vec<u64>,
    precomputed: PrecomputedOutcomes,
}

/// The stream of a queue, and an entry id in it.
type TaskLocation = (Arc<str>, String);

/// A request to run a task on a worker.
pub(super) struct CallRequest {
    pub(super) queue: Arc<str>,
    /// How to find another queue, if the node has rules under `place`.
    pub(super) route: Option<Arc<PlacedRoute>>,
    pub(super) task: TaskMessage,
    /// The chained nodes, and the workflow that they belong to.
    pub(super) chain: Arc<[ChainedNode]>,
    pub(super) workflow: Workflow,
    pub(super) cx: Context,
}

/// A call that has no outcome yet.
struct OpenCall {
    queue: Arc<str>,
    route: Option<Arc<PlacedRoute>>,
    /// The number of workers that were lost with the task in the queues from which it has been moved.
    lost_workers: u32,
    task: Bytes,
    at_most_once: bool,
    /// Whether the inputs are stored in blobs.
    has_blobs: bool,
    /// The entry id of the task, once it is enqueued.
    entry: Option<String>,
    /// The epoch of the first send, if that send may have arrived.
    first_send_epoch: Option<u64>,
    result_tx: oneshot::Sender<Result<Outcome>>,
    chain: Arc<[ChainedNode]>,
    workflow: Workflow,
    cx: Context,
}

impl OpenCall {
    /// Closes the result channel. The waiting caller then cancels this call and makes a new one.
    fn restart(&mut self) {
        self.result_tx = oneshot::channel().0;
    }
}

impl TaskDispatcher {
    /// Creates a dispatcher on `broker`, with a reply stream named after `driver`.
    pub(super) fn new(broker: Broker, driver: &str) -> Self {
        let stop = CancellationToken::new();
        let replies = broker.key("replies", driver);
        let state = Mutex::default();
        let wakeup = Notify::new();
        let table =
            Arc::new(CallTable { blobs: RedisBlobStore(broker.clone()), broker, replies, state, wakeup });
        task::spawn(stop.clone().run_until_cancelled_owned(Arc::clone(&table).send_loop()));
        let finished = CancellationToken::new();
        let reader = reply_reader::read_replies(Arc::clone(&table), stop.clone());
        let finished_guard = finished.clone().drop_guard();
        task::spawn(async move {
            reader.await;
            drop(finished_guard);
        });
        Self { table, stop: Arc::new(stop.drop_guard()), finished }
    }

    /// Returns a token that is cancelled when the driver stops.
    pub(super) fn stopped(&self) -> CancellationToken {
        self.stop.token().clone()
    }

    /// Shuts the driver down and waits until the broker is notified.
    pub(super) async fn shutdown(&self) {
        self.stop.token().cancel();
        self.finished.cancelled().await;
    }

    /// Returns the outcome of a unit with these inputs, if a worker has already computed it as part of a chain.
    pub(super) fn take_precomputed(&self, unit: &UnitId, inputs: &Inputs) -> Option<Result<Outcome>> {
        self.table.state.locked().precomputed.take(unit, inputs)
    }

    /// Runs a task on a worker and waits for its outcome. Dropping the future cancels the task.
    pub(super) async fn call(&self, request: CallRequest) -> Result<Outcome> {
        let CallRequest { queue, route, mut task, chain, workflow, cx } = request;
        let table = &self.table;
        task.reply_to = table.replies.as_str().into();
        let at_most_once = task.at_most_once;
        loop {
            let number = {
                let mut state = table.state.locked();
                state.last_call += 1;
                state.last_call
            };
            let _guard = CallGuard { table, number };
            task.call = number;
            let (encoded, has_blobs) = task.encode(&table.name(number), &table.blobs).await?;
            if !has_blobs {
                task.inputs.clear();
            }
            let (result_tx, result_rx) = oneshot::channel();
            let call = OpenCall {
                queue: Arc::clone(&queue),
                route: route.clone(),
                lost_workers: 0,
                task: encoded.into(),
                at_most_once,
                has_blobs,
                entry: None,
                first_send_epoch: None,
                result_tx,
                chain: Arc::clone(&chain),
                workflow: workflow.clone(),
                cx: cx.clone(),
            };
            {
                let mut state = table.state.locked();
                state.open.insert(number, call);
                state.unsent.push(number);
            }
            table.wakeup.notify_one();
            if let Ok(outcome) = result_rx.await {
                return outcome;
            }
            // The broker lost the blobs: repeat the task as a new call.
        }
    }
}

/// Cancels a call on drop, unless it has completed.
struct CallGuard<'c> {
    table: &'c Arc<CallTable>,
    number: u64,
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.table.state.locked();
        if let Some(call) = state.open.remove(&self.number) {
            state.cancelled.push((self.number, call.entry.map(|entry| (call.queue, entry))));
            state.blobs_to_release.extend(call.has_blobs.then_some(self.number));
            state.markers_to_remove.extend(call.at_most_once.then_some(self.number));
            drop(state);
            self.table.wakeup.notify_one();
        }
    }
}

impl CallTable {
    pub(super) fn name(&self, call: u64) -> String {
        call_name(&self.replies, call)
    }

    /// Completes a call. `has_blobs` is true if some outputs were stored in blobs. The outcome of a call that is
    /// already completed or cancelled is discarded.
    pub(super) fn complete(&self, call: u64, outcome: Result<Outcome>, has_blobs: bool) {
        let mut state = self.state.locked();
        let open = state.open.remove(&call);
        if has_blobs || open.as_ref().is_some_and(|open| open.has_blobs) {
            state.blobs_to_release.push(call);
            self.wakeup.notify_one();
        }
        if open.as_ref().is_some_and(|open| open.at_most_once) {
            state.markers_to_remove.push(call);
            self.wakeup.notify_one();
        }
        drop(state);
        if let Some(open) = open {
            // The caller may have just been dropped.
            drop(open.result_tx.send(outcome));
        }
    }

    /// Caches the outcomes of the nodes that are chained to a call.
    pub(super) fn store_chained(&self, call: u64, bodies: Vec<ReplyBody>) {
        let mut state = self.state.locked();
        let Some((chain, workflow, unit)) = state
            .open
            .get(&call)
            .map(|open| (Arc::clone(&open.chain), open.workflow.clone(), open.cx.unit()))
        else {
            return;
        };
        for (node, body) in chain.iter().zip(bodies) {
            let Some(outcome) = body.into_inline_outcome() else { return };
            let mut unit = unit.clone();
            if let Some(step) = unit.path.last_mut() {
                step.node = node.node.clone();
            }
            state.precomputed.insert(unit, node.assumed_inputs(&workflow), outcome);
        }
    }

    /// Forwards an event of a remote body to the listeners of the run.
    pub(super) fn emit(&self, call: u64, event: EventKind) {
        let cx = self.state.locked().open.get(&call).map(|call| call.cx.clone());
        if let Some(cx) = cx {
            cx.emit(event);
        }
    }

    /// Returns the number, stream and entry id of each enqueued call.
    pub(super) fn enqueued(&self) -> Vec<(u64, Arc<str>, String)> {
        let state = self.state.locked();
        let open_calls = state.open.iter();
        open_calls
            .filter_map(|(call, open)| Some((*call, Arc::clone(&open.queue), open.entry.clone()?)))
            .collect()
    }

    /// Records that the reply to a call has arrived and its blobs are being fetched. The absent queue entry then does
    /// not count as a lost task.
    pub(super) fn mark_replied(&self, call: u64) {
        if let Some(open) = self.state.locked().open.get_mut(&call) {
            open.entry = None;
        }
    }

    /// Restarts a call that did not start because the broker lost its input blobs.
    pub(super) fn on_inputs_lost(&self, call: u64) {
        if let Some(open) = self.state.locked().open.get_mut(&call) {
            open.restart();
        }
    }

    /// Handles a task that the broker has lost: sends it again, or fails it as in doubt if it is an at-most-once task.
    pub(super) fn on_task_lost(&self, call: u64) {
        let mut state = self.state.locked();
        match state.open.get_mut(&call) {
            Some(open) if open.at_most_once => {
                drop(state);
                let message = "the broker lost the task, which may or may not have run";
                let error = Error::new(ErrorKind::Unavailable, "task.in_doubt", message);
                self.complete(call, Err(error.with_retry(Retry::Never)), false);
            }
            Some(open) if open.has_blobs => open.restart(),
            Some(open) => {
                open.entry = None;
                state.unsent.push(call);
                drop(state);
                self.wakeup.notify_one();
            }
            None => {}
        }
    }
}
