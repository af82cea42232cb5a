//! Numbers the events of one run and publishes them to hooks and a listener. Without either, no event is created.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex},
};

use kailash_core::{
    Event, RunId, Text,
    event::{EVENT_VERSION, EventKind},
    exec::Clock,
    locks::MutexExt,
};

use super::event_channel::{ChannelItem, EventReceiver, EventSender, channel};

/// A callback for every event, called on the thread that emits the event. It must be fast and must not block. A panic
/// in a hook is logged and does not affect the run.
pub type Hook = Arc<dyn Fn(&Event) + Send + Sync>;

/// Numbers events and publishes them.
pub(crate) struct EventHub {
    run: RunId,
    clock: Arc<dyn Clock>,
    hooks: Vec<Hook>,
    state: Mutex<HubState>,
}

struct HubState {
    next: u64,
    /// Whether only the final event may still be published.
    sealed: bool,
    /// Whether the final event was published.
    ended: bool,
    listener: Option<EventSender>,
}

impl EventHub {
    /// Creates a hub for `hooks` and, if `with_listener` is set, one listener. The first event has the number `next`.
    pub(crate) fn new(
        run: RunId,
        clock: Arc<dyn Clock>,
        hooks: Vec<Hook>,
        with_listener: bool,
        next: u64,
    ) -> (Self, Option<Events>) {
        let (listener, events) = if with_listener {
            let (sender, receiver) = channel();
            (Some(sender), Some(Events { receiver, run, clock: Arc::clone(&clock) }))
        } else {
            (None, None)
        };
        let state = Mutex::new(HubState { next, sealed: false, ended: false, listener });
        (Self { run, clock, hooks, state }, events)
    }

    /// Drops all further events except the final one. Returns the number that follows the final event.
    pub(crate) fn seal(&self) -> u64 {
        let mut state = self.state.locked();
        state.sealed = true;
        state.next + 1
    }

    /// Publishes an event. Events that a body emits after the end of its run are dropped.
    pub(crate) fn emit(&self, unit: Option<Text>, attempt: Option<u32>, kind: EventKind) {
        // The lock is held while publishing, so that listeners see events in the order of their numbers.
        let mut state = self.state.locked();
        if !state.sealed && !state.ended {
            self.publish(&mut state, unit, attempt, kind);
        }
    }

    /// Publishes the final event and closes the listener's channel. Later calls do nothing.
    pub(crate) fn end(&self, kind: EventKind) {
        let mut state = self.state.locked();
        if !state.ended {
            self.publish(&mut state, None, None, kind);
            state.ended = true;
            state.listener = None;
        }
    }

    fn publish(&self, state: &mut HubState, unit: Option<Text>, attempt: Option<u32>, kind: EventKind) {
        let event = Event {
            v: EVENT_VERSION,
            run: self.run,
            seq: state.next,
            at: self.clock.now(),
            unit,
            attempt,
            what: kind,
        };
        state.next += 1;
        for hook in &self.hooks {
            if catch_unwind(AssertUnwindSafe(|| hook(&event))).is_err() {
                tracing::error!(run = %self.run, seq = event.seq, "a hook panicked");
            }
        }
        if let Some(listener) = &state.listener {
            listener.send(Arc::new(event));
        }
    }
}

/// The events of one run, from its start or its resumption.
pub struct Events {
    receiver: EventReceiver,
    run: RunId,
    clock: Arc<dyn Clock>,
}

impl Events {
    /// Returns the next event, or `None` after the last. A slow reader gets a `lagged` event instead of those it
    /// missed.
    pub async fn next(&mut self) -> Option<Arc<Event>> {
        match self.receiver.recv().await? {
            ChannelItem::Event(event) => Some(event),
            ChannelItem::Missed(missed) => Some(Arc::new(Event {
                v: EVENT_VERSION,
                run: self.run,
                seq: 0,
                at: self.clock.now(),
                unit: None,
                attempt: None,
                what: EventKind::Lagged { missed },
            })),
        }
    }
}
