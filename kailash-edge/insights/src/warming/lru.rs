//! A bounded map that evicts the least recently used key.
//!
//! The entries form a linked list in the order of their last use, so lookup and eviction take constant time.

use std::collections::HashMap;
use std::hash::Hash;

const NONE: u32 = u32::MAX;

#[derive(Clone, Debug)]
struct LruEntry<K, V> {
    key: K,
    value: V,
}

/// The neighbors of an entry in the list. Stored separately from the entries, the links are small enough to stay in the
/// CPU cache.
#[derive(Clone, Copy, Debug)]
struct LruLinks {
    older: u32,
    newer: u32,
}

/// A map with least-recently-used eviction.
#[derive(Clone, Debug)]
pub(super) struct LruMap<K, V> {
    indices: HashMap<K, u32>,
    entries: Vec<LruEntry<K, V>>,
    links: Vec<LruLinks>,
    limit: usize,
    oldest: u32,
    newest: u32,
}

impl<K: Eq + Hash + Clone, V> LruMap<K, V> {
    /// Creates a map of at most `limit` keys. `limit` must be above zero and below `u32::MAX`.
    pub(super) fn new(limit: usize) -> Self {
        Self {
            indices: HashMap::new(),
            entries: Vec::new(),
            links: Vec::new(),
            limit,
            oldest: NONE,
            newest: NONE,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Marks a key as the most recently used one and returns its index.
    pub(super) fn touch(&mut self, key: &K) -> Option<usize> {
        let index = *self.indices.get(key)?;
        if index != self.newest {
            self.unlink(index);
            self.link(index);
        }
        Some(index as usize)
    }

    /// Inserts a new key. Returns its index and the evicted value, if any.
    pub(super) fn insert(&mut self, key: K, value: V) -> (usize, Option<V>) {
        let entry = LruEntry { key: key.clone(), value };
        let (index, evicted) = if self.entries.len() < self.limit {
            self.entries.push(entry);
            self.links.push(LruLinks { older: NONE, newer: NONE });
            (self.entries.len() as u32 - 1, None)
        } else {
            let index = self.oldest;
            self.unlink(index);
            let old = std::mem::replace(&mut self.entries[index as usize], entry);
            self.indices.remove(&old.key);
            (index, Some(old.value))
        };
        self.indices.insert(key, index);
        self.link(index);
        (index as usize, evicted)
    }

    pub(super) fn get(&self, key: &K) -> Option<&V> {
        self.indices.get(key).map(|index| &self.entries[*index as usize].value)
    }

    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.indices.get(key).map(|index| &mut self.entries[*index as usize].value)
    }

    pub(super) fn get_index_mut(&mut self, index: usize) -> &mut V {
        &mut self.entries[index].value
    }

    /// Returns all values, in index order.
    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.iter().map(|entry| &entry.value)
    }

    /// Returns all entries, least recently used first.
    pub(super) fn by_age(&self) -> impl Iterator<Item = (&K, &V)> {
        let next = |index: u32| self.links.get(index as usize).map(|links| (index, links.newer));
        std::iter::successors(next(self.oldest), move |(_, newer)| next(*newer))
            .map(|(index, _)| &self.entries[index as usize])
            .map(|entry| (&entry.key, &entry.value))
    }

    fn unlink(&mut self, index: u32) {
        let LruLinks { older, newer } = self.links[index as usize];
        match self.links.get_mut(older as usize) {
            Some(links) => links.newer = newer,
            None => self.oldest = newer,
        }
        match self.links.get_mut(newer as usize) {
            Some(links) => links.older = older,
            None => self.newest = older,
        }
    }

    fn link(&mut self, index: u32) {
        let older = std::mem::replace(&mut self.newest, index);
        match self.links.get_mut(older as usize) {
            Some(links) => links.newer = index,
            None => self.oldest = index,
        }
        self.links[index as usize] = LruLinks { older, newer: NONE };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn least_recently_used_key_is_evicted() {
        let mut keys = LruMap::new(3);
        for key in [1, 2, 3] {
            assert_eq!(keys.insert(key, key * 10).1, None);
        }
        assert_eq!(keys.touch(&1), Some(0));
        assert_eq!(keys.insert(4, 40).1, Some(20));
        assert_eq!((keys.get(&2), keys.get(&1), keys.len()), (None, Some(&10), 3));
        assert_eq!(keys.by_age().map(|(key, _)| *key).collect::<Vec<_>>(), [3, 1, 4]);
    }

    #[test]
    fn map_with_a_limit_of_one_works() {
        let mut keys = LruMap::new(1);
        keys.insert("a", 1);
        assert_eq!(keys.insert("b", 2), (0, Some(1)));
        assert_eq!(keys.touch(&"a"), None);
        assert_eq!(keys.touch(&"b"), Some(0));
    }
}
