//! A cache of broker clients, shared by nodes with equal settings and evicted when idle.

use std::{
    collections::HashMap,
    hash::Hash,
    ops::Deref,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use kailash_core::locks::MutexExt;
use tokio::{
    runtime::Handle,
    time::{Instant, sleep_until},
};

/// How long an unused client stays in the cache.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// A client that nodes can share.
pub(crate) trait CachedClient: Send + Sync + 'static {
    /// Returns whether the client can serve new users.
    fn is_usable(&self) -> bool;
}

/// Shared clients by their settings. Clones refer to the same cache.
pub(crate) struct ClientCache<K, T>(Arc<Mutex<ClientEntries<K, T>>>);

type ClientEntries<K, T> = HashMap<K, ClientEntry<T>>;

struct ClientEntry<T> {
    client: Arc<T>,
    users: usize,
    last_used: Instant,
    /// Whether a task is waiting to evict the entry.
    eviction_scheduled: bool,
}

/// A client in use. The cache does not evict it for being idle while a guard exists.
pub(crate) struct ClientGuard<K: Clone + Eq + Hash + Send + 'static, T: CachedClient> {
    client: Arc<T>,
    key: K,
    cache: ClientCache<K, T>,
}

impl<K, T> Clone for ClientCache<K, T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<K, T> Default for ClientCache<K, T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K, T> ClientCache<K, T> {
    #[cfg(test)]
    pub(crate) fn count(&self) -> usize {
        self.0.locked().len()
    }
}

impl<K: Clone + Eq + Hash + Send + 'static, T: CachedClient> ClientCache<K, T> {
    /// Returns the usable client for `key`, if there is one.
    pub(crate) fn get(&self, key: &K) -> Option<ClientGuard<K, T>> {
        let mut entries = self.0.locked();
        let entry = entries.get_mut(key).filter(|entry| entry.client.is_usable())?;
        Some(self.guard(key, entry))
    }

    /// Returns the client for `key`, or inserts the result of `create`. Another node may have inserted one since the
    /// last lookup.
    pub(crate) fn get_or_insert_with(&self, key: &K, create: impl FnOnce() -> T) -> ClientGuard<K, T> {
        let mut entries = self.0.locked();
        entries.retain(|_, entry| entry.client.is_usable());
        let entry = entries.entry(key.clone()).or_insert_with(|| ClientEntry {
            client: Arc::new(create()),
            users: 0,
            last_used: Instant::now(),
            eviction_scheduled: false,
        });
        self.guard(key, entry)
    }

    /// Closes the unused clients whose keys `matches`, without waiting for their idle time.
    #[cfg(any(test, feature = "mqtt"))]
    pub(crate) fn evict_unused(&self, matches: impl Fn(&K) -> bool) {
        self.0.locked().retain(|key, entry| entry.users > 0 || !matches(key));
    }

    fn guard(&self, key: &K, entry: &mut ClientEntry<T>) -> ClientGuard<K, T> {
        entry.users += 1;
        ClientGuard { client: Arc::clone(&entry.client), key: key.clone(), cache: self.clone() }
    }

    /// Evicts the client for `key` once it has been idle for [`IDLE_TIMEOUT`].
    async fn evict_when_idle(entries: Weak<Mutex<ClientEntries<K, T>>>, key: K) {
        loop {
            let until = {
                let Some(cache) = entries.upgrade().map(Self) else { return };
                let mut entries = cache.0.locked();
                let Some(entry) = entries.get_mut(&key) else { return };
                if entry.users > 0 {
                    // The last user schedules the eviction again.
                    entry.eviction_scheduled = false;
                    return;
                }
                let until = entry.last_used + IDLE_TIMEOUT;
                if Instant::now() >= until {
                    drop(entries.remove(&key));
                    return;
                }
                until
            };
            sleep_until(until).await;
        }
    }
}

impl<K: Clone + Eq + Hash + Send + 'static, T: CachedClient> Deref for ClientGuard<K, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.client
    }
}

impl<K: Clone + Eq + Hash + Send + 'static, T: CachedClient> Drop for ClientGuard<K, T> {
    fn drop(&mut self) {
        let mut entries = self.cache.0.locked();
        let entry = entries.get_mut(&self.key).filter(|entry| Arc::ptr_eq(&entry.client, &self.client));
        let Some(entry) = entry else { return };
        entry.users = entry.users.saturating_sub(1);
        entry.last_used = Instant::now();
        if entry.users > 0 || entry.eviction_scheduled {
            return;
        }
        match Handle::try_current() {
            Ok(executor) => {
                entry.eviction_scheduled = true;
                let entries = Arc::downgrade(&self.cache.0);
                drop(executor.spawn(ClientCache::evict_when_idle(entries, self.key.clone())));
            }
            // Without an executor, no task can evict it later.
            Err(_) => drop(entries.remove(&self.key)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[derive(Default)]
    struct TestClient(AtomicBool);

    impl CachedClient for TestClient {
        fn is_usable(&self) -> bool {
            !self.0.load(Ordering::Relaxed)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn client_is_shared_while_in_use_and_evicted_when_idle() {
        let cache = ClientCache::<u8, TestClient>::default();
        assert!(cache.get(&1).is_none(), "a new cache is empty");
        let first = cache.get_or_insert_with(&1, TestClient::default);
        let second = cache.get_or_insert_with(&1, || panic!("the client is cached"));
        assert!(Arc::ptr_eq(&first.client, &second.client) && cache.get(&2).is_none());
        drop(first);
        tokio::time::sleep(2 * IDLE_TIMEOUT).await;
        assert_eq!(cache.count(), 1, "the client is still in use");
        drop(second);
        tokio::time::sleep(IDLE_TIMEOUT / 2).await;
        drop(cache.get(&1).expect("an idle client stays cached"));
        tokio::time::sleep(IDLE_TIMEOUT * 3 / 4).await;
        assert_eq!(cache.count(), 1, "a use resets the idle timeout");
        tokio::time::sleep(IDLE_TIMEOUT).await;
        assert_eq!(cache.count(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn broken_client_is_not_reused() {
        let cache = ClientCache::<u8, TestClient>::default();
        let broken = cache.get_or_insert_with(&1, TestClient::default);
        broken.0.store(true, Ordering::Relaxed);
        assert!(cache.get(&1).is_none());
        let other = cache.get_or_insert_with(&1, TestClient::default);
        assert!(!Arc::ptr_eq(&broken.client, &other.client));
        drop(broken);
        assert_eq!(cache.count(), 1, "releasing the broken client does not affect its replacement");
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_unused_client_is_evicted_early() {
        let cache = ClientCache::<u8, TestClient>::default();
        let _used = cache.get_or_insert_with(&1, TestClient::default);
        drop(cache.get_or_insert_with(&2, TestClient::default));

        cache.evict_unused(|_| true);
        assert!(cache.get(&1).is_some());
        assert!(cache.get(&2).is_none());
    }
}
