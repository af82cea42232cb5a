//! The calls of one driver: tasks that were sent away, until they are answered or given up.
//!
//! ```text
//! call() ──> open, new ──(sending task)──> one XADD each, all in one round trip
//!             ^                                      │ what could not be sent, or was lost, is new again
//!             └──────────── hearing ─────────────────┘
//! ```

mod send;

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry, UnitId, Workflow,
    event::EventKind,
    node::{Context, Inputs, Outcome},
};
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    broker::{Blobs, Broker},
    chain::{Ahead, Then},
    hearing,
    wire::{Task, Told, call_name},
};

/// Sends tasks away and gives their answers. Clones are the same; with the last one the driver is gone.
#[derive(Clone)]
pub(super) struct Calls {
    pub(super) inner: Arc<Inner>,
    stop: Arc<DropGuard>,
    /// Told when the driver has left.
    left: CancellationToken,
}

pub(super) struct Inner {
    pub(super) broker: Broker,
    pub(super) blobs: Blobs,
    /// The stream of this driver's answers.
    pub(super) replies: String,
    state: Mutex<State>,
    /// Told when there is something to send.
    filled: Notify,
}

#[derive(Default)]
struct State {
    last: u64,
    /// How often the connection was lost on which tasks are sent.
    age: u64,
    open: HashMap<u64, Call>,
    /// Calls that are to be sent.
    new: Vec<u64>,
    /// Calls that nobody waits for any more, and where each stands in which queue.
    over: Vec<(u64, Option<Place>)>,
    /// Calls whose large values nobody needs any more.
    free: Vec<u64>,
    /// Calls that are over and were marked, because they must not be done twice.
    marked: Vec<u64>,
    ahead: Ahead,
}

/// A queue, and an entry in it.
type Place = (Arc<str>, String);

/// What is asked of a worker.
pub(super) struct Request {
    pub(super) queue: Arc<str>,
    pub(super) task: Task,
    /// The nodes that follow, and the workflow they are of.
    pub(super) then: Arc<[Then]>,
    pub(super) workflow: Workflow,
    pub(super) cx: Context,
}

/// A call that is not answered.
struct Call {
    queue: Arc<str>,
    task: Bytes,
    once: bool,
    /// Whether it has large values that lie apart.
    held: bool,
    /// Where it stands in its queue, once it does.
    entry: Option<String>,
    /// The age in which it was sent first, if it may have arrived then.
    sent_in: Option<u64>,
    answer: oneshot::Sender<Result<Outcome>>,
    then: Arc<[Then]>,
    workflow: Workflow,
    cx: Context,
}

impl Call {
    /// Tells whoever waits that there will be no answer: it gives the call up and makes another one.
    fn make_again(&mut self) {
        self.answer = oneshot::channel().0;
    }
}

impl Calls {
    /// Calls over `broker`, answered in a stream of their own called after `driver`.
    pub(super) fn new(broker: Broker, driver: &str) -> Self {
        let (stop, replies) = (CancellationToken::new(), broker.key("replies", driver));
        let (state, filled) = (Mutex::default(), Notify::new());
        let inner = Arc::new(Inner { blobs: Blobs(broker.clone()), broker, replies, state, filled });
        tokio::spawn(stop.clone().run_until_cancelled_owned(Arc::clone(&inner).send()));
        let (left, hearing) = (CancellationToken::new(), hearing::hear(Arc::clone(&inner), stop.clone()));
        let leaving = left.clone().drop_guard();
        tokio::spawn(async move {
            hearing.await;
            drop(leaving);
        });
        Self { inner, stop: Arc::new(stop.drop_guard()), left }
    }

    /// Told when the driver ends.
    pub(super) fn stopped(&self) -> CancellationToken {
        self.stop.token().clone()
    }

    /// Ends the driver, and waits until the broker knows.
    pub(super) async fn leave(&self) {
        self.stop.token().cancel();
        self.left.cancelled().await;
    }

    /// The outcome of a unit with these inputs, if a worker has told it before it was asked for.
    pub(super) fn known(&self, unit: &UnitId, inputs: &Inputs) -> Option<Result<Outcome>> {
        self.inner.lock().ahead.take(unit, inputs)
    }

