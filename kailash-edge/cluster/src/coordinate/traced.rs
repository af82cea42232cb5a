//! What a node asks other members for, as a part of its trace.
//!
//! ```text
//! node's span ── traceparent ──> span of the owner's answer ── traceparent ──> span of the leader's answer
//! ```
//! Nobody here makes spans: the [`Observer`](super::Observer) does, if anybody wants them.

use std::sync::Arc;

use kailash_core::{ErrorKind, Result, TraceParent, node::Context};

use super::{
    Coordinator,
    net::{Ask, Known, Told},
    raft::Applied,
};

impl Coordinator {
    /// A handle for what the attempt of `cx` needs: what peers do for it belongs to its trace, if it has one.
    #[must_use]
    pub fn on_behalf_of(&self, cx: &Context) -> Self {
        self.within(self.0.settings.observing.0.span_of(cx))
    }

    /// The span that peers are asked on behalf of.
    pub(super) const fn span(&self) -> Option<TraceParent> {
        self.1
    }

    fn within(&self, span: Option<TraceParent>) -> Self {
        Self(Arc::clone(&self.0), span)
    }

    /// Answers what `from` asks for on behalf of the span `parent`.
    pub(super) async fn answer_within(&self, parent: TraceParent, from: &Known, ask: Ask) -> Result<Told> {
        let span = self.0.settings.observing.0.asked(&from.host, ask.kind(), parent);
        let own = span.as_ref().map_or(parent, |span| span.name());
        let answered = self.within(Some(own)).answer(ask).await;
        if let Some(span) = span {
            let (outcome, failure) = outcome(&answered);
            span.end(outcome, failure);
        }
        answered
    }
}

/// What an answer came to, without anything that it says.
fn outcome(answered: &Result<Told>) -> (&'static str, Option<(ErrorKind, &str)>) {
    match answered {
        Ok(Told::Leader(_)) => ("redirected", None),
        Ok(Told::Proposed { applied: Applied(Some(Err(refusal))), .. }) => {
            ("failed", Some((refusal.kind, &refusal.code)))
        }
        Ok(_) => ("answered", None),
        Err(error) => ("failed", Some((error.kind(), error.code()))),
    }
}
