//! Broadcasts the events of all runs of a host to subscribers.

use std::sync::Arc;

use kailash_core::Event;
use kailash_runtime::Hook;
use tokio::sync::broadcast;

/// How many events a subscriber may lag behind. Beyond that, it receives the number of events that it missed.
const CHANNEL_CAPACITY: usize = 4096;

/// A broadcast channel for the events of all runs.
#[derive(Clone)]
pub struct Bus(broadcast::Sender<Arc<Event>>);

impl Default for Bus {
    fn default() -> Self {
        Self(broadcast::Sender::new(CHANNEL_CAPACITY))
    }
}

impl Bus {
    /// Returns the runtime hook that publishes each event.
    #[must_use]
    pub fn hook(&self) -> Hook {
        let sender = self.0.clone();
        Arc::new(move |event| {
            if sender.receiver_count() > 0 {
                // The last subscriber may have disconnected just now.
                drop(sender.send(Arc::new(event.clone())));
            }
        })
    }

    /// Subscribes to all future events.
    #[must_use]
    pub fn watch(&self) -> broadcast::Receiver<Arc<Event>> {
        self.0.subscribe()
    }
}
