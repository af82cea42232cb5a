//! Creates spans for work on behalf of traced nodes in other processes: peer requests and worker tasks.

use kailash_core::{ErrorKind, ResponseSpan, RunId, Text, TraceParent, node::Context};
use kailash_runtime::{
    Tracer, Work,
    spans::{RunSpans, TimedSpan, span_name},
};
use tracing::{Span, debug_span, field::Empty};

use super::{Spans, propagation};

/// The target of the spans of peer requests, at level DEBUG.
pub const PEERS: &str = "kailash::peer";

/// The target of the spans of worker tasks, at level DEBUG.
pub const TASKS: &str = "kailash::task";

/// An open span with a parent in another process.
struct RemoteSpan {
    spans: Spans,
    name: TraceParent,
    /// `None` once the span has ended.
    span: Option<TimedSpan>,
}

impl Spans {
    /// Starts the span for `operation`, which the host `from` requests on behalf of `parent`. Returns `None` if the
    /// span is disabled.
    pub fn peer_span(
        &self,
        from: &Text,
        operation: &'static str,
        parent: TraceParent,
    ) -> Option<Box<dyn ResponseSpan>> {
        self.child_of_remote(parent, || {
            debug_span!(
                target: PEERS, parent: None, "peer", otel.name = operation, otel.kind = "server", from = from.as_str(),
                trace_id = %format_args!("{:032x}", parent.trace), outcome = Empty, duration_ms = Empty,
                error.kind = Empty, error.type = Empty, otel.status_code = Empty,
            )
        })
    }

    /// Creates a span with `make_span` as a child of the remote `parent`. Returns `None` if it is disabled or too many
    /// are open.
    fn child_of_remote(
        &self,
        parent: TraceParent,
        make_span: impl FnOnce() -> Span,
    ) -> Option<Box<dyn ResponseSpan>> {
        if !self.acquire_slot() {
            return None;
        }
        let span = make_span();
        if span.is_disabled() {
            self.release_slot();
            return None;
        }
        propagation::set_remote_parent(&span, parent);
        let name = propagation::trace_parent_of(&span).unwrap_or(parent);
        Some(Box::new(RemoteSpan { spans: self.clone(), name, span: Some(TimedSpan::new(span)) }))
    }
}

impl Tracer for Spans {
    fn span_of(&self, cx: &Context) -> Option<TraceParent> {
        Self::span_of(self, cx)
    }

    fn creates_run_spans(&self) -> bool {
        true
    }

    fn run_spans(&self, run: RunId) -> Option<RunSpans> {
        self.of_run(run)
    }

    fn begins(&self, work: &Work<'_>, parent: TraceParent) -> Option<Box<dyn ResponseSpan>> {
        self.child_of_remote(parent, || {
            let unit = work.unit.to_string();
            debug_span!(
                target: TASKS, parent: None, "task", otel.name = span_name(&unit), otel.kind = "consumer", unit,
                run_id = %work.unit.run, attempt = work.attempt, queue = work.queue, worker = work.worker,
                trace_id = %format_args!("{:032x}", parent.trace), outcome = Empty, duration_ms = Empty,
                error.kind = Empty, error.type = Empty, otel.status_code = Empty,
            )
        })
    }
}

impl ResponseSpan for RemoteSpan {
    fn name(&self) -> TraceParent {
        self.name
    }

    fn end(mut self: Box<Self>, outcome: &'static str, failure: Option<(ErrorKind, &str)>) {
        self.finish(outcome, failure);
    }
}

impl RemoteSpan {
    fn finish(&mut self, outcome: &str, failure: Option<(ErrorKind, &str)>) {
        if let Some(span) = self.span.take() {
            span.end_as(outcome, failure, None);
            self.spans.release_slot();
        }
    }
}

impl Drop for RemoteSpan {
    fn drop(&mut self) {
        self.finish("given_up", None);
    }
}
