//! The insertion-ordered map of a value.

use std::fmt;

use indexmap::IndexMap;

use super::{
    Text, Value,
    map_iter::{IntoIter, Iter},
};
use crate::columns::{Cell, Columns};

/// Up to this many keys, a linear search is about as fast as hashing.
const MAX_SMALL_ENTRIES: usize = 16;

/// A map from text keys to values, in insertion order. Equality ignores the order.
#[derive(Clone)]
pub struct Map(Entries);

#[derive(Clone)]
enum Entries {
    Small(Vec<(Text, Value)>),
    Large(Box<IndexMap<Text, Value>>),
    /// A row of a batch, which is copied on the first write.
    Row(Columns, u32),
}

impl Map {
    /// An empty map.
    #[must_use]
    pub fn new() -> Self {
        Self(Entries::Small(Vec::new()))
    }

    /// An empty map with capacity for `n` entries.
    #[must_use]
    pub fn with_capacity(n: usize) -> Self {
        match n {
            ..=MAX_SMALL_ENTRIES => Self(Entries::Small(Vec::with_capacity(n))),
            _ => Self(Entries::Large(Box::new(IndexMap::with_capacity(n)))),
        }
    }

    /// The number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        match &self.0 {
            Entries::Small(entries) => entries.len(),
            Entries::Large(entries) => entries.len(),
            Entries::Row(columns, _) => columns.names().len(),
        }
    }

    /// Whether the map has no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The value under `key`.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.entry_at(self.position(key)?).map(|(_, value)| value)
    }

    /// Returns a clone of the value under `key`. For a [shared row](Columns::shared_rows), this and [`Map::cell`] are
    /// cheaper than [`Map::get`], which must convert the column to values and cache them.
    #[must_use]
    pub fn get_cloned(&self, key: &str) -> Option<Value> {
        match &self.0 {
            Entries::Row(columns, row) => Some(columns.column(key)?.value(*row)),
            _ => self.get(key).cloned(),
        }
    }

    /// The value under `key`, as a cell.
    #[must_use]
    pub fn cell(&self, key: &str) -> Option<Cell<'_>> {
        match &self.0 {
            Entries::Row(columns, row) => Some(columns.column(key)?.cell(*row)),
            _ => self.get(key).map(Cell::from),
        }
    }

    /// A mutable reference to the value under `key`.
    pub fn get_mut(&mut self, key: &str) -> Option<&mut Value> {
        let position = self.position(key)?;
        self.copy_row();
        match &mut self.0 {
            Entries::Small(entries) => entries.get_mut(position).map(|(_, value)| value),
            Entries::Large(entries) => entries.get_index_mut(position).map(|(_, value)| value),
            Entries::Row(..) => None,
        }
    }

    /// Whether `key` is present.
    #[must_use]
    pub fn contains_key(&self, key: &str) -> bool {
        self.position(key).is_some()
    }

    /// Sets `key` and returns its previous value. A new key is appended.
    pub fn insert(&mut self, key: impl Into<Text>, value: impl Into<Value>) -> Option<Value> {
        self.set(key.into(), value.into())
    }

    fn set(&mut self, key: Text, value: Value) -> Option<Value> {
        match &mut self.0 {
            Entries::Small(entries) => {
                if let Some((_, existing)) = entries.iter_mut().find(|(existing, _)| *existing == key) {
                    return Some(std::mem::replace(existing, value));
                }
                if entries.len() < MAX_SMALL_ENTRIES {
                    entries.push((key, value));
                } else {
                    self.0 = Entries::Large(Box::new(entries.drain(..).chain([(key, value)]).collect()));
                }
                None
            }
            Entries::Large(entries) => entries.insert(key, value),
            Entries::Row(..) => {
                self.copy_row();
                self.set(key, value)
            }
        }
    }

    /// Removes `key`, preserving the order of the other entries.
    pub fn remove(&mut self, key: &str) -> Option<Value> {
        let position = self.position(key)?;
        self.copy_row();
        match &mut self.0 {
            Entries::Small(entries) => Some(entries.remove(position).1),
            Entries::Large(entries) => entries.shift_remove_index(position).map(|(_, value)| value),
            Entries::Row(..) => None,
        }
    }

    /// The entries in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Text, &Value)> + Clone {
        Iter::new(self)
    }

    /// The keys in order.
    pub fn keys(&self) -> impl ExactSizeIterator<Item = &Text> + Clone {
        Iter::new(self.as_row().map_or(self, |(columns, _)| columns.names())).map(|(key, _)| key)
    }

    /// The values in order of their keys.
    pub fn values(&self) -> impl ExactSizeIterator<Item = &Value> + Clone {
        Iter::new(self).map(|(_, value)| value)
    }

    /// Retains the entries for which `keep` returns true.
    pub fn retain(&mut self, mut keep: impl FnMut(&Text, &mut Value) -> bool) {
        self.copy_row();
        match &mut self.0 {
            Entries::Small(entries) => entries.retain_mut(|(key, value)| keep(key, value)),
            Entries::Large(entries) => entries.retain(keep),
            Entries::Row(..) => {}
        }
    }

    /// The entry at position `index`.
    #[inline]
    #[must_use]
    pub fn entry_at(&self, index: usize) -> Option<(&Text, &Value)> {
        match &self.0 {
            Entries::Small(entries) => entries.get(index).map(|(key, value)| (key, value)),
            Entries::Large(entries) => entries.get_index(index),
            Entries::Row(columns, row) => row_entry(columns, *row, index),
        }
    }

    /// The entries in order, each as [`Map::cell`] gives it.
    #[doc(hidden)]
    pub fn cells(&self) -> impl Iterator<Item = (&Text, Cell<'_>)> {
        (0..self.len()).filter_map(|index| {
            if let Entries::Row(columns, row) = &self.0 {
                let (name, _) = columns.names().entry_at(index)?;
                return Some((name, columns.column_at(index)?.cell(*row)));
            }
            let (key, value) = self.entry_at(index)?;
            Some((key, Cell::from(value)))
        })
    }

    /// The position of `key`.
    pub(crate) fn position(&self, key: &str) -> Option<usize> {
        match &self.0 {
            Entries::Small(entries) => entries.iter().position(|(existing, _)| existing == key),
            Entries::Large(entries) => entries.get_index_of(key),
            Entries::Row(columns, _) => columns.names().position(key),
        }
    }

    /// A map that reads row `row` of `columns`.
    #[inline]
    pub(crate) fn from_row(columns: Columns, row: u32) -> Self {
        Self(Entries::Row(columns, row))
    }

    /// The batch and the row index, if the map is a shared row.
    #[inline]
    pub(crate) fn as_row(&self) -> Option<(&Columns, u32)> {
        match &self.0 {
            Entries::Row(columns, row) => Some((columns, *row)),
            _ => None,
        }
    }

    /// Returns a map with the same keys and new `values`, one per key. No key is compared or hashed.
    pub(crate) fn with_values(&self, values: impl Iterator<Item = Value>) -> Self {
        match &self.0 {
            Entries::Small(entries) => {
                Self(Entries::Small(entries.iter().map(|(key, _)| key.clone()).zip(values).collect()))
            }
            Entries::Large(entries) => {
                let mut entries = entries.clone();
                entries.values_mut().zip(values).for_each(|(slot, value)| *slot = value);
                Self(Entries::Large(entries))
            }
            Entries::Row(columns, _) => columns.names().with_values(values),
        }
    }

    /// Copies a shared row into its own entries, so that they can be modified.
    fn copy_row(&mut self) {
        if let Entries::Row(columns, row) = &self.0 {
            *self = columns.row(*row);
        }
    }
}

