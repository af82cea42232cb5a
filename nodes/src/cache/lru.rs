//! An LRU cache with expiry, bounded by entry count and bytes. The caller supplies the time.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{
    RunId, Text, Value,
    exec::{Monotonic, Timestamp},
    lru::LruMap,
};

/// The size of an entry excluding its key and value.
const ENTRY_OVERHEAD_BYTES: usize = 160;

/// Entries by namespace and key.
#[derive(Debug)]
pub(crate) struct LruCache {
    max_entries: usize,
    max_bytes: usize,
    bytes: usize,
    entries: LruMap<(Text, Text), CacheEntry>,
    /// The keys that expire, by their expiry and the number of their write.
    by_expiry: BTreeMap<(Monotonic, u64), (Text, Text)>,
    writes: u64,
}

#[derive(Debug)]
struct CacheEntry {
    value: Value,
    bytes: usize,
    expires_at: Option<Monotonic>,
    write_number: u64,
    /// The change that restored this entry, unless a later write replaced it.
    restored: Option<ReplayedChange>,
}

/// A cache change that a run made in an earlier process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplayedChange {
    pub(crate) run: RunId,
    pub(crate) at: Timestamp,
}

impl ReplayedChange {
    /// Returns whether this change replaces the result of `previous`.
    fn supersedes(self, previous: Option<Self>) -> bool {
        previous.is_some_and(|previous| previous.run == self.run && previous.at <= self.at)
    }
}

impl LruCache {
    /// Creates an empty cache.
    pub(crate) fn new(max_entries: usize, max_bytes: usize) -> Self {
        let entries = LruMap::new(max_entries.max(1));
        Self { max_entries, max_bytes, bytes: 0, entries, by_expiry: BTreeMap::new(), writes: 0 }
    }

    /// Returns the value of `key` and marks it as recently used.
    pub(crate) fn get(&mut self, namespace: &Text, key: &Text, now: Monotonic) -> Option<Value> {
        let id = (namespace.clone(), key.clone());
        if !self.is_fresh(&id, now) {
            self.evict(&id);
            return None;
        }
        let index = self.entries.touch(&id)?;
        Some(self.entries.get_index_mut(index).value.clone())
    }

    /// Returns whether `key` has a value, without marking it as used.
    pub(crate) fn contains(&self, namespace: &Text, key: &Text, now: Monotonic) -> bool {
        self.is_fresh(&(namespace.clone(), key.clone()), now)
    }

    /// Stores `value` for `ttl`, or without expiry, and evicts other entries as needed, expired ones first. Returns false
    /// if the value exceeds the capacity; the key then has no value.
    pub(crate) fn set(
        &mut self,
        namespace: &Text,
        key: &Text,
        value: Value,
        ttl: Option<Duration>,
        now: Monotonic,
    ) -> bool {
        let id = (namespace.clone(), key.clone());
        self.evict(&id);
        let bytes = ENTRY_OVERHEAD_BYTES + 2 * (namespace.len() + key.len()) + estimate_bytes(&value);
        if bytes > self.max_bytes || self.max_entries == 0 {
            return false;
        }
        while self.entries.len() >= self.max_entries || self.bytes + bytes > self.max_bytes {
            if self.evict_one_expired(now) {
                continue;
            }
            let Some(oldest) = self.entries.by_age().next().map(|(id, _)| id.clone()) else { break };
            self.evict(&oldest);
        }
        self.writes += 1;
        self.bytes += bytes;
        let expires_at = ttl.map(|ttl| now.after(ttl));
        let write_number = self.writes;
        self.by_expiry.extend(expires_at.map(|at| ((at, write_number), id.clone())));
        self.entries.insert(id, CacheEntry { value, bytes, expires_at, write_number, restored: None });
        true
    }

    /// Restores the value that `change` stored, unless `key` has a newer one.
    pub(crate) fn restore(
        &mut self,
        namespace: &Text,
        key: &Text,
        value: Value,
        ttl: Option<Duration>,
        now: Monotonic,
        change: ReplayedChange,
    ) {
        let id = (namespace.clone(), key.clone());
        let replaced = !self.is_fresh(&id, now)
            || self.entries.get(&id).is_some_and(|entry| change.supersedes(entry.restored));
        if replaced
            && self.set(namespace, key, value, ttl, now)
            && let Some(entry) = self.entries.get_mut(&id)
        {
            entry.restored = Some(change);
        }
    }

