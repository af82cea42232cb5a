//! Limits the number of concurrent runs, and grants permits by priority.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use kailash_core::{
    exec::{Priority, PriorityScheduler},
    locks::MutexExt,
};
use tokio::sync::oneshot;

/// The count of free permits and the waiters, served by priority and then in arrival order. Does no I/O.
struct PermitQueue<T> {
    free: usize,
    waiting: [VecDeque<T>; 3],
    scheduler: PriorityScheduler,
}

impl<T> PermitQueue<T> {
    fn new(free: usize) -> Self {
        Self { free, waiting: [(); 3].map(|()| VecDeque::new()), scheduler: PriorityScheduler::default() }
    }

    /// Takes a permit if one is free.
    fn try_acquire(&mut self) -> bool {
        let is_free = self.free > 0;
        self.free -= usize::from(is_free);
        is_free
    }

    fn enqueue(&mut self, priority: Priority, waiter: T) {
        let queue = &mut self.waiting[priority as usize];
        if queue.is_empty() {
            self.scheduler.record_empty(priority);
        }
        queue.push_back(waiter);
    }

    /// Releases a permit. Returns the waiter that gets it, or `None` if it becomes free.
    fn release(&mut self) -> Option<T> {
        let next = self.scheduler.next(|priority| !self.waiting[priority as usize].is_empty());
        let Some(priority) = next else {
            self.free += 1;
            return None;
        };
        self.scheduler.record_dispatched(priority, 1);
        self.waiting[priority as usize].pop_front()
    }
}

type SharedQueue = Arc<Mutex<PermitQueue<oneshot::Sender<RunPermit>>>>;

/// A semaphore with priorities for the runs of a host.
pub(super) struct RunLimiter(SharedQueue);

/// The permit for one run. Dropping it releases it.
pub(super) struct RunPermit(Option<SharedQueue>);

impl RunLimiter {
    pub(super) fn new(count: usize) -> Self {
        Self(Arc::new(Mutex::new(PermitQueue::new(count))))
    }

    /// Returns a permit if one is free.
    pub(super) fn try_acquire(&self) -> Option<RunPermit> {
        self.0.locked().try_acquire().then(|| RunPermit(Some(Arc::clone(&self.0))))
    }

    /// Waits for a permit for a run with `priority`.
    pub(super) async fn acquire(&self, priority: Priority) -> RunPermit {
        let receiver = {
            let mut queue = self.0.locked();
            if queue.try_acquire() {
                return RunPermit(Some(Arc::clone(&self.0)));
            }
            let (sender, receiver) = oneshot::channel();
            queue.enqueue(priority, sender);
            receiver
        };
        // The queue outlives its waiters.
        receiver.await.unwrap_or(RunPermit(None))
    }
}

impl Drop for RunPermit {
    fn drop(&mut self) {
        let Some(queue) = self.0.take() else { return };
        loop {
            let Some(next) = queue.locked().release() else { return };
            match next.send(Self(Some(Arc::clone(&queue)))) {
                Ok(()) => return,
                // The waiter was cancelled, so the next one gets the permit.
                Err(mut permit) => permit.0 = None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn permits_are_granted_by_priority_then_in_arrival_order() {
        let mut queue = PermitQueue::new(1);
        assert!(queue.try_acquire() && !queue.try_acquire());
        for (priority, waiter) in
            [(Priority::Low, 1), (Priority::Normal, 2), (Priority::High, 3), (Priority::Normal, 4)]
        {
            queue.enqueue(priority, waiter);
        }
        let order: Vec<i32> = std::iter::from_fn(|| queue.release()).collect();
        assert_eq!(order, [3, 2, 4, 1]);
        assert!(queue.try_acquire() && !queue.try_acquire(), "exactly one permit is free again");
    }

    #[tokio::test]
    async fn a_cancelled_waiter_loses_no_permit() {
        let limiter = RunLimiter::new(1);
        let first = limiter.try_acquire().unwrap();
        let mut cancelled: Vec<_> =
            (0..10_000).map(|_| Box::pin(limiter.acquire(Priority::Normal))).collect();
        assert!(cancelled.iter_mut().all(|waiter| waiter.now_or_never().is_none()));
        let mut last = Box::pin(limiter.acquire(Priority::Low));
        assert!((&mut last).now_or_never().is_none());
        drop(cancelled);
        drop(first);
        let permit = last.now_or_never().unwrap();
        assert!(limiter.try_acquire().is_none());
        drop(permit);
        assert!(limiter.try_acquire().is_some());
    }
}
