//! Propagates the trace context between hosts. Does nothing in a build without OTLP export.

use kailash_core::TraceParent;
#[cfg(feature = "otlp")]
use opentelemetry::{
    Context,
    trace::{SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState},
};
use tracing::Span;
#[cfg(feature = "otlp")]
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// Makes `span` a child of a remote span. Call it before the span's context is first read.
#[cfg(feature = "otlp")]
pub(super) fn set_remote_parent(span: &Span, parent: TraceParent) {
    let flags = if parent.sampled { TraceFlags::SAMPLED } else { TraceFlags::default() };
    let trace = TraceId::from(parent.trace);
    let id = SpanId::from(parent.span);
    let context = SpanContext::new(trace, id, flags, true, TraceState::default());
    if let Err(error) = span.set_parent(Context::new().with_remote_span_context(context)) {
        tracing::trace!(target: "kailash::host::trace::propagation", %error, "the span is not exported");
    }
}

/// Returns the trace context of `span`, or `None` if the span is not exported.
#[cfg(feature = "otlp")]
pub(super) fn trace_parent_of(span: &Span) -> Option<TraceParent> {
    let context = span.context();
    let span = context.span();
    let span_context = span.span_context();
    span_context.is_valid().then(|| TraceParent {
        trace: u128::from_be_bytes(span_context.trace_id().to_bytes()),
        span: u64::from_be_bytes(span_context.span_id().to_bytes()),
        sampled: span_context.is_sampled(),
    })
}

#[cfg(not(feature = "otlp"))]
pub(super) fn set_remote_parent(_: &Span, _: TraceParent) {}

#[cfg(not(feature = "otlp"))]
pub(super) fn trace_parent_of(_: &Span) -> Option<TraceParent> {
    None
}
