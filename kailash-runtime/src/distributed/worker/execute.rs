//! Executes the bodies of tasks, up to the concurrency limit of each queue.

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
    WorkerShared,
    body_cache::is_release_mismatch,
    queue::{FetchedTask, TaskRef},
    scope::TaskScope,
    spans::{self, unit_of},
};
use crate::{
    distributed::{
        broker::{GROUP, START_ONCE, StreamEntry},
        wire::{LOST_INPUTS, ReplyBody, TaskMessage, TaskReply, call_name, markers_key},
    },
    run::{BodyFuture, WarningLog, call_body, catch_panic, timeout_error},
};

/// The duration recorded for a declined task. It is long enough not to trigger prefetching.
const DECLINED_TASK_DURATION: Duration = Duration::from_millis(20);
/// The time since the start of a task after which no further chained node starts.
const CHAIN_TIME_BUDGET: Duration = Duration::from_millis(50);

impl WorkerShared {
    /// Accepts a fetched task, and starts waiting tasks if slots are free.
    pub(super) fn accept(self: &Arc<Self>, queue_index: usize, priority: Priority, entry: StreamEntry) {
        let task_ref = TaskRef { priority, entry: entry.id };
        match TaskMessage::decode(&entry.body) {
            Ok(task) => {
                self.queues[queue_index].push(task_ref, call_name(&task.reply_to, task.call), task);
                self.start_waiting(queue_index);
            }
            Err(error) => self.decline(queue_index, task_ref, &error),
        }
    }

    /// Starts waiting tasks up to the concurrency limit.
    fn start_waiting(self: &Arc<Self>, queue_index: usize) {
        while let Some(fetched) = self.queues[queue_index].next() {
            self.start(queue_index, fetched);
        }
    }

    fn start(self: &Arc<Self>, queue_index: usize, fetched: FetchedTask) {
        let FetchedTask { task_ref, task, cancelled, .. } = fetched;
        let running = RunningTask {
            shared: Arc::clone(self),
            queue_index,
            task_ref,
            started: Instant::now(),
            cancelled,
            tokio: Handle::current(),
        };
        let cached = self.bodies.get(&task.definition);
        if let Err(error) = &cached
            && is_release_mismatch(error)
        {
            return running.decline(error);
        }
        self.counts[queue_index].record_started();
        let span = self.span_of(queue_index, &task);
        match cached.map(|cached| cached.body) {
            Err(error) => running.finish(TaskReply::for_task(&task, Err(error)), &task, span),
            // The fast path for a small compute task, which awaits nothing.
            Ok(Whole::Compute(run)) if task.is_simple() => {
                let (inputs, task) = task.into_inputs();
                self.pool.spawn(move || {
                    let cx = running.context(&task, None, None);
                    let outcome = match running.cancelled.is_cancelled() {
                        false => call_body(&*run, inputs, &cx),
                        true => Err(cancelled_error()),
                    };
                    running.finish(TaskReply::for_task(&task, outcome), &task, span);
                });
            }
            Ok(body) => drop(tokio::spawn(running.run_async(body, task, span))),
        }
    }
}

/// A task that is being executed.
struct RunningTask {
    shared: Arc<WorkerShared>,
    queue_index: usize,
    task_ref: TaskRef,
    started: Instant,
    cancelled: CancellationToken,
    tokio: Handle,
}

impl RunningTask {
    /// Runs a task that has to await something, followed by its chained nodes.
    async fn run_async(self, body: Whole, mut task: TaskMessage, span: Option<Box<dyn ResponseSpan>>) {
        let (outcome, chained) = {
            let execution = async {
                let inputs = self.prepare(&mut task).await?;
                let limit = task.timeout_ms.map(Duration::from_millis);
                let outcome = self.run_body(&task, None, body, inputs, limit).await?;
                let chained = match &outcome {
                    Outcome::Done(outputs) => self.run_chain(&task, outputs, span.as_deref()).await,
                    Outcome::Suspend(_) => Vec::new(),
                };
                Ok((outcome, chained))
            };
            match self.cancelled.run_until_cancelled(execution).await {
                Some(Ok((outcome, chained))) => (Ok(outcome), chained),
                Some(Err(error)) => (Err(error), Vec::new()),
                None => (Err(cancelled_error()), Vec::new()),
            }
        };
        let reply = TaskReply { chained, ..TaskReply::for_task(&task, outcome) };
        self.finish(reply, &task, span);
    }

    /// Leaves the task to workers of another release.
    fn decline(self, error: &Error) {
        let Self { shared, queue_index, task_ref, .. } = self;
        shared.queues[queue_index].remove(task_ref.priority, [task_ref.entry.as_str()]);
        shared.queues[queue_index].record_finished(DECLINED_TASK_DURATION);
        shared.decline(queue_index, task_ref, error);
    }

