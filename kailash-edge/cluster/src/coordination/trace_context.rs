//! Propagates the trace context of a node through its requests to other members.
//!
//! ```text
//! node's span ── traceparent ──> span on the owner ── traceparent ──> span on the leader
//! ```
//! This module creates no spans. The [`Observer`](super::Observer) does, if tracing is enabled.

use std::sync::Arc;

use kailash_core::{ErrorKind, Result, TraceParent, node::Context};

use super::{
    Coordinator,
    net::{AuthenticatedPeer, PeerRequest, PeerResponse},
    raft::ApplyResult,
};

impl Coordinator {
    /// Returns a handle whose requests to peers belong to the trace of the attempt in `cx`, if it has one.
    #[must_use]
    pub fn on_behalf_of(&self, cx: &Context) -> Self {
        self.with_span(self.0.settings.observing.0.span_of(cx))
    }

    /// Returns the parent span for requests to peers.
    pub(super) const fn span(&self) -> Option<TraceParent> {
        self.1
    }

    fn with_span(&self, span: Option<TraceParent>) -> Self {
        Self(Arc::clone(&self.0), span)
    }

    /// Handles a request of peer `from` in a child span of `parent`.
    pub(super) async fn handle_traced_request(
        &self,
        parent: TraceParent,
        from: &AuthenticatedPeer,
        request: PeerRequest,
    ) -> Result<PeerResponse> {
        let span = self.0.settings.observing.0.asked(&from.host, request.kind(), parent);
        let context = span.as_ref().map_or(parent, |span| span.name());
        let result = self.with_span(Some(context)).handle_request(request).await;
        if let Some(span) = span {
            let (outcome, failure) = outcome(&result);
            span.end(outcome, failure);
        }
        result
    }
}

/// Classifies a response for its span, without exposing its content.
fn outcome(result: &Result<PeerResponse>) -> (&'static str, Option<(ErrorKind, &str)>) {
    match result {
        Ok(PeerResponse::Leader(_)) => ("redirected", None),
        Ok(PeerResponse::Proposed { applied: ApplyResult(Some(Err(refusal))), .. }) => {
            ("failed", Some((refusal.kind, &refusal.code)))
        }
        Ok(_) => ("answered", None),
        Err(error) => ("failed", Some((error.kind(), error.code()))),
    }
}
