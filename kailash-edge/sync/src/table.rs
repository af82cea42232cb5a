//! The cells of a replica in memory: by key, and in the order of their last change.
//!
//! That order is the pending queue of every peer, which needs only a position in it. A cell that changes again moves to
//! the end, so the queue compacts itself, and is never longer than the data.
//!
//! Active Directory's replication also combines such a cursor with a version vector.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
};

use indexmap::IndexMap;
use kailash_core::{Text, locks::MutexExt};
use serde::{Deserialize, Serialize};

use crate::{
    Cursor, MergeType,
    cell::{Cell, Delta, Field, Status, Version},
    entry::Cells,
    lineage::Lineage,
};

/// The memory of a cell with one version and of its place in the indexes, without names and values.
const CELL_OVERHEAD_BYTES: u64 = 240;

/// The size of such a cell in a record.
const ENCODED_OVERHEAD_BYTES: u64 = 28;

/// For how many removed cells the key is kept, so that a reader that is slightly behind need not start over.
const REMEMBERED_REMOVALS: usize = 4096;

/// Up to where the changes have gaps. Field names are on disk.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Horizon {
    /// The sequence number of the last change that is gone.
    sequence: u64,
    /// The sequence number of the last removal.
    removed_at: u64,
}

impl Horizon {
    fn after(self, gone: &[(u64, Text)]) -> Self {
        Self { sequence: gone.last().map_or(0, |(sequence, _)| *sequence).max(self.sequence), ..self }
    }

    /// Returns whether a reader at `cursor` may have seen an entry, and can no longer learn of its deletion.
    pub(crate) fn has_passed(self, cursor: Cursor) -> bool {
        (1..self.sequence).contains(&cursor.sequence) && cursor.head < self.removed_at
    }
}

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

