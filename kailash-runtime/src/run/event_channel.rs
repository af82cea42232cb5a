//! A bounded event channel to one listener that drops the oldest events instead of blocking.
//!
//! A slow listener receives the number of events that it missed.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use kailash_core::{Event, locks::MutexExt};
use tokio::sync::Notify;

/// The number of events that a listener may lag behind.
const CAPACITY: usize = 1024;

/// Creates a channel. Its buffer is not allocated until the first event.
pub(super) fn channel() -> (EventSender, EventReceiver) {
    let shared = Arc::new(EventChannel::default());
    (EventSender(Arc::clone(&shared)), EventReceiver(shared))
}

#[derive(Default)]
struct EventChannel {
    queue: Mutex<EventQueue>,
    notify: Notify,
}

#[derive(Default)]
struct EventQueue {
    events: VecDeque<Arc<Event>>,
    missed: u64,
    /// Whether the sender or the receiver was dropped.
    closed: bool,
}

impl EventChannel {
    fn close(&self) {
        self.queue.locked().closed = true;
        self.notify.notify_one();
    }
}

/// The sending half.
pub(super) struct EventSender(Arc<EventChannel>);

impl EventSender {
    /// Sends an event, unless the receiver was dropped.
    pub(super) fn send(&self, event: Arc<Event>) {
        let mut queue = self.0.queue.locked();
        if queue.closed {
            return;
        }
        if queue.events.len() == CAPACITY {
            queue.events.pop_front();
            queue.missed += 1;
        }
        queue.events.push_back(event);
        drop(queue);
        self.0.notify.notify_one();
    }
}

impl Drop for EventSender {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// An item that the receiver yields.
pub(super) enum ChannelItem {
    Event(Arc<Event>),
    /// The number of events that were dropped before the next one.
    Missed(u64),
}

/// The receiving half.
pub(super) struct EventReceiver(Arc<EventChannel>);

impl EventReceiver {
    /// Returns the next item, or `None` when the queue is empty and the sender was dropped.
    pub(super) async fn recv(&mut self) -> Option<ChannelItem> {
        loop {
            {
                let mut queue = self.0.queue.locked();
                if queue.missed > 0 {
                    return Some(ChannelItem::Missed(std::mem::take(&mut queue.missed)));
                }
                if let Some(event) = queue.events.pop_front() {
                    return Some(ChannelItem::Event(event));
                }
                if queue.closed {
                    return None;
                }
            }
            self.0.notify.notified().await;
        }
    }
}

impl Drop for EventReceiver {
    fn drop(&mut self) {
        self.0.close();
        self.0.queue.locked().events = VecDeque::new();
    }
}
