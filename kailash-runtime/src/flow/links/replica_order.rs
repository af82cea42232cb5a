//! Makes the replicas of a node emit their results in the order in which they received the items.
//!
//! ```text
//!       ┌──> replica 1: 1 ──── slow ────> 1 ─┐
//! 1 2 ──┤                                    ├──> 1 2
//!       └──> replica 2: 2 ── quick ──> waits ┘
//! ```

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use kailash_core::locks::MutexExt;
use tokio::sync::Notify;

/// The order in which the replicas of a node received their batches.
#[derive(Default)]
pub(in crate::flow) struct ReplicaOrder {
    state: Mutex<OrderState>,
    /// Notified when a ticket is released.
    released: Notify,
}

#[derive(Default)]
struct OrderState {
    last_issued: u64,
    /// The ticket numbers that are not released yet.
    outstanding: BTreeSet<u64>,
}

/// The position of one replica in the order. Numbers start at 1; 0 means that it holds no batch.
pub(in crate::flow) struct OrderTicket {
    order: Arc<ReplicaOrder>,
    number: AtomicU64,
}

impl OrderTicket {
    pub(in crate::flow) fn new(order: &Arc<ReplicaOrder>) -> Self {
        Self { order: Arc::clone(order), number: AtomicU64::new(0) }
    }

    /// Calls `take`, and draws the next number if it returns a batch.
    pub(in crate::flow) fn acquire<T>(&self, take: impl FnOnce() -> Option<T>) -> Option<T> {
        let mut state = self.order.state.locked();
        let batch = take()?;
        state.last_issued += 1;
        let number = state.last_issued;
        state.outstanding.insert(number);
        self.number.store(number, Relaxed);
        Some(batch)
    }

    /// Releases the current number, if any.
    pub(in crate::flow) fn release(&self) {
        let number = self.number.swap(0, Relaxed);
        if number > 0 {
            self.order.state.locked().outstanding.remove(&number);
            self.order.released.notify_waiters();
        }
    }

    /// Waits until all earlier numbers are released.
    pub(in crate::flow) async fn wait_until_first(&self) {
        loop {
            // Register before checking, so that no notification is lost.
            let released = self.order.released.notified();
            let number = self.number.load(Relaxed);
            if number == 0
                || self.order.state.locked().outstanding.first().is_none_or(|first| *first >= number)
            {
                return;
            }
            released.await;
        }
    }
}

impl Drop for OrderTicket {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn ticket_waits_for_earlier_batches_but_not_for_empty_polls() {
        let order = Arc::default();
        let [first, second, third] = [(); 3].map(|()| OrderTicket::new(&order));
        for ticket in [&first, &second, &third] {
            assert_eq!((ticket.acquire(|| None::<()>), ticket.acquire(|| Some(1))), (None, Some(1)));
        }
        let is_first = |ticket: &OrderTicket| ticket.wait_until_first().now_or_never().is_some();
        assert!(is_first(&first) && !is_first(&second) && !is_first(&third));
        second.release();
        assert!(!is_first(&third));
        drop(first);
        assert!(is_first(&third) && is_first(&second));
    }
}
