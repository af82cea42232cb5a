//! The receive buffer of an in-memory link from a remote node, with credit-based flow control.
//!
//! ```text
//! push ──> [ 3 4 5 ] ──> take ──> grant credit     reliable: for the free capacity, once half of the buffer is free
//!                                                  otherwise: when the consumer finds it empty, so that no item ages here
//! ```

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use kailash_core::{locks::MutexExt, node::Item, workflow::Link};
use tokio::sync::{Notify, watch};

use super::protocol::Credit;

/// The receiving end of an in-memory link whose producer is in another process.
pub(in crate::flow) struct RemoteLinkBuffer {
    state: Mutex<BufferState>,
    capacity: u64,
    is_blocking: bool,
    /// The credit granted to the sender.
    credit: watch::Sender<Credit>,
    /// Notified when items arrive or the link ends.
    wakeup: Arc<Notify>,
}

#[derive(Default)]
struct BufferState {
    items: VecDeque<Item>,
    /// The number of items dropped since the last `take`.
    dropped: u64,
    /// The number of items received from the current instance of the upstream flow.
    received: u64,
    /// The approximate number of bytes received since the last acknowledgement. The sender retains them until the next
    /// one.
    unacked_bytes: usize,
    /// Whether the consumer found the buffer empty since the last items arrived.
    has_demand: bool,
    ended: bool,
}

/// The number of unacknowledged bytes that triggers an acknowledgement.
const ACK_THRESHOLD_BYTES: usize = 1 << 20;

impl RemoteLinkBuffer {
    /// Creates the buffer of `link` for a node that waits on `wakeup`.
    pub(in crate::flow) fn new(link: Link, wakeup: &Arc<Notify>) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::default(),
            capacity: link.holds() as u64,
            is_blocking: link.qos.waits(),
            credit: watch::Sender::default(),
            wakeup: Arc::clone(wakeup),
        })
    }

    /// Removes up to `max` items, and returns them with the number of items dropped before them. Returns `None` if the
    /// buffer is empty.
    pub(in crate::flow) fn take(&self, max: usize) -> Option<(Vec<Item>, u64)> {
        let mut state = self.state.locked();
        let batch = if state.items.is_empty() {
            state.has_demand = true;
            None
        } else {
            let max = max.min(state.items.len());
            Some((state.items.drain(..max).collect(), std::mem::take(&mut state.dropped)))
        };
        self.grant_credit(&mut state);
        batch
    }

    /// Grants as much credit as possible, unless the increase is small: a credit message costs as much as an item.
    fn grant_credit(&self, state: &mut BufferState) {
        let limit = if self.is_blocking {
            state.received.saturating_add(self.capacity.saturating_sub(state.items.len() as u64))
        } else if state.has_demand {
            state.received.saturating_add(self.capacity)
        } else {
            state.received
        };
        self.credit.send_if_modified(|granted| {
            let should_send = limit >= granted.limit.saturating_add(self.capacity.div_ceil(2))
                || limit > granted.limit && (state.unacked_bytes >= ACK_THRESHOLD_BYTES || !self.is_blocking);
            if should_send {
                *granted = Credit { received: state.received, limit };
                state.unacked_bytes = 0;
            }
            should_send
        });
    }

    /// Whether the buffer is empty and the link has ended.
    pub(in crate::flow) fn has_ended(&self) -> bool {
        let state = self.state.locked();
        state.ended && state.items.is_empty()
    }

    /// Returns the number of buffered items.
    pub(in crate::flow) fn len(&self) -> usize {
        self.state.locked().items.len()
    }

    /// Returns the number of items that have left the buffer.
    pub(in crate::flow) fn passed(&self) -> u64 {
        let state = self.state.locked();
        state.received.saturating_sub(state.items.len() as u64)
    }

    /// Returns the number of received items.
    pub(super) fn received(&self) -> u64 {
        self.state.locked().received
    }

    /// Subscribes to the granted credit.
    pub(super) fn watch_credit(&self) -> watch::Receiver<Credit> {
        self.credit.subscribe()
    }

    /// Returns the last credit of a connection: it acknowledges all received items and allows no more.
    pub(super) fn final_credit(&self) -> Credit {
        let received = self.received();
        Credit { received, limit: received }
    }

    /// Starts a connection whose first item has the sequence number `next`.
    pub(super) fn resume_at(&self, next: u64) {
        let mut state = self.state.locked();
        state.received = next;
        self.credit.send_replace(Credit { received: next, limit: next });
        self.grant_credit(&mut state);
    }

    /// Whether the sender has credit for `count` more items.
    pub(super) fn has_credit_for(&self, count: u32) -> bool {
        // Release the credit before locking the state: writers lock them in the opposite order.
        let limit = self.credit.borrow().limit;
        u64::from(count) <= limit.saturating_sub(self.received())
    }

    /// Appends `items`, whose encoded size is `bytes`. The sender dropped `dropped` items before them.
    pub(super) fn push(&self, items: Vec<Item>, dropped: u64, bytes: usize) {
        let mut state = self.state.locked();
        state.unacked_bytes += bytes;
        state.received = state.received.saturating_add(items.len() as u64);
        state.dropped = state.dropped.saturating_add(dropped);
        state.items.extend(items);
        state.has_demand = false;
        drop(state);
        self.wakeup.notify_waiters();
    }

    /// Marks the end of the link.
    pub(super) fn end(&self) {
        self.state.locked().ended = true;
        self.wakeup.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::workflow::Qos;

    use super::*;

    fn new_buffer(qos: Qos, capacity: Option<u32>) -> (Arc<RemoteLinkBuffer>, watch::Receiver<Credit>) {
        let buffer = RemoteLinkBuffer::new(Link { qos, capacity }, &Arc::default());
        let credit = buffer.watch_credit();
        buffer.resume_at(10);
        (buffer, credit)
    }

    #[test]
    fn reliable_link_grants_credit_for_its_free_capacity() {
        let (buffer, credit) = new_buffer(Qos::Reliable, Some(4));
        assert_eq!(*credit.borrow(), Credit { received: 10, limit: 14 });
        buffer.push((0..4).map(Item::from).collect(), 0, 4);
        buffer.take(1);
        assert_eq!(credit.borrow().limit, 14, "one free slot does not justify a message");
        buffer.take(1);
        assert_eq!(*credit.borrow(), Credit { received: 14, limit: 16 });
        buffer.push(vec![1.into()], 0, ACK_THRESHOLD_BYTES);
        buffer.take(9);
        assert_eq!(
            *credit.borrow(),
            Credit { received: 15, limit: 19 },
            "large items are acknowledged early"
        );
    }

    #[test]
    fn realtime_link_grants_credit_only_on_demand() {
        let (buffer, credit) = new_buffer(Qos::Realtime, None);
        assert_eq!(credit.borrow().limit, 10);
        assert!(buffer.take(9).is_none());
        assert_eq!(credit.borrow().limit, 11);
        buffer.push(vec![1.into()], 3, 1);
        assert_eq!(buffer.take(9), Some((vec![1.into()], 3)));
        assert_eq!(credit.borrow().limit, 11, "a busy consumer grants no credit");
        assert!(buffer.take(9).is_none());
        assert_eq!(*credit.borrow(), Credit { received: 11, limit: 12 });
    }
}
