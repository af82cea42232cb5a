//! Hands presses from their requests to the node, each at most once and only while it is fresh.

use std::{
    collections::{HashMap, VecDeque},
    sync::Mutex,
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Result, Retry, Text, locks::MutexExt};
use tokio::{
    sync::{Notify, oneshot},
    time::timeout,
};

use super::press::Press;

/// How long a press waits for its node. The flow is stalled or busy if it takes longer.
const TAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// How much longer the request then waits for the disk.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of presses whose ids are remembered.
const REMEMBERED_PRESSES: usize = 1000;

/// Answers the request of a press, once that is durable.
pub struct Receipt {
    reply: oneshot::Sender<bool>,
    is_repeat: bool,
}

impl Receipt {
    /// Tells the sender that the press counts.
    pub fn confirm(self) {
        // A sender that has left learns it when it repeats the request.
        self.reply.send(self.is_repeat).ok();
    }
}

/// What a node has taken from the queue.
#[derive(Default)]
pub struct TakenPresses {
    /// The presses to emit.
    pub new: Vec<Press>,
    /// The ids that are no longer remembered.
    pub forgotten: Vec<Text>,
    /// The requests of the new presses, and those that have repeated an earlier one.
    pub receipts: Vec<Receipt>,
}

#[derive(Default)]
pub(super) struct PressQueue {
    state: Mutex<State>,
    has_waiting: Notify,
}

#[derive(Default)]
struct State {
    waiting: Vec<(Press, oneshot::Sender<bool>)>,
    /// The ids of the presses that the node has taken, each with its [content](Press::content), and the oldest first.
    taken: HashMap<Text, Text>,
    order: VecDeque<Text>,
}

impl PressQueue {
    /// Creates a queue that remembers these ids with their contents, the oldest first.
    pub(super) fn new(presses: Vec<(Text, Text)>) -> Self {
        let order = presses.iter().map(|(id, _)| id.clone()).collect();
        let state = State { waiting: Vec::new(), taken: presses.into_iter().collect(), order };
        Self { state: Mutex::new(state), has_waiting: Notify::new() }
    }

    /// Returns whether the node has taken `press` before.
    ///
    /// # Errors
    /// Code `press.id` if another press has had its id.
    pub(super) fn has_taken(&self, press: &Press) -> Result<bool> {
        let state = self.state.locked();
        let waiting =
            state.waiting.iter().find(|(other, _)| other.id == press.id).map(|(other, _)| other.content());
        let taken = state.taken.get(&press.id);

        if taken.or(waiting.as_ref()).is_some_and(|content| *content != press.content()) {
            let error = Error::new(ErrorKind::Conflict, "press.id", "another press has had this `id`");
            return Err(error.with_retry(Retry::Never).with_hint("give each press a random `id` of its own"));
        }
        Ok(taken.is_some())
    }

    /// Waits until the node has stored `press`. Returns whether it had done so before.
    pub(super) async fn send(&self, press: Press) -> Result<bool> {
        let id = press.id.clone();
        let (reply, mut answer) = oneshot::channel();
        {
            let waiting = &mut self.state.locked().waiting;
            waiting.retain(|(_, reply)| !reply.is_closed());
            waiting.push((press, reply));
        }
        self.has_waiting.notify_one();

        if let Ok(answer) = timeout(TAKE_TIMEOUT, &mut answer).await {
            return answer.map_err(|_| in_doubt());
        }
        {
            let mut state = self.state.locked();
            if !state.taken.contains_key(&id) {
                state.waiting.retain(|(press, _)| press.id != id);
                return Err(expired("the flow has not taken it in time"));
            }
        }
        match timeout(STORE_TIMEOUT, answer).await {
            Ok(Ok(is_repeat)) => Ok(is_repeat),
            _ => Err(in_doubt()),
        }
    }

    /// Waits until a press may be waiting.
    pub(super) async fn wait(&self) {
        self.has_waiting.notified().await;
    }

    pub(super) fn take(&self) -> TakenPresses {
        let state = &mut *self.state.locked();
        let mut taken = TakenPresses::default();

        // A press whose sender has left must not act later, when that person no longer watches.
        for (press, reply) in state.waiting.drain(..).filter(|(_, reply)| !reply.is_closed()) {
            let is_repeat = state.taken.contains_key(&press.id);
            taken.receipts.push(Receipt { reply, is_repeat });
            if !is_repeat {
                state.taken.insert(press.id.clone(), press.content());
                state.order.push_back(press.id.clone());
                taken.new.push(press);
            }
        }

        let surplus = state.order.len().saturating_sub(REMEMBERED_PRESSES);
        for id in state.order.drain(..surplus) {
            state.taken.remove(&id);
            taken.forgotten.push(id);
        }
        taken
    }
}

pub(super) fn expired(reason: &str) -> Error {
    Error::new(
        ErrorKind::Conflict,
        "press.expired",
        format!("the press has expired without an effect: {reason}"),
    )
    .with_retry(Retry::Never)
}

fn in_doubt() -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "press.in_doubt",
        "the flow has not confirmed the press, which may count",
    )
    .with_hint("repeat the request with the same `id`")
}
