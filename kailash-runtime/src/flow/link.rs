//! A link in memory: items on their way from a node to the next.
//!
//! ```text
//! send ──> [ 3 4 5 ] ──> take        waits: the producer goes on when there is room
//!            │                       else:  the oldest are left out and counted
//!            └ rings the bell of whoever takes, if nothing was there
//! ```

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use kailash_core::{Error, ErrorKind, Result, Retry, node::Item, workflow};
use tokio::sync::Notify;

/// A link between two nodes. Replicas of the node behind it may share it.
pub(super) struct Link {
    state: Mutex<State>,
    capacity: usize,
    waits: bool,
    /// Whether both nodes are on the same cycle.
    leads_back: bool,
    /// Rung when there is something to take, or never will be again.
    bell: Arc<Notify>,
    /// Rung when there is room.
    room: Notify,
}

#[derive(Default)]
struct State {
    items: VecDeque<Item>,
    /// How many were left out since somebody took the last ones.
    missed: u64,
    producers: usize,
    consumers: usize,
}

impl Link {
    /// A link as a workflow describes it; whoever takes from it waits at `bell`.
    pub(super) fn new(link: workflow::Link, leads_back: bool, bell: &Arc<Notify>) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::default(),
            capacity: link.holds(),
            waits: link.qos.waits(),
            leads_back,
            bell: Arc::clone(bell),
            room: Notify::new(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How many items are on their way to somebody.
    pub(super) fn len(&self) -> usize {
        let state = self.lock();
        if state.consumers == 0 { 0 } else { state.items.len() }
    }

    /// Appends `items`. If the link waits, they are added as capacity becomes free.
    async fn send(&self, items: Vec<Item>) -> Result<()> {
        let mut items = VecDeque::from(items);
        loop {
            // Made before the look, so that no ring is missed.
            let room = self.room.notified();
            {
                let mut state = self.lock();
                if state.consumers == 0 {
                    let error = Error::new(
                        ErrorKind::Cancelled,
                        "link.closed",
                        "the node behind the link has stopped",
                    );
                    return Err(error.with_retry(Retry::Never));
                }
                if !self.waits || state.items.len() < self.capacity {
                    let was_empty = state.items.is_empty();
                    if was_empty && items.len() <= self.capacity {
                        state.items = std::mem::take(&mut items);
                    } else {
                        let free = if self.waits { self.capacity - state.items.len() } else { usize::MAX };
                        state.items.extend(items.drain(..free.min(items.len())));
                    }
                    if !self.waits {
                        let surplus = state.items.len().saturating_sub(self.capacity);
                        state.items.drain(..surplus);
                        state.missed += surplus as u64;
                    }
                    drop(state);
                    if was_empty {
                        self.bell.notify_waiters();
                    }
                    if items.is_empty() {
                        return Ok(());
                    }
                }
            }
            room.await;
        }
    }

    /// Takes `most` items at most, and how many were left out before them. None if there are none.
    fn take(&self, most: usize) -> Option<(Vec<Item>, u64)> {
        let mut state = self.lock();
        if state.items.is_empty() {
            return None;
        }
        let was_full = state.items.len() >= self.capacity;
        let items = if state.items.len() <= most {
            std::mem::take(&mut state.items).into()
        } else {
            state.items.drain(..most).collect()
        };
        let missed = std::mem::take(&mut state.missed);
        drop(state);
        if was_full && self.waits {
            self.room.notify_waiters();
        }
        Some((items, missed))
    }

    /// Whether nothing will come any more.
    fn has_ended(&self) -> bool {
        let state = self.lock();
        state.producers == 0 && state.items.is_empty()
    }
}

/// The end of a link where items go in. The link ends with its last producer.
pub(super) struct Producer(Arc<Link>);

impl Producer {
    pub(super) fn of(link: &Arc<Link>) -> Self {
        link.lock().producers += 1;
        Self(Arc::clone(link))
    }

    /// Whether it waits for room.
    pub(super) fn waits(&self) -> bool {
        self.0.waits
    }

    /// Sends items, waiting for room if the link does.
    ///
    /// # Errors
    /// Kind `Cancelled`, code `link.closed`, once nobody takes anything any more.
    pub(super) async fn send(&self, items: Vec<Item>) -> Result<()> {
        self.0.send(items).await
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        self.0.lock().producers -= 1;
        self.0.bell.notify_waiters();
    }
}

/// The end of a link where items come out.
pub(super) struct Consumer(Arc<Link>);

impl Consumer {
    pub(super) fn of(link: &Arc<Link>) -> Self {
        link.lock().consumers += 1;
        Self(Arc::clone(link))
    }

    /// As [`Link::take`].
    pub(super) fn take(&self, most: usize) -> Option<(Vec<Item>, u64)> {
        self.0.take(most)
    }

    /// Whether both nodes of the link are on the same cycle.
    pub(super) fn leads_back(&self) -> bool {
        self.0.leads_back
    }

    /// How many items the link holds at most.
    pub(super) fn capacity(&self) -> usize {
        self.0.capacity
    }

    /// How many items more it would hold.
    pub(super) fn room(&self) -> usize {
        self.0.capacity.saturating_sub(self.0.len())
    }

    /// Whether nothing will come any more.
    pub(super) fn has_ended(&self) -> bool {
        self.0.has_ended()
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.0.lock().consumers -= 1;
        self.0.room.notify_waiters();
    }
}