/// A deleted entry stays as a tombstone, until [`Table::remove`] builds the table again.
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
    tombstones: usize,
    /// The sequence numbers and keys of the last removed cells, in order.
    removed: Vec<(u64, Text)>,
    pub(crate) horizon: Horizon,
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
            tombstones: 0,
            removed: Vec::new(),
            horizon: Horizon::default(),
        }
    }

    pub(crate) fn key_count(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn cell_count(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn tombstone_count(&self) -> usize {
        self.tombstones
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.content_bytes + self.slots.len() as u64 * CELL_OVERHEAD_BYTES
    }

    /// Estimates the size of a snapshot.
    pub(crate) fn encoded_bytes(&self) -> u64 {
        self.content_bytes + self.slots.len() as u64 * ENCODED_OVERHEAD_BYTES
    }

    pub(crate) fn position(&self, key: &str, field: &Field) -> Option<u32> {
        let slots = self.keys.get(key)?;
        match field {
            Field::Whole => slots.whole,
            _ => slots.parts.as_ref()?.get(field).copied(),
        }
    }

    pub(crate) fn cell(&self, key: &str, field: &Field) -> Option<&Cell> {
        Some(&self.slots[self.position(key, field)? as usize].cell)
    }

    /// Returns the version number of `key`, and its cells in the order of their fields.
    pub(crate) fn entry(&self, key: &str) -> (u64, impl Iterator<Item = (&Field, &Cell)>) {
        let slots = self.keys.get(key);
        (slots.map_or(0, |slots| slots.number), self.cells(slots))
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (&Text, Cells<'_>)> {
        self.keys.iter().map(|(key, slots)| (key, self.cells(Some(slots)).collect()))
    }

    fn cells(&self, slots: Option<&KeySlots>) -> impl Iterator<Item = (&Field, &Cell)> {
        let parts = slots.and_then(|slots| slots.parts.as_deref()).into_iter().flat_map(BTreeMap::values);
        let all = slots.and_then(|slots| slots.whole).into_iter().chain(parts.copied());
        all.map(|slot| &self.slots[slot as usize]).map(|slot| (&slot.field, &slot.cell))
    }

    /// Returns the deltas that mark the versions which pass `test` as superseded.
    pub(crate) fn supersede(&self, test: impl Fn(&Slot, &Version) -> bool) -> Vec<Delta> {
        let deltas = self.changed_after(0).filter_map(|slot| {
            let mut cell =
                Cell(slot.cell.retained().filter(|version| test(slot, version)).cloned().collect());
            cell.0.iter_mut().for_each(|version| version.advance(Status::Superseded));
            (!cell.0.is_empty()).then(|| Delta {
                key: self.key_of(slot).clone(),
                field: slot.field.clone(),
                cell,
            })
        });
        deltas.collect()
    }

    /// Removes the cells at `positions`, as the change `sequence`. The others keep their sequence numbers.
    pub(crate) fn remove(&mut self, positions: Vec<u32>, sequence: u64, lineage: &Lineage) {
        if positions.is_empty() {
            return;
        }
        let Self { keys, mut slots, mut removed, horizon, .. } =
            std::mem::replace(self, Self::new(self.merge));
        positions.into_iter().for_each(|position| slots[position as usize].cell.0.clear());
        slots.sort_unstable_by_key(|slot| slot.sequence);
        for Slot { key, field, sequence, mut cell } in slots {
            let Some((key, old)) = keys.get_index(key as usize) else { continue };
            let Some(version) = cell.0.first_mut() else {
                removed.push((sequence, key.clone()));
                continue;
            };
            // The version number of the entry may have come from a removed cell.
            version.number = old.number;
            self.join(Delta { key: key.clone(), field, cell }, sequence, lineage);
        }
        removed.sort_by_key(|(sequence, _)| *sequence);
        self.removed = removed.split_off(removed.len().saturating_sub(REMEMBERED_REMOVALS));
        self.horizon = Horizon { removed_at: sequence, ..horizon }.after(&removed);
    }

    /// Returns the horizon of a snapshot, which has no removed keys.
    pub(crate) fn stored_horizon(&self) -> Horizon {
        self.horizon.after(&self.removed)
    }

    /// Like [`Table::changed_after`], with only sequence numbers and keys, and with those of recently removed cells.
    pub(crate) fn keys_changed_after(&self, sequence: u64) -> impl Iterator<Item = (u64, &Text)> {
        let removed = &self.removed[self.removed.partition_point(|(removed, _)| *removed <= sequence)..];
        let mut removed = removed.iter().map(|(sequence, key)| (*sequence, key)).peekable();
        let mut present =
            self.changed_after(sequence).map(|slot| (slot.sequence, self.key_of(slot))).peekable();
        std::iter::from_fn(move || {
            removed.next_if(|gone| present.peek().is_none_or(|next| gone < next)).or_else(|| present.next())
        })
    }

    /// Merges `delta`. If that changes its cell, gives it the number `sequence` and returns it.
    pub(crate) fn join(&mut self, delta: Delta, sequence: u64, lineage: &Lineage) -> Option<&Slot> {
        let Delta { key, field, cell } = delta;
        let key_bytes = key.len();
        let next = self.slots.len() as u32;
        let entry = self.keys.entry(key);
        let key = entry.index() as u32;
        let slots = entry.or_default();
        slots.number = slots.number.max(cell.number());
        let position = match &field {
            Field::Whole => *slots.whole.get_or_insert(next),
            _ => *slots.parts.get_or_insert_default().entry(field.clone()).or_insert(next),
        };
        let was_contested = if let Some(slot) = self.slots.get_mut(position as usize) {
            let old_bytes = slot.cell.value_bytes();
            let was_contested = slot.cell.is_contested(self.merge);
            let was_tombstone = slot.cell.is_tombstone();
            if !slot.cell.join(cell, lineage) {
                return None;
            }
            slot.sequence = sequence;
            self.content_bytes -= old_bytes as u64;
            self.tombstones -= usize::from(was_tombstone);
            was_contested
        } else {
            self.content_bytes += (key_bytes + field.bytes()) as u64;
            self.slots.push(Slot { key, field, sequence, cell });
            false
        };
        let slot = &self.slots[position as usize];
        self.content_bytes += slot.cell.value_bytes() as u64;
        self.tombstones += usize::from(slot.cell.is_tombstone());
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
            unreachable!("each slot has a key")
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
        let mut sorted = self.sorted.locked();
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
