//! The tracing interface that links work on a worker to the trace of its node. This crate creates no spans itself.

use std::fmt::Debug;

use kailash_core::{ResponseSpan, TraceParent, UnitId, node::Context};

/// Creates spans for a trace collector. Its methods are called on the execution path and must not block.
pub trait Tracer: Debug + Send + Sync {
    /// Returns the trace context of the attempt that `cx` belongs to, or `None` if the attempt is not traced.
    fn span_of(&self, cx: &Context) -> Option<TraceParent>;

    /// Called when a worker starts a body under the span `parent`. Returns the span for that work, if it is traced.
    fn begins(&self, work: &Work<'_>, parent: TraceParent) -> Option<Box<dyn ResponseSpan>>;
}

/// A task that a worker executes for a remote driver.
#[derive(Clone, Debug)]
pub struct Work<'w> {
    /// The unit of the driver's run.
    pub unit: &'w UnitId,
    /// The attempt number.
    pub attempt: u32,
    /// The queue that delivered the task.
    pub queue: &'w str,
    /// The worker's name.
    pub worker: &'w str,
}
