//! Tracing spans for the tasks of a worker, each a child of the span of its node.

use kailash_core::{ErrorKind, ResponseSpan, Text, TraceParent, UnitId};

use super::{WorkerShared, stats::TaskOutcome};
use crate::{
    distributed::wire::{ReplyBody, TaskMessage},
    trace::Work,
};

/// Returns the unit of a task, or the unit of the chained `node`.
pub(super) fn unit_of(task: &TaskMessage, node: Option<&Text>) -> UnitId {
    let mut unit = UnitId { run: task.run, path: task.unit.clone() };
    if let (Some(node), Some(step)) = (node, unit.path.last_mut()) {
        step.node = node.clone();
    }
    unit
}

impl WorkerShared {
    /// Starts the span of a task, if its node is traced and this worker has a tracer that records it.
    pub(super) fn span_of(&self, queue_index: usize, task: &TaskMessage) -> Option<Box<dyn ResponseSpan>> {
        self.span_within(queue_index, task, None, TraceParent::parse(task.trace.as_deref()?)?)
    }

    /// Starts a child span of `parent` for the node of the task, or for the chained `node`.
    pub(super) fn span_within(
        &self,
        queue_index: usize,
        task: &TaskMessage,
        node: Option<&Text>,
        parent: TraceParent,
    ) -> Option<Box<dyn ResponseSpan>> {
        let tracer = self.settings.tracer.as_ref()?;
        let unit = &unit_of(task, node);
        let attempt = task.attempt;
        let queue = self.settings.queues.get(queue_index).map_or("", |queue| &queue.name);
        tracer.begins(&Work { unit, attempt, queue, worker: &self.name }, parent)
    }
}

/// Classifies a reply, and returns the kind and code of a failure.
pub(super) fn outcome(body: &ReplyBody) -> (TaskOutcome, Option<(ErrorKind, &str)>) {
    let failure = body.failure();
    match failure {
        None => (TaskOutcome::Finished, None),
        Some((ErrorKind::Cancelled, _)) => (TaskOutcome::Cancelled, None),
        Some(_) => (TaskOutcome::Failed, failure),
    }
}

/// Ends a span, if there is one.
pub(super) fn end(span: Option<Box<dyn ResponseSpan>>, body: &ReplyBody) {
    let Some(span) = span else { return };
    match outcome(body) {
        (TaskOutcome::Failed, failure) => span.end("failed", failure),
        (TaskOutcome::Cancelled, _) => span.end("given_up", None),
        (TaskOutcome::Finished, _) => span.end("finished", None),
    }
}