    /// Loads the inputs of a task, and marks an at-most-once task as started.
    async fn prepare(&self, task: &mut TaskMessage) -> Result<Inputs> {
        let inputs = task.inputs(&self.shared.blobs).await.map_err(|error| match error.kind() {
            ErrorKind::Missing => Error::new(ErrorKind::Unavailable, LOST_INPUTS, error.message().to_owned()),
            _ => error,
        })?;
        if task.at_most_once {
            let mut script = redis::pipe();
            let queue = &self.shared.queues[self.queue_index].streams[self.task_ref.priority as usize];
            let markers = markers_key(&task.reply_to);
            script
                .cmd("EVAL")
                .arg(START_ONCE)
                .arg(2)
                .arg(queue)
                .arg(markers)
                .arg(GROUP)
                .arg(&self.shared.name);
            script.arg(&self.task_ref.entry).arg(task.call).arg(RunId::generate().to_string());
            match self.shared.broker.query_with_retry(&script).await?.first() {
                Some(Value::Int(1)) => {}
                Some(Value::Int(2)) => return Err(in_doubt()),
                _ => return Err(cancelled_error()),
            }
        }
        Ok(inputs)
    }

    /// Runs the chained nodes until the time budget is used up.
    async fn run_chain(
        &self,
        task: &TaskMessage,
        first: &Outputs,
        span: Option<&dyn ResponseSpan>,
    ) -> Vec<ReplyBody> {
        let mut chained = Vec::new();
        let mut last = first.clone();
        for node in task.chain.iter() {
            let Ok(cached) = self.shared.bodies.get(&node.definition) else { break };
            let Some(inputs) = node.inputs(&last, &cached.constants) else { break };
            if self.started.elapsed() > CHAIN_TIME_BUDGET {
                break;
            }
            if let Whole::Inline(_) = cached.body {
                // The driver runs an inline node just as fast.
                break;
            }
            let child_span = |parent: &dyn ResponseSpan| {
                self.shared.span_within(self.queue_index, task, Some(&node.node), parent.name())
            };
            let node_span = span.and_then(child_span);
            let outcome = self.run_body(task, Some(&node.node), cached.body, inputs, None).await;
            if let Ok(Outcome::Suspend(_)) = outcome {
                break;
            }
            let outputs = match &outcome {
                Ok(Outcome::Done(outputs)) => Some(outputs.clone()),
                _ => None,
            };
            let body = ReplyBody::from_outcome(outcome);
            spans::end(node_span, &body);
            chained.push(body);
            let Some(outputs) = outputs else { break };
            last = outputs;
        }
        chained
    }

    async fn run_body(
        &self,
        task: &TaskMessage,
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
                return call_body(&*run, inputs, &cx);
            }
            Whole::Scope(_) => return Err(Error::internal("a nested workflow cannot run as a single node")),
        };
        if limit.is_some() || task.left_ms.is_some() {
            // Runs on a thread that can be abandoned. The time limit starts once a thread is available.
            let permit = self.shared.timeout_pool.acquire().await?;
            let execution =
                self.shared.timeout_pool.run(permit, run, inputs, self.context(task, node, limit));
            return match limit {
                None => execution.await,
                Some(limit) => {
                    tokio::time::timeout(limit, execution).await.unwrap_or_else(|_| Err(timeout_error(limit)))
                }
            };
        }
        let cx = self.context(task, node, limit);
        let (sender, receiver) = oneshot::channel();
        // The receiver may have been dropped with its executor.
        self.shared.pool.spawn(move || drop(sender.send(call_body(&*run, inputs, &cx))));
        receiver.await.unwrap_or_else(|_| Err(Error::internal("a task thread exited without a result")))
    }

    /// Builds the context for the body of a task, or for the chained `node`. The time limit `limit` starts now.
    fn context(&self, task: &TaskMessage, node: Option<&Text>, limit: Option<Duration>) -> Context {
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
            logical_time: task.logical_time.unwrap_or_else(|| clock.now()),
            clock,
            unread: task.unread.clone(),
            warnings: WarningLog::default(),
            tokio: self.tokio.clone(),
        };
        Context::new(Arc::new(scope), UnitKey::default(), task.attempt, deadline)
    }

    /// Queues the reply and starts the next waiting task.
    fn finish(self, reply: TaskReply, task: &TaskMessage, span: Option<Box<dyn ResponseSpan>>) {
        let Self { shared, queue_index, task_ref, started, tokio, .. } = self;
        shared.counts[queue_index].record_ended(spans::outcome(&reply.body).0, started.elapsed());
        spans::end(span, &reply.body);
        // The calls below may need an executor, and this may be a pool thread.
        let _executor = tokio.enter();
        shared.reply(queue_index, task_ref, task, reply);
        shared.queues[queue_index].record_finished(started.elapsed());
        shared.start_waiting(queue_index);
    }
}

pub(in crate::distributed) fn in_doubt() -> Error {
    let message = "the worker that started the task was lost, so the task may or may not have completed";
    Error::new(ErrorKind::Unavailable, "task.in_doubt", message).with_retry(Retry::Never)
}

fn cancelled_error() -> Error {
    Error::new(ErrorKind::Cancelled, "run.cancelled", "the task was cancelled")
}
