//! An in-memory link: a bounded queue of items between two nodes.
//!
//! ```text
//! send ──> [ 3 4 5 ] ──> take        blocking: the producer waits for free capacity
//!            │                       otherwise: the oldest items are dropped and counted
//!            └ wakes the consumer if the queue was empty
//! ```

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use kailash_core::{Error, ErrorKind, Result, Retry, locks::MutexExt, node::Item, workflow};
use tokio::sync::Notify;

/// A bounded queue between two nodes. Replicas of the downstream node may share it.
pub(in crate::flow) struct MemoryLink {
    state: Mutex<LinkState>,
    capacity: usize,
    is_blocking: bool,
    /// Whether both nodes are on the same cycle.
    is_on_cycle: bool,
    /// Notified when items become available or the link ends.
    wakeup: Arc<Notify>,
    /// Notified when capacity becomes free.
    space_available: Notify,
}

#[derive(Default)]
struct LinkState {
    items: VecDeque<Item>,
    /// The number of items dropped since the last `take`.
    dropped: u64,
    /// The number of items that have left the link, also by being dropped.
    passed: u64,
    producers: usize,
    consumers: usize,
}

impl MemoryLink {
    /// Creates a link from its `config` in the workflow. Its consumers wait on `wakeup`.
    pub(in crate::flow) fn new(config: workflow::Link, is_on_cycle: bool, wakeup: &Arc<Notify>) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::default(),
            capacity: config.holds(),
            is_blocking: config.qos.waits(),
            is_on_cycle,
            wakeup: Arc::clone(wakeup),
            space_available: Notify::new(),
        })
    }

    /// Returns the number of queued items, or 0 if the link has no consumer.
    pub(in crate::flow) fn len(&self) -> usize {
        let state = self.state.locked();
        if state.consumers == 0 { 0 } else { state.items.len() }
    }

    /// Returns the number of items that have left the link.
    pub(in crate::flow) fn passed(&self) -> u64 {
        self.state.locked().passed
    }

    /// Appends `items`. A blocking link adds them as capacity becomes free.
    async fn send(&self, items: Vec<Item>) -> Result<()> {
        let mut items = VecDeque::from(items);
        loop {
            // Register before checking, so that no notification is lost.
            let space_available = self.space_available.notified();
            {
                let mut state = self.state.locked();
                if state.consumers == 0 {
                    let error =
                        Error::new(ErrorKind::Cancelled, "link.closed", "the downstream node has stopped");
                    return Err(error.with_retry(Retry::Never));
                }
                if !self.is_blocking || state.items.len() < self.capacity {
                    let was_empty = state.items.is_empty();
                    if was_empty && items.len() <= self.capacity {
                        state.items = std::mem::take(&mut items);
                    } else {
                        let free =
                            if self.is_blocking { self.capacity - state.items.len() } else { usize::MAX };
                        state.items.extend(items.drain(..free.min(items.len())));
                    }
                    if !self.is_blocking {
                        let surplus = state.items.len().saturating_sub(self.capacity);
                        state.items.drain(..surplus);
                        state.dropped += surplus as u64;
                        state.passed += surplus as u64;
                    }
                    drop(state);
                    if was_empty {
                        self.wakeup.notify_waiters();
                    }
                    if items.is_empty() {
                        return Ok(());
                    }
                }
            }
            space_available.await;
        }
    }

    /// Removes up to `max` items, and returns them with the number of items dropped before them. Returns `None` if the
    /// link is empty.
    fn take(&self, max: usize) -> Option<(Vec<Item>, u64)> {
        let mut state = self.state.locked();
        if state.items.is_empty() {
            return None;
        }
        let was_full = state.items.len() >= self.capacity;
        let items: Vec<Item> = if state.items.len() <= max {
            std::mem::take(&mut state.items).into()
        } else {
            state.items.drain(..max).collect()
        };
        state.passed += items.len() as u64;
        let dropped = std::mem::take(&mut state.dropped);
        drop(state);
        if was_full && self.is_blocking {
            self.space_available.notify_waiters();
        }
        Some((items, dropped))
    }

    /// Whether the link is empty and all producers are gone.
    fn has_ended(&self) -> bool {
        let state = self.state.locked();
        state.producers == 0 && state.items.is_empty()
    }
}

/// The sending end of a link. The link ends when its last producer is dropped.
pub(in crate::flow) struct LinkProducer(Arc<MemoryLink>);

impl LinkProducer {
    pub(in crate::flow) fn new(link: &Arc<MemoryLink>) -> Self {
        link.state.locked().producers += 1;
        Self(Arc::clone(link))
    }

    /// Whether a full link blocks the producer.
    pub(in crate::flow) fn is_blocking(&self) -> bool {
        self.0.is_blocking
    }

    /// Sends items. On a blocking link, waits for free capacity.
    ///
    /// # Errors
    /// Kind `Cancelled`, code `link.closed`, once all consumers are gone.
    pub(in crate::flow) async fn send(&self, items: Vec<Item>) -> Result<()> {
        self.0.send(items).await
    }
}

impl Drop for LinkProducer {
    fn drop(&mut self) {
        self.0.state.locked().producers -= 1;
        self.0.wakeup.notify_waiters();
    }
}

/// The receiving end of a link.
pub(in crate::flow) struct LinkConsumer(Arc<MemoryLink>);

impl LinkConsumer {
    pub(in crate::flow) fn is_empty(&self) -> bool {
        self.0.len() == 0
    }

    pub(in crate::flow) fn new(link: &Arc<MemoryLink>) -> Self {
        link.state.locked().consumers += 1;
        Self(Arc::clone(link))
    }

    /// As [`MemoryLink::take`].
    pub(in crate::flow) fn take(&self, max: usize) -> Option<(Vec<Item>, u64)> {
        self.0.take(max)
    }

    /// Whether both nodes of the link are on the same cycle.
    pub(in crate::flow) fn is_on_cycle(&self) -> bool {
        self.0.is_on_cycle
    }

    /// Returns the maximum number of queued items.
    pub(in crate::flow) fn capacity(&self) -> usize {
        self.0.capacity
    }

    /// Returns how many more items fit.
    pub(in crate::flow) fn free_capacity(&self) -> usize {
        self.0.capacity.saturating_sub(self.0.len())
    }

    /// Whether the link is empty and all producers are gone.
    pub(in crate::flow) fn has_ended(&self) -> bool {
        self.0.has_ended()
    }
}

impl Drop for LinkConsumer {
    fn drop(&mut self) {
        self.0.state.locked().consumers -= 1;
        self.0.space_available.notify_waiters();
    }
}
