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
pub struct LruMap<K, V> {
    indices: HashMap<K, u32>,
    entries: Vec<LruEntry<K, V>>,
    links: Vec<LruLinks>,
    limit: usize,
    oldest: u32,
    newest: u32,
}

impl<K: Eq + Hash + Clone, V> LruMap<K, V> {
    /// Creates a map of at most `limit` keys. `limit` must be above zero and below `u32::MAX`.
    pub fn new(limit: usize) -> Self {
        Self {
            indices: HashMap::new(),
            entries: Vec::new(),
            links: Vec::new(),
            limit,
            oldest: NONE,
            newest: NONE,
        }
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Marks a key as the most recently used one and returns its index.
    pub fn touch(&mut self, key: &K) -> Option<usize> {
        let index = *self.indices.get(key)?;
        if index != self.newest {
            self.unlink(index);
            self.link(index);
        }
        Some(index as usize)
    }

    /// Inserts a new key. Returns its index and the evicted value, if any.
    pub fn insert(&mut self, key: K, value: V) -> (usize, Option<V>) {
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

    /// Removes a key and returns its value. The entry with the highest index takes over its index.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let index = self.indices.remove(key)?;
        self.unlink(index);
        self.links.swap_remove(index as usize);
        let removed = self.entries.swap_remove(index as usize);
        if let Some(moved) = self.entries.get(index as usize) {
            self.indices.insert(moved.key.clone(), index);
            let LruLinks { older, newer } = self.links[index as usize];
            self.join(older, index);
            self.join(index, newer);
        }
        Some(removed.value)
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        self.indices.get(key).map(|index| &self.entries[*index as usize].value)
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.indices.get(key).map(|index| &mut self.entries[*index as usize].value)
    }

    pub fn get_index_mut(&mut self, index: usize) -> &mut V {
        &mut self.entries[index].value
    }

    /// Returns all values, in index order.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.iter().map(|entry| &entry.value)
    }

    /// Returns all entries, least recently used first.
    pub fn by_age(&self) -> impl Iterator<Item = (&K, &V)> {
        let next = |index: u32| self.links.get(index as usize).map(|links| (index, links.newer));
        std::iter::successors(next(self.oldest), move |(_, newer)| next(*newer))
            .map(|(index, _)| &self.entries[index as usize])
            .map(|entry| (&entry.key, &entry.value))
    }

    fn unlink(&mut self, index: u32) {
        let LruLinks { older, newer } = self.links[index as usize];
        self.join(older, newer);
    }

    fn link(&mut self, index: u32) {
        self.join(self.newest, index);
        self.join(index, NONE);
    }

    /// Makes two entries neighbors. `NONE` stands for an end of the list.
    fn join(&mut self, older: u32, newer: u32) {
        match self.links.get_mut(older as usize) {
            Some(links) => links.newer = newer,
            None => self.oldest = newer,
        }
        match self.links.get_mut(newer as usize) {
            Some(links) => links.older = older,
            None => self.newest = older,
        }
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

    proptest::proptest! {
        #[test]
        fn order_matches_a_list(steps in proptest::collection::vec((0_u8..6, proptest::bool::ANY), 0..60)) {
            let mut keys = LruMap::new(6);
            let mut list: Vec<u8> = Vec::new();
            for (key, removes) in steps {
                let known = list.iter().position(|other| *other == key).map(|index| list.remove(index));
                if removes {
                    assert_eq!(keys.remove(&key), known);
                } else {
                    list.push(key);
                    if keys.touch(&key).is_none() {
                        keys.insert(key, key);
                    }
                }
                assert_eq!(keys.by_age().map(|(_, value)| *value).collect::<Vec<_>>(), list);
            }
        }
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
