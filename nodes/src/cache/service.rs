//! The cache of a host, shared by its nodes and runs.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Retry, Text, Value,
    exec::{Clock, Monotonic, SystemClock},
    locks::MutexExt,
};

use super::lru::LruCache;

/// The capacity of a cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheSettings {
    /// The maximum number of entries.
    pub max_entries: usize,
    /// The approximate maximum size of all entries, in bytes.
    pub max_bytes: usize,
}

impl Default for CacheSettings {
    fn default() -> Self {
        Self { max_entries: 10_000, max_bytes: 64 << 20 }
    }
}

/// A handle to the in-memory cache of a host. The cache starts empty and is not persisted.
#[derive(Clone)]
pub struct Cache(Arc<CacheInner>);

struct CacheInner {
    entries: Mutex<LruCache>,
    clock: Arc<dyn Clock>,
}

impl Cache {
    /// Creates a cache with the capacity in `settings`.
    #[must_use]
    pub fn new(settings: CacheSettings) -> Self {
        Self::with_clock(settings, SystemClock::default())
    }

    /// Creates a cache that uses `clock` for expiry.
    #[must_use]
    pub fn with_clock(settings: CacheSettings, clock: impl Clock + 'static) -> Self {
        Self::with_shared_clock(settings, Arc::new(clock))
    }

    pub(crate) fn with_shared_clock(settings: CacheSettings, clock: Arc<dyn Clock>) -> Self {
        let entries = Mutex::new(LruCache::new(settings.max_entries, settings.max_bytes));
        Self(Arc::new(CacheInner { entries, clock }))
    }

    /// Returns the value of `key` in `namespace`. For nodes in other modules.
    pub(crate) fn load(&self, namespace: &Text, key: &Text) -> Option<Value> {
        let (mut entries, now) = self.lock();
        entries.get(namespace, key, now)
    }

    /// Stores `value` for `ttl` if it fits. For nodes in other modules.
    pub(crate) fn store(&self, namespace: &Text, key: &Text, value: Value, ttl: Duration) {
        let (mut entries, now) = self.lock();
        entries.set(namespace, key, value, Some(ttl), now);
    }

    /// Locks the entries and returns them with the current time.
    pub(crate) fn lock(&self) -> (MutexGuard<'_, LruCache>, Monotonic) {
        let entries = self.0.entries.locked();
        (entries, self.0.clock.monotonic())
    }
}

/// Returns the error for a value that exceeds the capacity.
pub(crate) fn too_large(key: &str) -> Error {
    let message = format!("the value of `{key}` is larger than the whole cache");
    Error::new(ErrorKind::Limit, "cache.too_large", message)
        .with_retry(Retry::Never)
        .with_hint("cache a smaller value; only a program can raise `CacheSettings::max_bytes`")
}

impl Default for Cache {
    fn default() -> Self {
        Self::new(CacheSettings::default())
    }
}
