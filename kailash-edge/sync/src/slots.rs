//! The slots of a table, and the index that finds them by key and field.
//!
//! Most keys have one cell, so the index holds only the position of a key's first slot. The other keys have a group.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{BuildHasher, RandomState},
};

use hashbrown::HashTable;
use kailash_core::Text;

use crate::{
    cell::{Cell, Field},
    codec::PackedCell,
};

/// A cell with its place.
pub(crate) struct Slot {
    pub(crate) key: Text,
    /// The sequence number of its last change.
    pub(crate) sequence: u64,
    pub(crate) cell: PackedCell,
}

/// What the first slot of a key does not tell.
struct KeyGroup {
    positions: BTreeMap<Field, u32>,
    /// The highest version number that any of its cells has had.
    number: u64,
}

#[derive(Default)]
pub(crate) struct Slots {
    pub(crate) all: Vec<Slot>,
    /// The position of the first slot of each key, ascending.
    pub(crate) firsts: Vec<u32>,
    /// The same positions, by the hash of their key.
    index: HashTable<u32>,
    hasher: RandomState,
    /// By the position of the first slot.
    groups: HashMap<u32, KeyGroup>,
}

impl Slots {
    pub(crate) fn at(&self, position: u32) -> &Slot {
        &self.all[position as usize]
    }

    pub(crate) fn first_of(&self, key: &str) -> Option<u32> {
        self.index.find(self.hasher.hash_one(key), |first| self.at(*first).key == key).copied()
    }

    pub(crate) fn position(&self, first: u32, field: &Field) -> Option<u32> {
        match self.groups.get(&first) {
            Some(group) => group.positions.get(field).copied(),
            None => (self.at(first).cell.outline().0 == *field).then_some(first),
        }
    }

    /// Returns the version number of a key.
    pub(crate) fn number(&self, first: u32) -> u64 {
        self.groups.get(&first).map_or_else(|| self.at(first).cell.outline().1.number(), |group| group.number)
    }

    /// Returns the slots of a key in the order of their fields.
    pub(crate) fn of_key(&self, first: u32) -> impl Iterator<Item = &Slot> {
        let group = self.groups.get(&first);
        let grouped = group.into_iter().flat_map(|group| group.positions.values().copied());
        grouped.chain(group.is_none().then_some(first)).map(|position| self.at(position))
    }

    /// Adds a slot, and returns its position. `first` is that of its key, unless the key is new.
    pub(crate) fn push(&mut self, first: Option<u32>, key: Text, field: Field, cell: &Cell) -> u32 {
        let position = self.all.len() as u32;
        // The slots of a key share its text.
        let key = first.map_or(key, |first| self.at(first).key.clone());
        self.all.push(Slot { key, sequence: 0, cell: PackedCell::new(&field, cell) });
        if let Some(first) = first {
            self.group(first).positions.insert(field, position);
        } else {
            let hash = |position: &u32| self.hasher.hash_one(self.all[*position as usize].key.as_str());
            self.index.insert_unique(hash(&position), position, hash);
            self.firsts.push(position);
        }
        position
    }

    pub(crate) fn set_number(&mut self, first: u32, number: u64) {
        if self.number(first) != number {
            self.group(first).number = number;
        }
    }

    fn group(&mut self, first: u32) -> &mut KeyGroup {
        self.groups.entry(first).or_insert_with(|| {
            let (field, cell) = self.all[first as usize].cell.outline();
            KeyGroup { positions: [(field, first)].into(), number: cell.number() }
        })
    }
}