    /// Replays a removal: removes the restored value of `key`, or all restored values of the namespace.
    pub(crate) fn remove_restored(&mut self, namespace: &Text, key: Option<&Text>, change: ReplayedChange) {
        let should_remove = |((entry_namespace, name), entry): &(&(Text, Text), &CacheEntry)| {
            entry_namespace == namespace
                && key.is_none_or(|key| name == key)
                && change.supersedes(entry.restored)
        };
        let removed: Vec<_> = self.entries.by_age().filter(should_remove).map(|(id, _)| id.clone()).collect();
        removed.iter().for_each(|id| self.evict(id));
    }

    /// Removes `key` and returns whether it had a value.
    pub(crate) fn remove(&mut self, namespace: &Text, key: &Text, now: Monotonic) -> bool {
        let id = (namespace.clone(), key.clone());
        let existed = self.is_fresh(&id, now);
        self.evict(&id);
        existed
    }

    /// Removes all entries of a namespace and returns the number of unexpired ones.
    pub(crate) fn clear(&mut self, namespace: &Text, now: Monotonic) -> usize {
        let ids: Vec<_> = self
            .entries
            .by_age()
            .map(|(id, _)| id)
            .filter(|(entry_namespace, _)| entry_namespace == namespace)
            .cloned()
            .collect();
        let fresh = ids.iter().filter(|id| self.is_fresh(id, now)).count();
        ids.iter().for_each(|id| self.evict(id));
        fresh
    }

    /// Removes the expired entries and returns their number.
    pub(crate) fn purge_expired(&mut self, now: Monotonic) -> usize {
        std::iter::from_fn(|| self.evict_one_expired(now).then_some(())).count()
    }

    /// Returns the key, the value and the remaining time of each unexpired entry, least recently used first.
    pub(crate) fn fresh_entries(
        &self,
        now: Monotonic,
    ) -> impl Iterator<Item = (&Text, &Value, Option<Duration>)> {
        let fresh = self.entries.by_age().filter(move |(id, _)| self.is_fresh(id, now));
        fresh.map(move |((_, key), entry)| {
            (key, &entry.value, entry.expires_at.map(|at| at.saturating_since(now)))
        })
    }

    fn evict_one_expired(&mut self, now: Monotonic) -> bool {
        let Some(first) = self.by_expiry.first_entry().filter(|first| first.key().0 <= now) else {
            return false;
        };
        let id = first.remove();
        self.evict(&id);
        true
    }

    /// Returns the number of entries and their size in bytes.
    pub(crate) fn size(&self) -> (usize, usize) {
        (self.entries.len(), self.bytes)
    }

    fn is_fresh(&self, id: &(Text, Text), now: Monotonic) -> bool {
        self.entries.get(id).is_some_and(|entry| entry.expires_at.is_none_or(|expires_at| now < expires_at))
    }

    fn evict(&mut self, id: &(Text, Text)) {
        if let Some(entry) = self.entries.remove(id) {
            self.bytes -= entry.bytes;
            if let Some(at) = entry.expires_at {
                self.by_expiry.remove(&(at, entry.write_number));
            }
        }
    }
}

