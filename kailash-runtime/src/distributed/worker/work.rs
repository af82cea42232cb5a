//! Runs the bodies of tasks, as many at a time as each queue may.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kailash_core::{
    Error, ErrorKind, ResponseSpan, Result, Retry, RunId, Text,
    exec::{Clock, Priority, SystemClock},
    node::{Context, Inputs, Outcome, Outputs, UnitKey, Whole},
};
use redis::Value;
use tokio::{runtime::Handle, sync::oneshot};
use tokio_util::sync::CancellationToken;

use super::{
    Shared,
    bodies::is_of_another_release,
    desk::{Spot, Taken},
    scope::TaskScope,
    spans::{self, unit_of},
};
use crate::{
    distributed::{
        broker::{BEGIN, Entry, GROUP},
        wire::{LOST_INPUTS, Reply, Task, Told, call_name, marks_name},
    },
    run::{BodyFuture, catch_panic, timeout_error},
};

/// How long a task counts that was not run: it is no reason to take more ahead.
const UNKNOWN: Duration = Duration::from_millis(20);
/// How long nodes may take together that are run before their driver asks for them.
const AHEAD: Duration = Duration::from_millis(50);

impl Shared {
    /// Takes a task in and runs what may run.
    pub(super) fn begin(self: &Arc<Self>, desk: usize, priority: Priority, entry: Entry) {
        let spot = Spot { priority, entry: entry.id };
        match Task::decode(&entry.body) {
            Ok(task) => {
                self.desks[desk].take(spot, call_name(&task.reply_to, task.call), task);
                self.go_on(desk);
            }
            Err(error) => self.decline(desk, spot, &error),
        }
    }

    /// Runs tasks that wait, as far as they may.
    fn go_on(self: &Arc<Self>, desk: usize) {
        while let Some(taken) = self.desks[desk].next() {
            self.start(desk, taken);
        }
    }

    fn start(self: &Arc<Self>, desk: usize, taken: Taken) {
        let Taken { spot, task, cancelled, .. } = taken;
        let running = Running {
            shared: Arc::clone(self),
            desk,
            spot,
            began: Instant::now(),
            cancelled,
            tokio: Handle::current(),
        };
        let made = self.bodies.get(&task.recipe);
        if let Err(error) = &made
            && is_of_another_release(error)
        {
            return running.decline(error);
        }
        self.counts[desk].began();
        let span = self.span_of(desk, &task);
        match made.map(|made| made.body) {
            Err(error) => running.end(Reply::to(&task, Err(error)), &task, span),
            // The usual small one: nothing to wait for.
            Ok(Whole::Compute(run)) if task.is_plain() => {
                let (inputs, task) = task.into_inputs();
                self.pool.spawn(move || {
                    let cx = running.context(&task, None, None);
                    let outcome = match running.cancelled.is_cancelled() {
                        false => catch_panic(|| run.run(inputs, &cx)),
                        true => Err(given_up()),
                    };
                    running.end(Reply::to(&task, outcome), &task, span);
                });
            }
            Ok(body) => drop(tokio::spawn(running.attend(body, task, span))),
        }
    }
}

/// A task that runs.
struct Running {
    shared: Arc<Shared>,
    desk: usize,
    spot: Spot,
    began: Instant,
    cancelled: CancellationToken,
    tokio: Handle,
}

impl Running {
    /// Runs a task for which something is to be waited, and the nodes behind it.
    async fn attend(self, body: Whole, mut task: Task, span: Option<Box<dyn ResponseSpan>>) {
        let (outcome, ahead) = {
            let work = async {
                let inputs = self.prepare(&mut task).await?;
                let limit = task.timeout_ms.map(Duration::from_millis);
                let outcome = self.call(&task, None, body, inputs, limit).await?;
                let ahead = match &outcome {
                    Outcome::Done(outputs) => self.ahead(&task, outputs, span.as_deref()).await,
                    Outcome::Suspend(_) => Vec::new(),
                };
                Ok((outcome, ahead))
            };
            match self.cancelled.run_until_cancelled(work).await {
                Some(Ok((outcome, ahead))) => (Ok(outcome), ahead),
                Some(Err(error)) => (Err(error), Vec::new()),
                None => (Err(given_up()), Vec::new()),
            }
        };
        let reply = Reply { ahead, ..Reply::to(&task, outcome) };
        self.end(reply, &task, span);
    }

    /// Leaves the task to workers of another release.
    fn decline(self, error: &Error) {
        let Self { shared, desk, spot, .. } = self;
        shared.desks[desk].let_go(spot.priority, [spot.entry.as_str()]);
        shared.desks[desk].ran(UNKNOWN);
        shared.decline(desk, spot, error);
    }

    /// The inputs of a task, which from now on has begun.
    async fn prepare(&self, task: &mut Task) -> Result<Inputs> {
        let inputs = task.inputs(&self.shared.blobs).await.map_err(|error| match error.kind() {
            ErrorKind::Missing => Error::new(ErrorKind::Unavailable, LOST_INPUTS, error.message().to_owned()),
            _ => error,
        })?;
        if task.once {
            let mut begin = redis::pipe();
            let queue = &self.shared.desks[self.desk].streams[self.spot.priority as usize];
            let marks = marks_name(&task.reply_to);
            begin.cmd("EVAL").arg(BEGIN).arg(2).arg(queue).arg(marks).arg(GROUP).arg(&self.shared.name);
            begin.arg(&self.spot.entry).arg(task.call).arg(RunId::generate().to_string());
            match self.shared.broker.insist(&begin).await?.first() {
                Some(Value::Int(1)) => {}
                Some(Value::Int(2)) => return Err(in_doubt()),
                _ => return Err(given_up()),
            }
        }
        Ok(inputs)
    }