fn row_entry(columns: &Columns, row: u32, index: usize) -> Option<(&Text, &Value)> {
    let (key, _) = columns.names().entry_at(index)?;
    Some((key, columns.column_at(index)?.values().get(row as usize)?))
}

impl Default for Map {
    fn default() -> Self {
        Self::new()
    }
}

impl PartialEq for Map {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().all(|(key, value)| other.get(key) == Some(value))
    }
}

impl fmt::Debug for Map {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl FromIterator<(Text, Value)> for Map {
    fn from_iter<I: IntoIterator<Item = (Text, Value)>>(entries: I) -> Self {
        let entries = entries.into_iter();
        let mut map = Self::with_capacity(entries.size_hint().0);
        map.extend(entries);
        map
    }
}

impl Extend<(Text, Value)> for Map {
    fn extend<I: IntoIterator<Item = (Text, Value)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.set(key, value);
        }
    }
}

impl IntoIterator for Map {
    type Item = (Text, Value);
    type IntoIter = IntoIter;

    fn into_iter(self) -> IntoIter {
        match self.0 {
            Entries::Small(entries) => entries.into_iter(),
            Entries::Large(entries) => Vec::from_iter(*entries).into_iter(),
            Entries::Row(columns, row) => columns.row(row).into_iter(),
        }
    }
}

impl<'a> IntoIterator for &'a Map {
    type Item = (&'a Text, &'a Value);
    type IntoIter = Iter<'a>;

    fn into_iter(self) -> Iter<'a> {
        Iter::new(self)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_map_is_three_words() {
        assert_eq!(size_of::<Map>(), 24);
    }

    proptest! {
        #[test]
        fn a_map_of_any_size_behaves_as_an_index_map(steps in prop::collection::vec((0_u8..8, 0_i64..40), 0..120)) {
            let mut map = Map::new();
            let mut model = IndexMap::<Text, Value>::new();
            for (at, (step, n)) in steps.into_iter().enumerate() {
                let key = Text::from(n.to_string());
                match step {
                    0 => prop_assert_eq!(map.remove(&key), model.shift_remove(&key)),
                    1 => prop_assert_eq!(map.get_mut(&key).map(std::mem::take), model.get_mut(&key).map(std::mem::take)),
                    2 => {
                        map.retain(|other, _| *other != key);
                        model.retain(|other, _| *other != key);
                    }
                    _ => prop_assert_eq!(map.insert(&key, at), model.insert(key.clone(), at.into())),
                }
                prop_assert_eq!(map.get(&key), model.get(&key));
                prop_assert!(map.iter().eq(&model) && (&map).into_iter().rev().eq(model.iter().rev()));
            }
            prop_assert_eq!(&map, &model.clone().into_iter().rev().collect::<Map>());
            prop_assert!(map.into_iter().eq(model));
        }
    }
}
