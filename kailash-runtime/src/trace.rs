//! The tracing interface that links work on a worker to the trace of its node. A host implements it.

use std::fmt::Debug;

use kailash_core::{ResponseSpan, RunId, TraceParent, UnitId, node::Context};

use crate::run::spans::RunSpans;

/// Creates spans for a trace collector. Its methods are called on the execution path and must not block.
pub trait Tracer: Debug + Send + Sync {
    /// Returns the trace context of the attempt that `cx` belongs to, or `None` if the attempt is not traced.
    fn span_of(&self, cx: &Context) -> Option<TraceParent>;

    /// Called when a worker starts a body under the span `parent`. Returns the span for that work, if it is traced.
    fn begins(&self, work: &Work<'_>, parent: TraceParent) -> Option<Box<dyn ResponseSpan>>;

    /// Returns whether a hook of this tracer creates the spans of runs and nodes. The runtime then creates none.
    #[doc(hidden)]
    fn creates_run_spans(&self) -> bool {
        false
    }

    /// Returns the spans that this hook created at the first event of `run`, so that the run's bodies enter them.
    #[doc(hidden)]
    fn run_spans(&self, _run: RunId) -> Option<RunSpans> {
        None
    }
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
