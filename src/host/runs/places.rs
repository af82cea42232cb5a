//! Places among the runs under way: who gets the next one.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use kailash_core::exec::{Priority, PriorityScheduler};
use tokio::sync::oneshot;

/// Gives places to those who wait, by priority and in the order in which they came. Pure.
struct Line<T> {
    free: usize,
    waiting: [VecDeque<T>; 3],
    turns: PriorityScheduler,
}

impl<T> Line<T> {
    fn new(free: usize) -> Self {
        Self { free, waiting: [(); 3].map(|()| VecDeque::new()), turns: PriorityScheduler::default() }
    }

    /// Takes a place, if one is free.
    fn take(&mut self) -> bool {
        let is_free = self.free > 0;
        self.free -= usize::from(is_free);
        is_free
    }

    fn wait(&mut self, priority: Priority, who: T) {
        let line = &mut self.waiting[priority as usize];
        if line.is_empty() {
            self.turns.record_empty(priority);
        }
        line.push_back(who);
    }

    /// Gives a place back: it goes to whoever this gives, or is free.
    fn give_back(&mut self) -> Option<T> {
        let next = self.turns.next(|priority| !self.waiting[priority as usize].is_empty());
        let Some(priority) = next else {
            self.free += 1;
            return None;
        };
        self.turns.record_dispatched(priority, 1);
        self.waiting[priority as usize].pop_front()
    }
}

type Shared = Arc<Mutex<Line<oneshot::Sender<Place>>>>;

fn lock(line: &Shared) -> MutexGuard<'_, Line<oneshot::Sender<Place>>> {
    line.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The places of a host's runs.
pub(super) struct Places(Shared);

/// A place, given back when it is dropped.
pub(super) struct Place(Option<Shared>);

impl Places {
    pub(super) fn new(count: usize) -> Self {
        Self(Arc::new(Mutex::new(Line::new(count))))
    }

    /// A place, if one is free.
    pub(super) fn free(&self) -> Option<Place> {
        lock(&self.0).take().then(|| Place(Some(Arc::clone(&self.0))))
    }

    /// A place, as soon as there is one for a run of this priority.
    pub(super) async fn next(&self, priority: Priority) -> Place {
        let place = {
            let mut line = lock(&self.0);
            if line.take() {
                return Place(Some(Arc::clone(&self.0)));
            }
            let (sender, place) = oneshot::channel();
            line.wait(priority, sender);
            place
        };
        // The line is there as long as somebody waits in it.
        place.await.unwrap_or(Place(None))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let Some(line) = self.0.take() else { return };
        loop {
            let Some(next) = lock(&line).give_back() else { return };
            match next.send(Self(Some(Arc::clone(&line)))) {
                Ok(()) => return,
                // Who waited has gone, and whoever is behind gets it.
                Err(mut place) => place.0 = None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn places_go_to_the_urgent_first_then_to_those_who_came_first() {
        let mut line = Line::new(1);
        assert!(line.take() && !line.take());
        for (priority, who) in
            [(Priority::Low, 1), (Priority::Normal, 2), (Priority::High, 3), (Priority::Normal, 4)]
        {
            line.wait(priority, who);
        }
        let order: Vec<i32> = std::iter::from_fn(|| line.give_back()).collect();
        assert_eq!(order, [3, 2, 4, 1]);
        assert!(line.take() && !line.take(), "the place is free again, once");
    }

    #[tokio::test]
    async fn a_place_is_never_lost_with_one_who_does_not_wait_any_more() {
        let places = Places::new(1);
        let first = places.free().unwrap();
        let mut gone: Vec<_> = (0..10_000).map(|_| Box::pin(places.next(Priority::Normal))).collect();
        assert!(gone.iter_mut().all(|waits| waits.now_or_never().is_none()));
        let mut last = Box::pin(places.next(Priority::Low));
        assert!((&mut last).now_or_never().is_none());
        drop(gone);
        drop(first);
        let place = last.now_or_never().unwrap();
        assert!(places.free().is_none());
        drop(place);
        assert!(places.free().is_some());
    }
}
