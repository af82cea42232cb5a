//! Makes spans of what this process does for others on behalf of their traced nodes: answers to peers, tasks of drivers.

use kailash_core::{ErrorKind, ResponseSpan, Text, TraceParent, node::Context};
use kailash_runtime::{Tracer, Work};
use tracing::{Span, debug_span, field::Empty};

use super::{
    Spans, links,
    spans::{Timed, name},
};

/// The target of spans of answers to peers, at level DEBUG.
pub const PEERS: &str = "kailash::peer";

/// The target of spans of tasks of drivers elsewhere, at level DEBUG.
pub const TASKS: &str = "kailash::task";

/// The span of an answer that is under way.
struct Answering {
    spans: Spans,
    name: TraceParent,
    /// None once it has ended.
    span: Option<Timed>,
}

impl Spans {
    /// The host `from` asks for `what` on behalf of the span `parent`; none if nobody wants the span of the answer.
    pub fn answering(
        &self,
        from: &Text,
        what: &'static str,
        parent: TraceParent,
    ) -> Option<Box<dyn ResponseSpan>> {
        self.for_others(parent, || {
            debug_span!(
                target: PEERS, parent: None, "peer", otel.name = what, otel.kind = "server", from = from.as_str(),
                trace_id = %format_args!("{:032x}", parent.trace), outcome = Empty, duration_ms = Empty,
                error.kind = Empty, error.type = Empty, otel.status_code = Empty,
            )
        })
    }

    /// The span that `make` makes, inside the span `parent` elsewhere; none if nobody wants it.
    fn for_others(&self, parent: TraceParent, make: impl FnOnce() -> Span) -> Option<Box<dyn ResponseSpan>> {
        if !self.take_place() {
            return None;
        }
        let span = make();
        if span.is_disabled() {
            self.give_place();
            return None;
        }
        links::adopt(&span, parent);
        let name = links::name_of(&span).unwrap_or(parent);
        Some(Box::new(Answering { spans: self.clone(), name, span: Some(Timed::new(span)) }))
    }
}

impl Tracer for Spans {
    fn span_of(&self, cx: &Context) -> Option<TraceParent> {
        Self::span_of(self, cx)
    }

    fn begins(&self, work: &Work<'_>, parent: TraceParent) -> Option<Box<dyn ResponseSpan>> {
        self.for_others(parent, || {
            let unit = work.unit.to_string();
            debug_span!(
                target: TASKS, parent: None, "task", otel.name = name(&unit), otel.kind = "consumer", unit,
                run_id = %work.unit.run, attempt = work.attempt, queue = work.queue, worker = work.worker,
                trace_id = %format_args!("{:032x}", parent.trace), outcome = Empty, duration_ms = Empty,
                error.kind = Empty, error.type = Empty, otel.status_code = Empty,
            )
        })
    }
}

impl ResponseSpan for Answering {
    fn name(&self) -> TraceParent {
        self.name
    }

    fn end(mut self: Box<Self>, outcome: &'static str, failure: Option<(ErrorKind, &str)>) {
        self.finish(outcome, failure);
    }
}

impl Answering {
    fn finish(&mut self, outcome: &str, failure: Option<(ErrorKind, &str)>) {
        if let Some(span) = self.span.take() {
            span.end_as(outcome, failure, None);
            self.spans.give_place();
        }
    }
}

impl Drop for Answering {
    fn drop(&mut self) {
        self.finish("given_up", None);
    }
}
