//! The cells of a replica in memory: by key, and in the order of their last change.
//!
//! That order is the pending queue of every peer, which needs only a position in it. A cell that changes again moves to
//! the end, so the queue compacts itself, and is never longer than the data.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, PoisonError},
};

use indexmap::IndexMap;
use kailash_core::Text;

use crate::{
    MergeType,
    cell::{Cell, Delta, Field},
    lineage::Lineage,
};

/// The memory of a cell with one version and of its place in the indexes, without names and values.
const CELL_OVERHEAD_BYTES: u64 = 240;

/// The size of such a cell in a record.
const ENCODED_OVERHEAD_BYTES: u64 = 28;

/// A cell with its place.
pub(crate) struct Slot {
    /// The position of its key in [`Table::keys`].
    pub(crate) key: u32,
    pub(crate) field: Field,
    /// The sequence number of its last change.
    pub(crate) sequence: u64,
    pub(crate) cell: Cell,
}

/// The slots of one key.
#[derive(Default)]
struct KeySlots {
    whole: Option<u32>,
    #[expect(clippy::box_collection, reason = "most keys have no parts, and a box is a third of the size")]
    parts: Option<Box<BTreeMap<Field, u32>>>,
    /// The highest version number among them.
    number: u64,
}

/// Keys and slots are never removed: a deleted entry stays as a tombstone.
pub(crate) struct Table {
    merge: MergeType,
    keys: IndexMap<Text, KeySlots>,
    slots: Vec<Slot>,
    /// Sequence numbers with their slots, in order. An item is stale if its slot has changed again.
    queue: Vec<(u64, u32)>,
    /// The slots in conflict, by key.
    contested: BTreeSet<(Text, u32)>,
    /// The positions of the keys in alphabetical order. Only listing needs it, and adds the new keys.
    sorted: Mutex<Vec<u32>>,
    /// The size of all names and values.
    content_bytes: u64,
}

impl Table {
    pub(crate) fn new(merge: MergeType) -> Self {
        Self {
            merge,
            keys: IndexMap::new(),
            slots: Vec::new(),
            queue: Vec::new(),
            contested: BTreeSet::new(),
            sorted: Mutex::default(),
            content_bytes: 0,
        }
    }

    pub(crate) fn key_count(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.content_bytes + self.slots.len() as u64 * CELL_OVERHEAD_BYTES
    }

    /// Estimates the size of a snapshot.
    pub(crate) fn encoded_bytes(&self) -> u64 {
        self.content_bytes + self.slots.len() as u64 * ENCODED_OVERHEAD_BYTES
    }

    pub(crate) fn cell(&self, key: &str, field: &Field) -> Option<&Cell> {
        let slots = self.keys.get(key)?;
        let slot = match field {
            Field::Whole => slots.whole?,
            _ => *slots.parts.as_ref()?.get(field)?,
        };
        Some(&self.slots[slot as usize].cell)
    }

    /// Returns the version number of `key`, and its cells in the order of their fields.
    pub(crate) fn entry(&self, key: &str) -> (u64, impl Iterator<Item = (&Field, &Cell)>) {
        let slots = self.keys.get(key);
        let parts = slots.and_then(|slots| slots.parts.as_deref()).into_iter().flat_map(BTreeMap::values);
        let all = slots.and_then(|slots| slots.whole).into_iter().chain(parts.copied());
        let cells = all.map(|slot| &self.slots[slot as usize]).map(|slot| (&slot.field, &slot.cell));
        (slots.map_or(0, |slots| slots.number), cells)
    }

