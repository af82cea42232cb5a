//! An in-memory link: a bounded queue of items between two nodes.
//!
//! ```text
//! send ──> [ 3 4 5 ] ──> take        blocking: the producer waits for free capacity
//!            │                       otherwise: the oldest items are dropped and counted
//!            └ wakes the consumer if the queue was empty
//! ```

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, OnceLock},
};

use kailash_core::{Error, ErrorKind, Result, Retry, expr::Selector, locks::MutexExt, node::Item, workflow};
use tokio::sync::Notify;

use crate::flow::storage::router::Router;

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
    /// Set if the link gets only the items that may concern its consumer: the router, and the number of its route.
    route: OnceLock<(Arc<Mutex<Router>>, usize)>,
}

#[derive(Default)]
struct LinkState {
    items: VecDeque<Item>,
    /// The number of items dropped since the last `take`.
    dropped: u64,
    /// The number of items that have left the link, also by being dropped.
    passed: u64,
    /// The value of `passed` after the last item that the consumer's former selector has chosen.
    selected_until: u64,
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
            route: OnceLock::new(),
        })
    }

    pub(super) fn set_route(&self, router: &Arc<Mutex<Router>>, route: usize) {
        self.route.get_or_init(|| (Arc::clone(router), route));
    }

    /// Returns the number of items that its route has left out.
    pub(super) fn left_out(&self) -> u64 {
        self.route.get().map_or(0, |(router, route)| router.locked().left_out(*route))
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
                    return Err(closed_error());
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
                    self.drop_surplus(&mut state);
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

    /// Drops the oldest items beyond the capacity of a link that does not block.
    fn drop_surplus(&self, state: &mut LinkState) {
        if !self.is_blocking {
            let surplus = state.items.len().saturating_sub(self.capacity);
            state.items.drain(..surplus);
            state.dropped += surplus as u64;
            state.passed += surplus as u64;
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

fn closed_error() -> Error {
    Error::new(ErrorKind::Cancelled, "link.closed", "the downstream node has stopped")
        .with_retry(Retry::Never)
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

    /// Appends `item`, also to a full link. Returns whether the producer may go on without
    /// [waiting](Self::wait_until_within_capacity).
    pub(super) fn push(&self, item: Item) -> bool {
        let link = &self.0;
        let mut state = link.state.locked();
        let was_empty = state.items.is_empty();
        state.items.push_back(item);
        link.drop_surplus(&mut state);
        let may_go_on = state.consumers > 0 && state.items.len() <= link.capacity;
        drop(state);

        if was_empty {
            link.wakeup.notify_waiters();
        }
        may_go_on
    }

    /// Waits until the link holds no more than its capacity.
    ///
    /// # Errors
    /// As [`LinkProducer::send`].
    pub(super) async fn wait_until_within_capacity(&self) -> Result<()> {
        loop {
            let space_available = self.0.space_available.notified();
            {
                let state = self.0.state.locked();
                if state.consumers == 0 {
                    return Err(closed_error());
                }
                if state.items.len() <= self.0.capacity {
                    return Ok(());
                }
            }
            space_available.await;
        }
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

    /// Replaces the selector of a routed link. Without one, the link carries all items.
    pub(in crate::flow) fn select(&self, selector: Option<&Selector>) {
        let Some((router, route)) = self.0.route.get() else { return };
        let mut router = router.locked();
        if router.select(*route, selector).is_some() {
            let mut state = self.0.state.locked();
            state.selected_until = state.passed + state.items.len() as u64;
        }
    }

    /// Whether the link holds items that a former selector has chosen.
    pub(in crate::flow) fn has_selected_items(&self) -> bool {
        let state = self.0.state.locked();
        state.passed < state.selected_until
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
