//! Sends what a driver has for its broker, all in one round trip: tasks, and what is over.

use std::{collections::HashSet, mem::take, sync::Arc, time::Duration};

use bytes::Bytes;
use kailash_core::{Result, Retry};
use redis::Value as Reply;

use super::{Inner, Place, State};
use crate::distributed::{
    broker::{ADD_ONCE, refusal, text, unavailable},
    fleet::QUEUES,
    hearing::KEEP,
    wire::marks_name,
};

/// How many tasks are sent at once, and how many bytes at about most.
const BATCH: (usize, usize) = (1024, 4 << 20);
/// How long until a broker that takes nothing is tried again, at first and at most.
const AGAIN: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));
/// How many calls that were given up are told at about most: workers hear of them at once.
const GIVEN_UP: usize = 10_000;

impl Inner {
    /// Sends what there is, as long as there is a driver.
    pub(super) async fn send(self: Arc<Self>) {
        let mut again = AGAIN.0;
        let marks = marks_name(&self.replies);
        // The queues that `Fleet` knows of by this driver: nobody may serve them yet.
        let mut known: HashSet<Arc<str>> = HashSet::new();
        loop {
            let Taken { sent, over, free, marked } = self.take();
            if sent.is_empty() && over.is_empty() && free.is_empty() && marked.is_empty() {
                self.filled.notified().await;
                continue;
            }
            let mut commands = redis::pipe();
            for Sent { call, queue, task, once } in &sent {
                let Some(Once { age, again }) = once else {
                    commands.cmd("XADD").arg(&**queue).arg("*").arg("t").arg(&**task);
                    continue;
                };
                commands.cmd("EVAL").arg(ADD_ONCE).arg(2).arg(&**queue).arg(&marks);
                commands.arg(&**task).arg(*call).arg(KEEP).arg(*age).arg(u8::from(*again));
            }
            for Sent { queue, .. } in &sent {
                if !known.contains(queue) {
                    let name = self.broker.queue_of(queue).0;
                    commands.cmd("SADD").arg(self.broker.key("known", QUEUES)).arg(name);
                    known.insert(Arc::clone(queue));
                }
            }
            for (call, place) in &over {
                self.give_up(&mut commands, &self.name(*call));
                if let Some((queue, entry)) = place {
                    commands.cmd("XDEL").arg(&**queue).arg(entry);
                }
            }
            for call in &free {
                self.blobs.release_in(&mut commands, &self.name(*call));
            }
            if !marked.is_empty() {
                commands.cmd("HDEL").arg(&marks).arg(&marked);
            }
            let reached = self.broker.reach().await.map(drop);
            let may_have_arrived = reached.is_ok();
            let answered = match reached {
                Ok(()) => self.broker.exchange(&commands).await,
                Err(error) => Err(error),
            };
            // A task that a replica has refused did not arrive, so it is sent again without being in doubt.
            let interrupted =
                answered.is_err() || answered.iter().flatten().any(|reply| unavailable(reply).is_some());
            if interrupted {
                let mut state = self.lock();
                if may_have_arrived && answered.is_err() {
                    state.lose(&sent);
                }
                state.over.extend(over);
                state.free.extend(free);
                state.marked.extend(marked);
            }
            let failed = interrupted | self.sent(&sent, answered);
            if failed {
                known.clear();
                tokio::time::sleep(again).await;
                again = (again * 2).min(AGAIN.1);
            } else {
                again = AGAIN.0;
            }
        }
    }

    /// Adds to `commands` that nobody waits any more for a call, or for all calls that are answered in a stream.
    pub(in crate::distributed) fn give_up(&self, commands: &mut redis::Pipeline, name: &str) {
        commands.cmd("XADD").arg(self.broker.given_up()).arg("MAXLEN").arg("~").arg(GIVEN_UP);
        commands.arg("*").arg("c").arg(name);
    }

    /// What is to be sent next.
    fn take(&self) -> Taken {
        let mut state = self.lock();
        let mut sent = Vec::new();
        let mut bytes = 0;
        let mut left = take(&mut state.new).into_iter();
        for call in left.by_ref() {
            // One that was given up before it was sent is nobody's.
            if let Some(open) = state.open.get(&call) {
                bytes += open.task.len();
                let (queue, task) = (Arc::clone(&open.queue), open.task.clone());
                let (age, again) = (open.sent_in.unwrap_or(state.age), open.sent_in.is_some());
                sent.push(Sent { call, queue, task, once: open.once.then_some(Once { age, again }) });
            }
            if sent.len() >= BATCH.0 || bytes >= BATCH.1 {
                break;
            }
        }
        state.new = left.collect();
        let (over, free, marked) = (take(&mut state.over), take(&mut state.free), take(&mut state.marked));
        Taken { sent, over, free, marked }
    }

    /// Notes where tasks stand now. Those that could not be sent are new again; whether there are any.
    fn sent(&self, sent: &[Sent], answered: Result<Vec<Reply>>) -> bool {
        let (replies, error) = match answered {
            Ok(replies) => (replies, None),
            Err(error) => (Vec::new(), Some(error)),
        };
        let mut failed = false;
        for (at, Sent { call, once, .. }) in sent.iter().enumerate() {
            let error = error.clone().or_else(|| refusal(replies.get(at)?));
            match error {
                Some(error) if error.retry() == Retry::Never => self.answer(*call, Err(error), false),
                Some(error) => {
                    failed = true;
                    tracing::debug!(%error, "a task waits for the broker");
                    self.lock().new.push(*call);
                }
                None if once.is_some() && replies.get(at) == Some(&Reply::Nil) => self.lost(*call),
                None => {
                    if let Some(open) = self.lock().open.get_mut(call) {
                        open.entry = replies.get(at).and_then(text).map(str::to_owned);
                    }
                }
            }
        }
        failed
    }
}

impl State {
    /// Takes note that the connection was lost on which these tasks were sent: nobody knows which have arrived.
    fn lose(&mut self, sent: &[Sent]) {
        for Sent { call, .. } in sent {
            if let Some(open) = self.open.get_mut(call) {
                open.sent_in.get_or_insert(self.age);
            }
        }
        self.age += 1;
    }
}

/// What is to be sent next.
struct Taken {
    sent: Vec<Sent>,
    /// Calls that were given up, and those whose large values nobody needs any more.
    over: Vec<(u64, Option<Place>)>,
    free: Vec<u64>,
    marked: Vec<u64>,
}

struct Sent {
    call: u64,
    queue: Arc<str>,
    task: Bytes,
    /// How it is sent if it must not be done twice.
    once: Option<Once>,
}

struct Once {
    /// The age in which it is sent first.
    age: u64,
    /// Whether it may have arrived before.
    again: bool,
}
