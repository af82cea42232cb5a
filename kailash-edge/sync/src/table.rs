//! The cells of a replica in memory: by key, and in the order of their last change.
//!
//! That order is the pending queue of every peer, which needs only a position in it. A cell that changes again moves to
//! the end, so the queue compacts itself, and is never longer than the data.
//!
//! Active Directory's replication also combines such a cursor with a version vector.

use std::{collections::BTreeSet, sync::Mutex};

use kailash_core::{Text, locks::MutexExt};
use serde::{Deserialize, Serialize};

use crate::{
    Cursor, MergeType,
    cell::{Cell, Delta, Field, Status, Version},
    codec::PackedCell,
    entry::OwnedCells,
    lineage::Lineage,
    slots::{Slot, Slots},
};

/// What a cell counts besides its names and values. A member of a map takes about that, and a whole entry half of it.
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

/// A cell that a delta has changed.
pub(crate) struct ChangedCell {
    /// The position of its slot.
    pub(crate) position: u32,
    /// Whether it holds concurrent versions in conflict.
    pub(crate) has_conflict: bool,
}

/// A change of the slot at `position`. It is stale once that has changed again. Padding would add a third to its size.
#[derive(Clone, Copy)]
#[repr(Rust, packed(4))]
struct QueuedChange {
    sequence: u64,
    position: u32,
}

impl QueuedChange {
    fn slot_unless_stale(self, slots: &Slots) -> Option<&Slot> {
        Some(slots.at(self.position)).filter(|slot| slot.sequence == self.sequence)
    }
}

