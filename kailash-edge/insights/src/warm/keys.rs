//! A table of keys that holds a limited number: the one not used for longest gives way to a new one.
//!
//! The entries are linked in the order of their last use, so that both finding and giving way take constant time.

use std::collections::HashMap;
use std::hash::Hash;

const NONE: u32 = u32::MAX;

#[derive(Clone, Debug)]
struct Entry<K, V> {
    key: K,
    value: V,
}

/// The neighbours of an entry by age. Apart from the entries they are small enough to stay in a processor's cache.
#[derive(Clone, Copy, Debug)]
struct Links {
    older: u32,
    newer: u32,
}

/// Keys and what is known of them.
#[derive(Clone, Debug)]
pub(super) struct Keys<K, V> {
    places: HashMap<K, u32>,
    entries: Vec<Entry<K, V>>,
    links: Vec<Links>,
    limit: usize,
    oldest: u32,
    newest: u32,
}

impl<K: Eq + Hash + Clone, V> Keys<K, V> {
    /// A table of at most `limit` keys, which is more than none and less than `u32::MAX`.
    pub(super) fn new(limit: usize) -> Self {
        Self {
            places: HashMap::new(),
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

    /// The place of a key, which thereby becomes the newest.
    pub(super) fn touch(&mut self, key: &K) -> Option<usize> {
        let place = *self.places.get(key)?;
        if place != self.newest {
            self.unlink(place);
            self.link(place);
        }
        Some(place as usize)
    }

    /// Puts a new key in, and says where and what gave way.
    pub(super) fn insert(&mut self, key: K, value: V) -> (usize, Option<V>) {
        let entry = Entry { key: key.clone(), value };
        let (place, gone) = if self.entries.len() < self.limit {
            self.entries.push(entry);
            self.links.push(Links { older: NONE, newer: NONE });
            (self.entries.len() as u32 - 1, None)
        } else {
            let place = self.oldest;
            self.unlink(place);
            let old = std::mem::replace(&mut self.entries[place as usize], entry);
            self.places.remove(&old.key);
            (place, Some(old.value))
        };
        self.places.insert(key, place);
        self.link(place);
        (place as usize, gone)
    }

    pub(super) fn get(&self, key: &K) -> Option<&V> {
        self.places.get(key).map(|place| &self.entries[*place as usize].value)
    }

    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.places.get(key).map(|place| &mut self.entries[*place as usize].value)
    }

    pub(super) fn at(&mut self, place: usize) -> &mut V {
        &mut self.entries[place].value
    }

    /// All keys, by place.
    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.iter().map(|entry| &entry.value)
    }

    /// All keys, the one not used for longest first.
    pub(super) fn by_age(&self) -> impl Iterator<Item = (&K, &V)> {
        let next = |place: u32| self.links.get(place as usize).map(|links| (place, links.newer));
        std::iter::successors(next(self.oldest), move |(_, newer)| next(*newer))
            .map(|(place, _)| &self.entries[place as usize])
            .map(|entry| (&entry.key, &entry.value))
    }

    fn unlink(&mut self, place: u32) {
        let Links { older, newer } = self.links[place as usize];
        match self.links.get_mut(older as usize) {
            Some(links) => links.newer = newer,
            None => self.oldest = newer,
        }
        match self.links.get_mut(newer as usize) {
            Some(links) => links.older = older,
            None => self.newest = older,
        }
    }

    fn link(&mut self, place: u32) {
        let older = std::mem::replace(&mut self.newest, place);
        match self.links.get_mut(older as usize) {
            Some(links) => links.newer = place,
            None => self.oldest = place,
        }
        self.links[place as usize] = Links { older, newer: NONE };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_not_used_for_longest_gives_way() {
        let mut keys = Keys::new(3);
        for key in [1, 2, 3] {
            assert_eq!(keys.insert(key, key * 10).1, None);
        }
        assert_eq!(keys.touch(&1), Some(0));
        assert_eq!(keys.insert(4, 40).1, Some(20));
        assert_eq!((keys.get(&2), keys.get(&1), keys.len()), (None, Some(&10), 3));
        assert_eq!(keys.by_age().map(|(key, _)| *key).collect::<Vec<_>>(), [3, 1, 4]);
    }

    #[test]
    fn a_table_of_one_key_works() {
        let mut keys = Keys::new(1);
        keys.insert("a", 1);
        assert_eq!(keys.insert("b", 2), (0, Some(1)));
        assert_eq!(keys.touch(&"a"), None);
        assert_eq!(keys.touch(&"b"), Some(0));
    }
}
