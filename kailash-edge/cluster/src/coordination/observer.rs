//! The `Observer` trait: hooks for a member's metrics, events and trace spans.

use std::{fmt, sync::Arc, time::Duration};

use kailash_core::{ResponseSpan, Text, TraceParent, node::Context};

use super::GroupEvent;

/// Receives a member's measurements and events. The member calls it inline, so it must not block.
pub trait Observer: Send + Sync {
    /// Called when a proposal of this host gets its response, with the time since it was proposed.
    fn committed(&self, elapsed: Duration);

    /// Called after each disk sync, with its duration.
    fn synced(&self, elapsed: Duration);

    /// Called for each event of the Raft group.
    fn happened(&self, event: &GroupEvent);

    /// Returns the trace context of the attempt that `cx` belongs to, or `None` if it is not traced.
    fn span_of(&self, _cx: &Context) -> Option<TraceParent> {
        None
    }

    /// Called when a traced request arrives from another host. Returns the span that covers its handling, if any.
    fn asked(
        &self,
        _from: &Text,
        _kind: &'static str,
        _parent: TraceParent,
    ) -> Option<Box<dyn ResponseSpan>> {
        None
    }
}

/// An observer that ignores everything.
struct NoopObserver;

impl Observer for NoopObserver {
    fn committed(&self, _: Duration) {}

    fn synced(&self, _: Duration) {}

    fn happened(&self, _: &GroupEvent) {}
}

/// A shared handle to a member's observer.
#[derive(Clone)]
pub struct SharedObserver(pub Arc<dyn Observer>);

impl Default for SharedObserver {
    fn default() -> Self {
        Self(Arc::new(NoopObserver))
    }
}

impl fmt::Debug for SharedObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedObserver")
    }
}