    /// Runs the nodes that follow and nothing else, as far as that is quickly done.
    async fn ahead(&self, task: &Task, first: &Outputs, span: Option<&dyn ResponseSpan>) -> Vec<Told> {
        let mut ahead = Vec::new();
        let mut last = first.clone();
        for then in task.then.iter() {
            let Ok(made) = self.shared.bodies.get(&then.recipe) else { break };
            let Some(inputs) = then.inputs(&last, &made.constants) else { break };
            if self.began.elapsed() > AHEAD {
                break;
            }
            if let Whole::Inline(_) = made.body {
                // Its driver does it as quickly.
                break;
            }
            let within = |parent: &dyn ResponseSpan| {
                self.shared.span_within(self.desk, task, Some(&then.node), parent.name())
            };
            let own = span.and_then(within);
            let outcome = self.call(task, Some(&then.node), made.body, inputs, None).await;
            if let Ok(Outcome::Suspend(_)) = outcome {
                break;
            }
            let given = match &outcome {
                Ok(Outcome::Done(outputs)) => Some(outputs.clone()),
                _ => None,
            };
            let told = Told::of(outcome);
            spans::end(own, &told);
            ahead.push(told);
            let Some(given) = given else { break };
            last = given;
        }
        ahead
    }

    async fn call(
        &self,
        task: &Task,
        node: Option<&Text>,
        body: Whole,
        inputs: Inputs,
        limit: Option<Duration>,
    ) -> Result<Outcome> {
        let run = match body {
            Whole::Future(run) => {
                let cx = self.context(task, node, limit);
                let future = catch_panic(|| Ok(run.run(inputs, cx)))?;
                let flight = BodyFuture::new(UnitKey::default(), future);
                return match limit {
                    None => flight.await.1,
                    Some(limit) => tokio::time::timeout(limit, flight)
                        .await
                        .map_or_else(|_| Err(timeout_error(limit)), |end| end.1),
                };
            }
            Whole::Compute(run) => run,
            Whole::Inline(run) => {
                let cx = self.context(task, node, limit);
                return catch_panic(|| run.run(inputs, &cx));
            }
            Whole::Scope(_) => return Err(Error::internal("a scope is no body")),
        };
        if limit.is_some() || task.left_ms.is_some() {
            // On a thread that can be left behind. Its time begins when there is one.
            let seat = self.shared.lane.acquire().await?;
            let work = self.shared.lane.run(seat, run, inputs, self.context(task, node, limit));
            return match limit {
                None => work.await,
                Some(limit) => {
                    tokio::time::timeout(limit, work).await.unwrap_or_else(|_| Err(timeout_error(limit)))
                }
            };
        }
        let cx = self.context(task, node, limit);
        let (sender, answer) = oneshot::channel();
        // Who waits for it may have been dropped with its executor.
        self.shared.pool.spawn(move || drop(sender.send(catch_panic(|| run.run(inputs, &cx)))));
        answer.await.unwrap_or_else(|_| Err(Error::internal("a thread for tasks ended")))
    }

    /// What the body of a task may ask, or that of `node` behind it, which has `limit` from now on.
    fn context(&self, task: &Task, node: Option<&Text>, limit: Option<Duration>) -> Context {
        let unit = unit_of(task, node);
        let clock = SystemClock::default();
        let left = task.left_ms.map(Duration::from_millis);
        let deadline = [left, limit].into_iter().flatten().min().map(|left| clock.monotonic().after(left));
        let scope = TaskScope {
            shared: Arc::clone(&self.shared),
            reply_to: task.reply_to.to_string(),
            call: task.call,
            format: task.format,
            unit,
            cancelled: self.cancelled.clone(),
            clock,
            tokio: self.tokio.clone(),
        };
        Context::new(Arc::new(scope), UnitKey::default(), task.attempt, deadline)
    }

    /// Hands the answer to those who give it, and lets the next task run.
    fn end(self, reply: Reply, task: &Task, span: Option<Box<dyn ResponseSpan>>) {
        let Self { shared, desk, spot, began, tokio, .. } = self;
        shared.counts[desk].ended(spans::outcome(&reply.told).0, began.elapsed());
        spans::end(span, &reply.told);
        // What follows may need an executor, and this may be a thread of the pool.
        let _executor = tokio.enter();
        shared.reply(desk, spot, task, reply);
        shared.desks[desk].ran(began.elapsed());
        shared.go_on(desk);
    }
}

fn in_doubt() -> Error {
    let message = "the worker that had begun the task is gone, and nobody knows whether it was done";
    Error::new(ErrorKind::Unavailable, "task.in_doubt", message).with_retry(Retry::Never)
}

fn given_up() -> Error {
    Error::new(ErrorKind::Cancelled, "run.cancelled", "nobody waits for the task any more")
}