    /// Has a worker do a task, and waits for what becomes of it. Dropping the future gives the task up.
    pub(super) async fn call(&self, request: Request) -> Result<Outcome> {
        let Request { queue, mut task, then, workflow, cx } = request;
        let inner = &self.inner;
        task.reply_to = inner.replies.as_str().into();
        let once = task.once;
        loop {
            let number = {
                let mut state = inner.lock();
                state.last += 1;
                state.last
            };
            let _given_up = GivenUp { inner, number };
            task.call = number;
            let (encoded, held) = task.encode(&inner.name(number), &inner.blobs).await?;
            if !held {
                task.inputs.clear();
            }
            let (answer, answered) = oneshot::channel();
            let (queue, then) = (Arc::clone(&queue), Arc::clone(&then));
            let (workflow, cx) = (workflow.clone(), cx.clone());
            let (task, entry, sent_in) = (encoded.into(), None, None);
            let call = Call { queue, task, once, held, entry, sent_in, answer, then, workflow, cx };
            {
                let mut state = inner.lock();
                state.open.insert(number, call);
                state.new.push(number);
            }
            inner.filled.notify_one();
            if let Ok(outcome) = answered.await {
                return outcome;
            }
            // The broker has lost its large values: it is another call with the same.
        }
    }
}

/// Ends a call whose answer is there or not wanted any more.
struct GivenUp<'c> {
    inner: &'c Arc<Inner>,
    number: u64,
}

impl Drop for GivenUp<'_> {
    fn drop(&mut self) {
        let mut state = self.inner.lock();
        if let Some(call) = state.open.remove(&self.number) {
            state.over.push((self.number, call.entry.map(|entry| (call.queue, entry))));
            state.free.extend(call.held.then_some(self.number));
            state.marked.extend(call.once.then_some(self.number));
            drop(state);
            self.inner.filled.notify_one();
        }
    }
}

impl Inner {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn name(&self, call: u64) -> String {
        call_name(&self.replies, call)
    }

    /// Takes the answer to a call, of which some values lie apart if it is `held`. None waits for one that was answered or
    /// given up before.
    pub(super) fn answer(&self, call: u64, outcome: Result<Outcome>, held: bool) {
        let mut state = self.lock();
        let open = state.open.remove(&call);
        if held || open.as_ref().is_some_and(|open| open.held) {
            state.free.push(call);
            self.filled.notify_one();
        }
        if open.as_ref().is_some_and(|open| open.once) {
            state.marked.push(call);
            self.filled.notify_one();
        }
        drop(state);
        if let Some(open) = open {
            // Whoever waited may have gone just now.
            drop(open.answer.send(outcome));
        }
    }

    /// Keeps what became of the nodes behind that of a call.
    pub(super) fn keep_ahead(&self, call: u64, told: Vec<Told>) {
        let mut state = self.lock();
        let Some((then, workflow, unit)) =
            state.open.get(&call).map(|open| (Arc::clone(&open.then), open.workflow.clone(), open.cx.unit()))
        else {
            return;
        };
        for (then, told) in then.iter().zip(told) {
            let Some(outcome) = told.outcome() else { return };
            let mut unit = unit.clone();
            if let Some(step) = unit.path.last_mut() {
                step.node = then.node.clone();
            }
            state.ahead.keep(unit, then.assumed(&workflow), outcome);
        }
    }

    /// Tells listeners of the run what a body tells.
    pub(super) fn tell(&self, call: u64, what: EventKind) {
        let cx = self.lock().open.get(&call).map(|call| call.cx.clone());
        if let Some(cx) = cx {
            cx.emit(what);
        }
    }

    /// The calls that stand in a queue: their numbers, queues and entries.
    pub(super) fn standing(&self) -> Vec<(u64, Arc<str>, String)> {
        let state = self.lock();
        let standing = state.open.iter();
        standing
            .filter_map(|(call, open)| Some((*call, Arc::clone(&open.queue), open.entry.clone()?)))
            .collect()
    }

    /// Takes note that a call is answered, and its answer is fetched: the task is not missed in its queue any more.
    pub(super) fn heard(&self, call: u64) {
        if let Some(open) = self.lock().open.get_mut(&call) {
            open.entry = None;
        }
    }

    /// Takes note that the broker has lost the large inputs of a call, which did not begin therefore.
    pub(super) fn lost_inputs(&self, call: u64) {
        if let Some(open) = self.lock().open.get_mut(&call) {
            open.make_again();
        }
    }

    /// Takes note that the broker has lost a task: it is sent again, unless it may have been done and must not be done
    /// twice.
    pub(super) fn lost(&self, call: u64) {
        let mut state = self.lock();
        match state.open.get_mut(&call) {
            Some(open) if open.once => {
                drop(state);
                let message = "the broker has lost the task, and nobody knows whether it was done";
                let error = Error::new(ErrorKind::Unavailable, "task.in_doubt", message);
                self.answer(call, Err(error.with_retry(Retry::Never)), false);
            }
            Some(open) if open.held => open.make_again(),
            Some(open) => {
                open.entry = None;
                state.new.push(call);
                drop(state);
                self.filled.notify_one();
            }
            None => {}
        }
    }
}
