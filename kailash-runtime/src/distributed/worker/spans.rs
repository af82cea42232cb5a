//! Spans of what a worker does, each inside the one of the node that it is done for.

use kailash_core::{ErrorKind, ResponseSpan, Text, TraceParent, UnitId};

use super::{Shared, figures::Became};
use crate::{
    distributed::wire::{Task, Told},
    trace::Work,
};

/// The unit that a task is for, or that of `node` behind it.
pub(super) fn unit_of(task: &Task, node: Option<&Text>) -> UnitId {
    let mut unit = UnitId { run: task.run, path: task.unit.clone() };
    if let (Some(node), Some(step)) = (node, unit.path.last_mut()) {
        step.node = node.clone();
    }
    unit
}

impl Shared {
    /// The span of a task, if its node is traced and anybody here wants it.
    pub(super) fn span_of(&self, desk: usize, task: &Task) -> Option<Box<dyn ResponseSpan>> {
        self.span_within(desk, task, None, TraceParent::parse(task.trace.as_deref()?)?)
    }

    /// The span of the task's node, or that of `node` behind it, inside the span `parent`.
    pub(super) fn span_within(
        &self,
        desk: usize,
        task: &Task,
        node: Option<&Text>,
        parent: TraceParent,
    ) -> Option<Box<dyn ResponseSpan>> {
        let tracer = self.settings.tracer.as_ref()?;
        let (unit, attempt) = (&unit_of(task, node), task.attempt);
        let queue = self.settings.queues.get(desk).map_or("", |queue| &queue.name);
        tracer.begins(&Work { unit, attempt, queue, worker: &self.name }, parent)
    }
}

/// What became of a body, and the kind and code of its failure.
pub(super) fn outcome(told: &Told) -> (Became, Option<(ErrorKind, &str)>) {
    let failure = told.failure();
    match failure {
        None => (Became::Finished, None),
        Some((ErrorKind::Cancelled, _)) => (Became::GivenUp, None),
        Some(_) => (Became::Failed, failure),
    }
}

/// Ends a span, if there is one.
pub(super) fn end(span: Option<Box<dyn ResponseSpan>>, told: &Told) {
    let Some(span) = span else { return };
    match outcome(told) {
        (Became::Failed, failure) => span.end("failed", failure),
        (Became::GivenUp, _) => span.end("given_up", None),
        (Became::Finished, _) => span.end("finished", None),
    }
}