/// A deleted entry stays as a tombstone, until [`Table::remove`] builds the table again.
pub(crate) struct Table {
    merge: MergeType,
    slots: Slots,
    /// In the order of their sequence numbers.
    queue: Vec<QueuedChange>,
    /// The slots in conflict, by key.
    contested: BTreeSet<(Text, u32)>,
    /// The first slots of the keys in alphabetical order. Only listing needs it, and adds the new keys.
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
            slots: Slots::default(),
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
        self.slots.firsts.len()
    }

    pub(crate) fn cell_count(&self) -> usize {
        self.slots.all.len()
    }

    pub(crate) fn tombstone_count(&self) -> usize {
        self.tombstones
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.content_bytes + self.slots.all.len() as u64 * CELL_OVERHEAD_BYTES
    }

    /// Estimates the size of a snapshot.
    pub(crate) fn encoded_bytes(&self) -> u64 {
        self.content_bytes + self.slots.all.len() as u64 * ENCODED_OVERHEAD_BYTES
    }

    pub(crate) fn position(&self, key: &str, field: &Field) -> Option<u32> {
        self.slots.position(self.slots.first_of(key)?, field)
    }

    pub(crate) fn cell(&self, key: &str, field: &Field) -> Option<Cell> {
        Some(self.slots.at(self.position(key, field)?).cell.unpack().1)
    }

    /// Returns the version number of `key`.
    pub(crate) fn number(&self, key: &str) -> u64 {
        self.slots.first_of(key).map_or(0, |first| self.slots.number(first))
    }

    pub(crate) fn cells(&self, key: &str) -> OwnedCells {
        self.slots.first_of(key).map(|first| self.cells_at(first)).unwrap_or_default()
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (&Text, OwnedCells)> {
        self.slots.firsts.iter().map(|first| (self.key_at(*first), self.cells_at(*first)))
    }

    fn cells_at(&self, first: u32) -> OwnedCells {
        OwnedCells(self.slots.of_key(first).map(|slot| slot.cell.unpack()).collect())
    }

    /// Returns the deltas that mark the versions which pass `test` as superseded. It sees each value as empty.
    pub(crate) fn supersede(&self, test: impl Fn(&Text, &Field, &Version) -> bool) -> Vec<Delta> {
        let deltas = self.changed_after(0).filter_map(|slot| {
            let (field, cell) = slot.cell.outline();
            let mut cell =
                Cell(cell.retained().filter(|version| test(&slot.key, &field, version)).cloned().collect());
            cell.0.iter_mut().for_each(|version| version.advance(Status::Superseded));
            (!cell.0.is_empty()).then(|| Delta { key: slot.key.clone(), field, cell })
        });
        deltas.collect()
    }

    /// Removes the cells at `positions`, as the change `sequence`. The others keep their sequence numbers.
    pub(crate) fn remove(&mut self, positions: Vec<u32>, sequence: u64, lineage: &Lineage) {
        if positions.is_empty() {
            return;
        }
        let Self { slots, mut removed, horizon, .. } = std::mem::replace(self, Self::new(self.merge));
        let number_of = |slot: &Slot| slots.first_of(&slot.key).map(|first| slots.number(first));
        let mut numbers: Vec<_> = slots.all.iter().map(number_of).collect();
        positions.into_iter().for_each(|position| numbers[position as usize] = None);
        let mut slots: Vec<_> = slots.all.into_iter().zip(numbers).collect();
        slots.sort_unstable_by_key(|(slot, _)| slot.sequence);
        for (Slot { key, sequence, cell }, number) in slots {
            let (field, mut cell) = cell.unpack();
            let Some((version, number)) = cell.0.first_mut().zip(number) else {
                removed.push((sequence, key));
                continue;
            };
            // The version number of the entry may have come from a removed cell.
            version.number = number;
            self.join(Delta { key, field, cell }, sequence, lineage);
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
        let mut present = self.changed_after(sequence).map(|slot| (slot.sequence, &slot.key)).peekable();
        std::iter::from_fn(move || {
            removed.next_if(|gone| present.peek().is_none_or(|next| gone < next)).or_else(|| present.next())
        })
    }

    /// Merges `delta`. If that changes its cell, gives it the number `sequence` and returns it.
    pub(crate) fn join(&mut self, delta: Delta, sequence: u64, lineage: &Lineage) -> Option<ChangedCell> {
        let Delta { key, field, mut cell } = delta;
        let first = self.slots.first_of(&key);
        let number = first.map(|first| self.slots.number(first).max(cell.number()));
        let changed = match first.and_then(|first| self.slots.position(first, &field)) {
            Some(position) => self.join_at(position, &mut cell, lineage).then_some(position),
            None => {
                self.content_bytes += (key.len() + field.bytes()) as u64;
                Some(self.slots.push(first, key, field, &cell))
            }
        };
        if let Some((first, number)) = first.zip(number) {
            self.slots.set_number(first, number);
        }
        let position = changed?;
        self.content_bytes += cell.value_bytes() as u64;
        self.tombstones += usize::from(cell.is_tombstone());
        let is_contested = cell.is_contested(self.merge);
        if is_contested {
            self.contested.insert((self.key_at(position).clone(), position));
        }
        self.enqueue(sequence, position);
        Some(ChangedCell { position, has_conflict: is_contested && cell.current().nth(1).is_some() })
    }

    /// Joins `cell` and the one at `position`, and leaves the result in both. Returns whether the slot has changed; its
    /// earlier cell then no longer counts.
    fn join_at(&mut self, position: u32, cell: &mut Cell, lineage: &Lineage) -> bool {
        let slot = &mut self.slots.all[position as usize];
        let (field, stored) = slot.cell.unpack();
        let old_bytes = stored.value_bytes();
        let was_contested = stored.is_contested(self.merge);
        let was_tombstone = stored.is_tombstone();
        let new = std::mem::replace(cell, stored);
        if !cell.join(new, lineage) {
            return false;
        }
        slot.cell = PackedCell::new(&field, cell);
        self.content_bytes -= old_bytes as u64;
        self.tombstones -= usize::from(was_tombstone);
        if was_contested {
            self.contested.remove(&(slot.key.clone(), position));
        }
        true
    }

    /// Gives the marker of a map the number `sequence`, after one of its members changed. Returns whether it has one.
    ///
    /// A peer then gets a marker only after its members. Otherwise it could delete the map in mid-round, and hide the
    /// members that arrive later without a conflict.
    pub(crate) fn requeue_marker(&mut self, member: u32, sequence: u64) -> bool {
        let Some(marker) = self.position(self.key_at(member), &Field::Whole) else { return false };
        self.enqueue(sequence, marker);
        true
    }

    fn enqueue(&mut self, sequence: u64, position: u32) {
        self.slots.all[position as usize].sequence = sequence;
        if self.queue.len() > 2 * self.slots.all.len() {
            self.queue.retain(|change| change.slot_unless_stale(&self.slots).is_some());
        }
        self.queue.push(QueuedChange { sequence, position });
    }

    pub(crate) fn key_at(&self, position: u32) -> &Text {
        &self.slots.at(position).key
    }

    /// Returns the cells whose last change came after `sequence`, in that order.
    pub(crate) fn changed_after(&self, sequence: u64) -> impl Iterator<Item = &Slot> {
        let later = &self.queue[self.queue.partition_point(|change| change.sequence <= sequence)..];
        later.iter().filter_map(|change| change.slot_unless_stale(&self.slots))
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
        if sorted.len() < self.slots.firsts.len() {
            let new = &self.slots.firsts[sorted.len()..];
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
