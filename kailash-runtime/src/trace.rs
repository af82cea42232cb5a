//! The port to whoever makes spans, so that what workers do for a node belongs to its trace. Nobody here makes any.

use std::fmt::Debug;

use kailash_core::{ResponseSpan, TraceParent, UnitId, node::Context};

/// Makes spans for whoever collects them. Is asked on the way: it must not wait for anything.
pub trait Tracer: Debug + Send + Sync {
    /// What others call the span of the attempt that `cx` belongs to; none where it is not traced.
    fn span_of(&self, cx: &Context) -> Option<TraceParent>;

    /// A worker begins a body on behalf of the span `parent`: the span of that, if anybody wants it.
    fn begins(&self, work: &Work<'_>, parent: TraceParent) -> Option<Box<dyn ResponseSpan>>;
}

/// What a worker does for a driver elsewhere.
#[derive(Clone, Debug)]
pub struct Work<'w> {
    /// The unit of the driver's run.
    pub unit: &'w UnitId,
    /// Which attempt at it this is.
    pub attempt: u32,
    /// The queue that it came through.
    pub queue: &'w str,
    /// The worker's name.
    pub worker: &'w str,
}
