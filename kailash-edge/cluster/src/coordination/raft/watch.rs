//! A watch channel that wakes receivers in FIFO order. Tokio's watch channel wakes them in a random order that
//! simulations cannot seed.

use std::{
    ops::Deref,
    sync::{
        Arc, RwLock, RwLockReadGuard, RwLockWriteGuard,
        atomic::{AtomicUsize, Ordering},
    },
};

use kailash_core::locks::RwLockExt;
use openraft::{
    OptionalSend, OptionalSync,
    async_runtime::watch::{self, RecvError, SendError},
};
use tokio::sync::Notify;

/// The watch channel implementation for openraft.
pub struct FifoWatch;

struct WatchShared<T> {
    content: RwLock<VersionedValue<T>>,
    changed: Notify,
    senders: AtomicUsize,
    receivers: AtomicUsize,
}

struct VersionedValue<T> {
    value: T,
    /// Counts the changes.
    version: u64,
}

impl<T> WatchShared<T> {
    fn read(&self) -> RwLockReadGuard<'_, VersionedValue<T>> {
        self.content.read_locked()
    }

    fn write(&self) -> RwLockWriteGuard<'_, VersionedValue<T>> {
        self.content.write_locked()
    }

    /// Calls `modify` on the value, and notifies the receivers if it returns true.
    fn update(&self, modify: impl FnOnce(&mut T) -> bool) -> bool {
        let changed = {
            let mut content = self.write();
            let changed = modify(&mut content.value);
            content.version += u64::from(changed);
            changed
        };
        if changed {
            self.changed.notify_waiters();
        }
        changed
    }
}

/// A borrow of the value. It blocks updates while it is held.
pub struct Ref<'a, T>(RwLockReadGuard<'a, VersionedValue<T>>);

impl<T> Deref for Ref<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.value
    }
}

/// The sending half of the channel. Clones update the same value.
pub struct Sender<T>(Arc<WatchShared<T>>);

impl<T> Sender<T> {
    /// Creates a channel without receivers.
    pub fn new(value: T) -> Self {
        let content = RwLock::new(VersionedValue { value, version: 0 });
        let senders = AtomicUsize::new(1);
        let receivers = AtomicUsize::new(0);
        Self(Arc::new(WatchShared { content, changed: Notify::new(), senders, receivers }))
    }

    /// Creates a receiver that observes later changes.
    #[must_use]
    pub fn subscribe(&self) -> Receiver<T> {
        self.0.receivers.fetch_add(1, Ordering::SeqCst);
        Receiver { seen: self.0.read().version, shared: Arc::clone(&self.0) }
    }

    /// Replaces the value, even if there are no receivers.
    pub fn replace(&self, value: T) {
        self.0.update(|current| {
            *current = value;
            true
        });
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.senders.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.senders.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.changed.notify_waiters();
        }
    }
}

/// The receiving half of the channel.
pub struct Receiver<T> {
    shared: Arc<WatchShared<T>>,
    /// The version that was seen last.
    seen: u64,
}

impl<T> Receiver<T> {
    /// Waits for a version that this receiver has not seen, and marks it as seen.
    ///
    /// # Errors
    /// All senders have been dropped.
    pub async fn changed(&mut self) -> Result<(), RecvError> {
        loop {
            // Register before reading the version, so that a change in between is not missed.
            let changed = self.shared.changed.notified();
            let version = self.shared.read().version;
            if version != self.seen {
                self.seen = version;
                return Ok(());
            }
            if self.shared.senders.load(Ordering::SeqCst) == 0 {
                return Err(RecvError(()));
            }
            changed.await;
        }
    }

    /// Waits until the value satisfies `predicate`.
    ///
    /// # Errors
    /// All senders have been dropped.
    pub async fn wait_for(&mut self, predicate: impl Fn(&T) -> bool) -> Result<(), RecvError> {
        loop {
            {
                let content = self.shared.read();
                self.seen = content.version;
                if predicate(&content.value) {
                    return Ok(());
                }
            }
            self.changed().await?;
        }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        self.shared.receivers.fetch_add(1, Ordering::SeqCst);
        Self { shared: Arc::clone(&self.shared), seen: self.seen }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.shared.receivers.fetch_sub(1, Ordering::SeqCst);
    }
}

impl watch::Watch for FifoWatch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = Ref<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(init: T) -> (Sender<T>, Receiver<T>) {
        let sender = Sender::new(init);
        let receiver = sender.subscribe();
        (sender, receiver)
    }
}

impl<T: OptionalSend + OptionalSync> watch::WatchSender<FifoWatch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if self.0.receivers.load(Ordering::SeqCst) == 0 {
            return Err(SendError(value));
        }
        self.replace(value);
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        self.0.update(modify)
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        Ref(self.0.read())
    }

    fn subscribe(&self) -> Receiver<T> {
        Self::subscribe(self)
    }
}

impl<T: OptionalSend + OptionalSync> watch::WatchReceiver<FifoWatch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        Self::changed(self).await
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        Ref(self.shared.read())
    }

    fn borrow_and_update(&mut self) -> Ref<'_, T> {
        let content = self.shared.read();
        self.seen = content.version;
        Ref(content)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use openraft::async_runtime::watch::{WatchReceiver, WatchSender};

    use super::*;

    #[tokio::test]
    async fn receivers_wake_in_fifo_order() {
        let sender = Sender::new(0);
        let woken = Arc::new(Mutex::new(Vec::new()));
        let mut tasks = Vec::new();
        for n in 0..50 {
            let mut receiver = sender.subscribe();
            let woken = Arc::clone(&woken);
            tasks.push(tokio::spawn(async move {
                receiver.changed().await.unwrap();
                woken.lock().unwrap().push(n);
            }));
        }
        tokio::task::yield_now().await;
        sender.replace(1);
        for task in tasks {
            task.await.unwrap();
        }
        assert_eq!(*woken.lock().unwrap(), (0..50).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn change_is_seen_once_and_only_by_earlier_subscribers() {
        let sender = Sender::new(0);
        let mut early = sender.subscribe();
        sender.replace(1);
        let mut late = sender.subscribe();
        early.changed().await.unwrap();
        assert_eq!(*early.borrow_watched(), 1);
        for receiver in [&mut early, &mut late] {
            let changed = tokio::time::timeout(std::time::Duration::ZERO, receiver.changed());
            changed.await.expect_err("nothing changed since");
        }
        assert!(!sender.send_if_modified(|_| false));
        assert!(sender.send_if_different(2) && !sender.send_if_different(2));
        late.wait_for(|value| *value == 2).await.unwrap();
        assert_eq!(*early.borrow_and_update(), 2);
    }

    #[tokio::test]
    async fn channel_fails_when_the_other_side_is_dropped() {
        let sender = Sender::new(0);
        let mut receiver = sender.subscribe();
        let other = sender.clone();
        drop(sender);
        let waiting = tokio::spawn(async move { receiver.wait_for(|value| *value > 0).await });
        tokio::task::yield_now().await;
        drop(other);
        waiting.await.unwrap().unwrap_err();
        assert_eq!(Sender::new(0).send(1).unwrap_err().0, 1, "there is no receiver");
    }
}
