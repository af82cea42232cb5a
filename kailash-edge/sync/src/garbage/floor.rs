//! The [`Floor`], and the removal of what it stands in for. Field names are on disk and on the wire.

use std::collections::BTreeSet;

use kailash_core::Result;
use serde::{Deserialize, Serialize};

use crate::{
    Dot, MergeType, Replica, VersionVector,
    cell::{Cell, Delta, Field},
    codec::damaged,
    counter::Counter,
    entry::Cells,
    lineage::{WriteSet, Writer},
};

/// The writes whose garbage is forgotten. Floors join as sets do, so replicas agree whichever of them collects.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Floor {
    pub(crate) writes: VersionVector,
    /// The deletions among them that are still needed, as for an open conflict. All others are *void*.
    pub(crate) kept: BTreeSet<Dot>,
    /// The highest version number that was forgotten. New entries count on from it, so that no key repeats one.
    pub(crate) number: u64,
    /// `writes`, for quick tests. It is empty after decoding.
    #[serde(skip)]
    pub(crate) index: WriteSet,
}

impl Floor {
    pub(crate) fn is_empty(&self) -> bool {
        self.writes.0.is_empty()
    }

    /// Returns what a pull sends in place of the floor: 0 if it is empty.
    pub(crate) fn checksum(&self) -> u64 {
        if self.is_empty() {
            return 0;
        }
        let mut hasher = blake3::Hasher::new();
        for dot in self.writes.0.iter().chain(&self.kept) {
            hasher.update(&dot.session.0.to_le_bytes()).update(&dot.counter.to_le_bytes());
        }
        let hash = hasher.finalize();
        u64::from_le_bytes(std::array::from_fn(|index| hash.as_bytes()[index]))
    }

    pub(super) fn covers(&self, cell: &Cell) -> bool {
        cell.0.iter().all(|version| self.index.contains(version.dot))
    }

    fn voids(&self, deletion: Dot) -> bool {
        self.index.contains(deletion) && !self.kept.contains(&deletion)
    }
}

impl Replica {
    /// Returns those `cells` of a key that add nothing to its value.
    pub(crate) fn garbage<'c>(&self, cells: &Cells<'c>) -> Cells<'c> {
        let counter = (self.settings.merge == MergeType::Counter).then(|| Counter::of(cells, &self.lineage));
        let is_obsolete = |field: &Field| counter.as_ref().is_some_and(|counter| counter.is_obsolete(field));
        cells.iter().copied().filter(|(field, cell)| cell.is_tombstone() || is_obsolete(field)).collect()
    }

    /// Returns those `cells` of a key that the floor stands in for.
    fn below_floor<'c>(&self, cells: &Cells<'c>) -> Cells<'c> {
        let mut garbage = self.garbage(cells);
        garbage.retain(|(_, cell)| {
            self.floor.covers(cell) && cell.deletions().all(|deletion| self.floor.voids(deletion.dot))
        });
        garbage
    }

    /// Returns `delta` without the versions that this replica has deleted and forgotten, unless none remains.
    pub(crate) fn without_forgotten(&self, mut delta: Delta) -> Option<Delta> {
        let Delta { key, field, cell } = &mut delta;
        let has_trace =
            |dot| self.table.cell(key, field).is_some_and(|own| own.0.iter().any(|known| known.dot == dot));
        cell.0.retain(|version| !self.floor.index.contains(version.dot) || has_trace(version.dot));
        (!cell.0.is_empty()).then_some(delta)
    }

    /// Checks the `floor` of a batch with these new `writers` and `merged` writes. Returns it if it is news.
    pub(crate) fn admit_floor(
        &self,
        mut floor: Floor,
        writers: &[Writer],
        merged: Option<&VersionVector>,
    ) -> Result<Option<Floor>> {
        let mut lineage = self.lineage.clone();
        for writer in writers {
            lineage.add(writer.clone());
        }
        let merged = merged.map(|merged| lineage.write_set(merged)).unwrap_or_default();
        if !floor.writes.0.iter().all(|dot| merged.contains(*dot)) {
            return Err(damaged("a peer has collected writes that it lacks"));
        }
        floor.index = lineage.write_set(&floor.writes);
        let is_higher = !floor.writes.0.iter().all(|dot| self.floor.index.contains(*dot));
        Ok((is_higher || self.floor.kept.iter().any(|dot| floor.voids(*dot))).then_some(floor))
    }

    /// Joins `other` into the floor, and forgets the garbage below it.
    pub(crate) fn raise_floor(&mut self, mut other: Floor) {
        other.index = self.lineage.write_set(&other.writes);
        let kept = self.floor.kept.union(&other.kept).copied();
        self.floor.kept = kept.filter(|dot| !self.floor.voids(*dot) && !other.voids(*dot)).collect();
        other.writes.0.iter().for_each(|dot| self.lineage.insert(&mut self.floor.writes, *dot));
        self.floor.index = self.lineage.write_set(&self.floor.writes);
        self.floor.number = self.floor.number.max(other.number);
        self.copy_id = self.copy_id.wrapping_add(1);

        let mut forgotten = Vec::new();
        for (key, cells) in self.table.entries() {
            for (field, cell) in self.below_floor(&cells.borrowed()) {
                self.floor.number = self.floor.number.max(cell.number());
                forgotten.extend(self.table.position(key, field));
            }
        }
        self.table.remove(forgotten, self.sequence, &self.lineage);

        // A write that was made where a tombstone is forgotten could not mark it as replaced.
        let void =
            self.table.supersede(|_, _, version| version.value.is_none() && self.floor.voids(version.dot));
        self.join(void);
    }
}