/// Estimates the size of `value` in bytes.
fn estimate_bytes(value: &Value) -> usize {
    let payload = match value {
        Value::Str(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Array(array) => array.len() * 8,
        Value::List(items) => items.iter().map(estimate_bytes).sum(),
        Value::Map(map) => map.iter().map(|(key, value)| 32 + key.len() + estimate_bytes(value)).sum(),
        Value::Null | Value::Bool(_) | Value::Int(_) | Value::UInt(_) | Value::Float(_) => 0,
    };
    size_of::<Value>() + payload
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn at(seconds: u64) -> Monotonic {
        Monotonic::default().after(Duration::from_secs(seconds))
    }

    fn text(text: &str) -> Text {
        text.into()
    }

    #[test]
    fn least_recently_used_entry_is_evicted_first() {
        let mut cache = LruCache::new(2, 1 << 20);
        let n = text("n");
        for key in ["a", "b"] {
            assert!(cache.set(&n, &text(key), key.into(), None, at(0)));
        }
        assert_eq!(cache.get(&n, &text("a"), at(0)), Some("a".into()));
        assert!(cache.contains(&n, &text("b"), at(0)), "`contains` does not count as a use");
        cache.set(&n, &text("c"), "c".into(), None, at(0));
        assert_eq!(cache.get(&n, &text("b"), at(0)), None);
        assert_eq!(cache.get(&n, &text("a"), at(0)), Some("a".into()));
    }

    #[test]
    fn expired_entry_is_a_miss_and_is_removed() {
        let mut cache = LruCache::new(10, 1 << 20);
        let n = text("n");
        cache.set(&n, &text("a"), 1.into(), Some(Duration::from_secs(5)), at(10));
        assert_eq!(cache.get(&n, &text("a"), at(14)), Some(1.into()));
        assert!(!cache.contains(&n, &text("a"), at(15)));
        assert_eq!(cache.get(&n, &text("a"), at(15)), None);
        assert_eq!(cache.size(), (0, 0));
    }

    #[test]
    fn value_larger_than_the_capacity_is_not_stored() {
        let mut cache = LruCache::new(10, 1000);
        let n = text("n");
        assert!(cache.set(&n, &text("a"), 1.into(), None, at(0)));
        assert!(!cache.set(&n, &text("a"), "x".repeat(1000).into(), None, at(0)));
        assert_eq!(cache.get(&n, &text("a"), at(0)), None, "the stale value must not be returned");
    }

    #[test]
    fn namespaces_are_isolated() {
        let mut cache = LruCache::new(10, 1 << 20);
        cache.set(&text("n"), &text("a"), 1.into(), None, at(0));
        cache.set(&text("m"), &text("a"), 2.into(), None, at(0));
        assert_eq!(cache.clear(&text("n"), at(0)), 1);
        assert_eq!(cache.get(&text("m"), &text("a"), at(0)), Some(2.into()));
        assert!(cache.remove(&text("m"), &text("a"), at(0)) && !cache.remove(&text("m"), &text("a"), at(0)));
        assert_eq!(cache.size(), (0, 0));
    }

    #[test]
    fn restored_value_yields_to_newer_values_and_later_changes_of_its_run() {
        let mut cache = LruCache::new(10, 1 << 20);
        let n = text("n");
        let a = text("a");
        let change =
            |run, at| ReplayedChange { run: RunId::from_u128(run), at: Timestamp::from_unix_millis(at) };
        cache.restore(&n, &a, 1.into(), None, at(0), change(1, 10));
        cache.restore(&n, &a, 2.into(), None, at(0), change(1, 20));
        cache.restore(&n, &a, 1.into(), None, at(0), change(1, 10));
        assert_eq!(cache.get(&n, &a, at(0)), Some(2.into()), "the last change of the run");
        cache.restore(&n, &a, 3.into(), None, at(0), change(2, 30));
        assert_eq!(cache.get(&n, &a, at(0)), Some(2.into()), "another run does not overwrite it");
        cache.remove_restored(&n, None, change(1, 30));
        assert_eq!(cache.get(&n, &a, at(0)), None);
        cache.set(&n, &a, 4.into(), None, at(0));
        cache.restore(&n, &a, 1.into(), None, at(0), change(1, 10));
        cache.remove_restored(&n, Some(&a), change(1, 30));
        assert_eq!(cache.get(&n, &a, at(0)), Some(4.into()), "it is newer than the restored value");
    }

    proptest! {
        #[test]
        fn bounds_and_accounting_hold(steps in prop::collection::vec((0_u8..4, 0_u8..12, 0_usize..400, 0_u64..9), 1..200)) {
            let mut cache = LruCache::new(5, 1500);
            let n = text("n");
            for (time, (operation, key, size, ttl)) in steps.into_iter().enumerate() {
                let key = text(&key.to_string());
                let now = at(time as u64);
                match operation {
                    0 | 1 => {
                        let ttl = (ttl > 0).then(|| Duration::from_secs(ttl));
                        let stored = cache.set(&n, &key, "x".repeat(size).into(), ttl, now);
                        prop_assert_eq!(cache.contains(&n, &key, now), stored);
                    }
                    2 => drop(cache.get(&n, &key, now)),
                    _ => drop(cache.remove(&n, &key, now)),
                }
                let (entries, bytes) = cache.size();
                prop_assert!(entries <= 5 && bytes <= 1500);
                prop_assert_eq!(bytes, cache.entries.values().map(|entry| entry.bytes).sum::<usize>());
                prop_assert_eq!(cache.entries.by_age().count(), entries);
                let expiring = cache.entries.values().filter(|entry| entry.expires_at.is_some());
                prop_assert_eq!(cache.by_expiry.len(), expiring.count());
            }
        }
    }
}
