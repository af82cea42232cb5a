//! Keeps the replicas that were used last in memory, and lets one operation at a time use each.

use std::{
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use kailash_core::{locks::MutexExt, lru::LruMap};
use tokio::time::Instant;

use super::DeviceReplica;

/// The memory of all cached replicas. The newest always stays, because each step of a sync needs it.
const MAX_BYTES: u64 = 32 << 20;
/// An estimate of the memory of an empty replica.
const OVERHEAD_BYTES: u64 = 2048;

/// Devices share this many locks, so that an idle one needs none.
const LOCKS: usize = 1024;

struct CachedReplica {
    replica: DeviceReplica,
    used_at: Instant,
    bytes: u64,
}

struct State {
    /// By the id of their device.
    replicas: LruMap<i64, CachedReplica>,
    bytes: u64,
}

impl State {
    fn remove(&mut self, device: i64) -> Option<DeviceReplica> {
        let cached = self.replicas.remove(&device)?;
        self.bytes -= cached.bytes;
        Some(cached.replica)
    }

    fn oldest(&self) -> Option<&CachedReplica> {
        self.replicas.by_age().next().map(|(_, cached)| cached)
    }

    fn evict_while(&mut self, is_due: impl Fn(&Self, &CachedReplica) -> bool) {
        while let Some(oldest) = self.oldest().filter(|oldest| is_due(self, oldest)) {
            let device = oldest.replica.device;
            self.remove(device);
        }
    }
}

/// The replicas in memory.
pub(in crate::hub) struct ReplicaCache {
    state: Mutex<State>,
    locks: Vec<tokio::sync::Mutex<()>>,
}

impl ReplicaCache {
    pub(in crate::hub) fn new() -> Self {
        // The limit of the memory is reached first.
        let replicas = LruMap::new((MAX_BYTES / OVERHEAD_BYTES) as usize + 1);
        Self {
            state: Mutex::new(State { replicas, bytes: 0 }),
            locks: (0..LOCKS).map(|_| tokio::sync::Mutex::new(())).collect(),
        }
    }

    /// Frees the replicas that were not used for `idle`.
    pub(in crate::hub) fn evict_idle(&self, idle: Duration) {
        self.state().evict_while(|_, oldest| oldest.used_at.elapsed() >= idle);
    }

    pub(super) async fn lock(&self, device: i64) -> tokio::sync::MutexGuard<'_, ()> {
        self.locks[device.unsigned_abs() as usize % LOCKS].lock().await
    }

    pub(super) fn take(&self, device: i64) -> Option<DeviceReplica> {
        self.state().remove(device)
    }

    pub(super) fn put(&self, replica: DeviceReplica) {
        let bytes = replica.replica.size().bytes.max(replica.stored_bytes) + OVERHEAD_BYTES;
        let mut state = self.state();
        state.remove(replica.device);
        state.bytes += bytes;
        state.replicas.insert(replica.device, CachedReplica { replica, used_at: Instant::now(), bytes });
        state.evict_while(|state, _| state.bytes > MAX_BYTES && state.replicas.len() > 1);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.locked()
    }
}

#[cfg(test)]
mod tests {
    use kailash_edge::sync::{MergeType, Replica, SessionId, Settings};

    use super::*;

    fn replica(device: i64, stored_bytes: u64) -> DeviceReplica {
        let replica = Replica::open(Settings::new("hub", MergeType::LastWrite), SessionId(1), []).unwrap();
        let (delivered, unsaved) = Default::default();
        DeviceReplica { device, replica, token: 0, delivered, stored_records: 1, stored_bytes, unsaved }
    }

    #[tokio::test(start_paused = true)]
    async fn cache_evicts_the_least_recently_used_and_the_idle() {
        let cache = ReplicaCache::new();
        let cached = || cache.state().replicas.by_age().map(|(device, _)| *device).collect::<Vec<_>>();
        (1..=3).for_each(|device| cache.put(replica(device, 10 << 20)));
        cache.put(cache.take(1).unwrap());
        cache.put(replica(4, 10 << 20));
        assert_eq!(cached(), [3, 1, 4]);
        cache.put(replica(5, 2 * MAX_BYTES));
        cache.evict_idle(Duration::from_secs(60));
        assert_eq!(cached(), [5]);
        tokio::time::advance(Duration::from_secs(60)).await;
        cache.evict_idle(Duration::from_secs(60));
        assert_eq!((cached().len(), cache.state().bytes), (0, 0));
    }
}
