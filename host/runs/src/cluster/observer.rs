//! Counts and broadcasts cluster events, and creates spans for traced peer requests.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    ResponseSpan, Text, TraceParent,
    exec::{Clock, SystemClock, Timestamp},
    node::Context,
};
use kailash_edge::coordination::{GroupEvent, Observer};
use kailash_host_base::trace::Spans;
use serde::Serialize;
use tokio::sync::broadcast;

use super::metrics::ClusterCounters;

/// How many events a subscriber may lag behind. Beyond that, it receives the number of events that it missed.
const CHANNEL_CAPACITY: usize = 256;

/// An event of the Raft group, as this host observes it.
#[derive(Debug, Serialize)]
pub struct ClusterEvent {
    /// The time of the event.
    pub at: Timestamp,
    /// The type and the details of the event.
    #[serde(flatten)]
    pub what: GroupEvent,
}

/// Passes the events of the Raft group to the log, the metrics and subscribers.
pub(super) struct ClusterObserver {
    pub(super) counters: ClusterCounters,
    events: broadcast::Sender<Arc<ClusterEvent>>,
    pub(super) spans: Spans,
}

impl ClusterObserver {
    pub(super) fn new(spans: Spans) -> Self {
        Self { counters: ClusterCounters::default(), events: broadcast::Sender::new(CHANNEL_CAPACITY), spans }
    }

    pub(super) fn subscribe(&self) -> broadcast::Receiver<Arc<ClusterEvent>> {
        self.events.subscribe()
    }
}

impl Observer for ClusterObserver {
    fn committed(&self, duration: Duration) {
        self.counters.commit.observe(duration.as_secs_f64());
    }

    fn synced(&self, duration: Duration) {
        self.counters.sync.observe(duration.as_secs_f64());
    }

    fn happened(&self, happened: &GroupEvent) {
        self.counters.record_event(happened);
        if self.events.receiver_count() > 0 {
            let event = ClusterEvent { at: SystemClock::default().now(), what: happened.clone() };
            // The last subscriber may have disconnected just now.
            drop(self.events.send(Arc::new(event)));
        }
    }

    fn span_of(&self, cx: &Context) -> Option<TraceParent> {
        self.spans.span_of(cx)
    }

    fn asked(
        &self,
        peer: &Text,
        operation: &'static str,
        parent: TraceParent,
    ) -> Option<Box<dyn ResponseSpan>> {
        self.spans.peer_span(peer, operation, parent)
    }
}
