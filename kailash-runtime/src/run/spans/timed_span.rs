//! A span that records its outcome and duration when it ends.

use std::time::Instant;

use kailash_core::ErrorKind;
use tracing::Span;

/// A span with its start time.
#[derive(Debug)]
pub struct TimedSpan {
    pub(super) span: Span,
    started: Instant,
}

impl TimedSpan {
    /// Starts to time `span`.
    #[must_use]
    pub fn new(span: Span) -> Self {
        Self { span, started: Instant::now() }
    }

    /// Ends the span with `outcome`.
    pub fn end_as(self, outcome: &str, failure: Option<(ErrorKind, &str)>, duration_ms: Option<f64>) {
        self.span.record("outcome", outcome);
        if let Some((kind, code)) = failure {
            self.span.record("error.kind", kind.as_str());
            self.span.record("error.type", code);
        }
        if matches!(outcome, "failed" | "retried") {
            self.span.record("otel.status_code", "ERROR");
        }
        self.end(duration_ms);
    }

    /// Ends the span. Uses the event's `duration_ms` if it has one, and the measured time otherwise.
    pub(super) fn end(self, duration_ms: Option<f64>) {
        // The OpenTelemetry layer takes the last exit from a span as its end.
        let _entered = self.span.enter();
        let elapsed_ms = || self.started.elapsed().as_secs_f64() * 1e3;
        self.span.record("duration_ms", duration_ms.unwrap_or_else(elapsed_ms));
    }
}