    /// Merges `delta`. If that changes its cell, gives it the number `sequence` and returns it.
    pub(crate) fn join(&mut self, delta: Delta, sequence: u64, lineage: &Lineage) -> Option<&Slot> {
        let Delta { key, field, cell } = delta;
        let (key_bytes, next) = (key.len(), self.slots.len() as u32);
        let entry = self.keys.entry(key);
        let key = entry.index() as u32;
        let slots = entry.or_default();
        slots.number = cell.0.iter().map(|version| version.number).fold(slots.number, u64::max);
        let position = match &field {
            Field::Whole => *slots.whole.get_or_insert(next),
            _ => *slots.parts.get_or_insert_default().entry(field.clone()).or_insert(next),
        };
        let was_contested = if let Some(slot) = self.slots.get_mut(position as usize) {
            let (old_bytes, was_contested) = (slot.cell.value_bytes(), slot.cell.is_contested(self.merge));
            if !slot.cell.join(cell, lineage) {
                return None;
            }
            slot.sequence = sequence;
            self.content_bytes -= old_bytes as u64;
            was_contested
        } else {
            self.content_bytes += (key_bytes + field.bytes()) as u64;
            self.slots.push(Slot { key, field, sequence, cell });
            false
        };
        let slot = &self.slots[position as usize];
        self.content_bytes += slot.cell.value_bytes() as u64;
        if slot.cell.is_contested(self.merge) {
            self.contested.insert((self.key_of(slot).clone(), position));
        } else if was_contested {
            self.contested.remove(&(self.key_of(slot).clone(), position));
        }
        self.enqueue(sequence, position);
        Some(&self.slots[position as usize])
    }

    /// Gives the marker of a map the number `sequence`, after one of its members changed. Returns whether it has one.
    ///
    /// A peer then gets a marker only after its members. Otherwise it could delete the map in mid-round, and hide the
    /// members that arrive later without a conflict.
    pub(crate) fn requeue_marker(&mut self, key: u32, sequence: u64) -> bool {
        let Some(marker) = self.keys[key as usize].whole else { return false };
        self.slots[marker as usize].sequence = sequence;
        self.enqueue(sequence, marker);
        true
    }

    fn enqueue(&mut self, sequence: u64, slot: u32) {
        if self.queue.len() > 2 * self.slots.len() {
            self.queue.retain(|(sequence, slot)| self.slots[*slot as usize].sequence == *sequence);
        }
        self.queue.push((sequence, slot));
    }

    pub(crate) fn key_of(&self, slot: &Slot) -> &Text {
        self.key_at(slot.key)
    }

    pub(crate) fn key_at(&self, position: u32) -> &Text {
        let Some((key, _)) = self.keys.get_index(position as usize) else {
            unreachable!("keys are never removed")
        };
        key
    }

    /// Returns the cells whose last change came after `sequence`, in that order.
    pub(crate) fn changed_after(&self, sequence: u64) -> impl Iterator<Item = &Slot> {
        let later = &self.queue[self.queue.partition_point(|(queued, _)| *queued <= sequence)..];
        later.iter().filter_map(|(queued, slot)| {
            Some(&self.slots[*slot as usize]).filter(|slot| slot.sequence == *queued)
        })
    }

    /// Returns the keys after `after` that have a conflict, in order.
    pub(crate) fn contested_keys(&self, after: &str) -> impl Iterator<Item = &Text> {
        let mut previous = None;
        let keys = self.contested.range((Text::from(after), u32::MAX)..).map(|(key, _)| key);
        keys.filter(move |key| previous.replace(*key) != Some(*key))
    }

    /// Calls `visit` with the keys that start with `prefix` and come after `after`, in order.
    pub(crate) fn with_sorted_keys<T>(
        &self,
        prefix: &str,
        after: &str,
        visit: impl FnOnce(&mut dyn Iterator<Item = &Text>) -> T,
    ) -> T {
        let mut sorted = self.sorted.lock().unwrap_or_else(PoisonError::into_inner);
        if sorted.len() < self.keys.len() {
            let new = sorted.len() as u32..self.keys.len() as u32;
            sorted.extend(new);
            // The stable sort finds the sorted run, and only merges the new keys into it.
            sorted.sort_by_key(|position| self.key_at(*position));
        }
        let is_skipped = |key: &str| key < prefix || key <= after;
        let start = sorted.partition_point(|position| is_skipped(self.key_at(*position)));
        let keys = sorted[start..].iter().map(|position| self.key_at(*position));
        visit(&mut keys.take_while(|key| key.starts_with(prefix)))
    }
}
