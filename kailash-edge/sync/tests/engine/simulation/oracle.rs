//! The oracle: what a replica must and may show. It uses no dots or vectors of the engine.
//!
//! Each written value is unique, so a read reveals which writes it contains. A write may disappear only if the author of
//! another write had read it, or had made it. What each disk holds is tracked beside it, and is restored with it: so a
//! write is lost with a restore only if no remaining disk has made it, shown it, or completed a round that included it.

use kailash_core::Value;
use kailash_sync::{Conflict, Entry, MergeType};

/// A set of operations, with one bit for each.
pub(super) type Operations = u128;

pub(super) fn each(mut operations: Operations) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let lowest = (operations != 0).then(|| operations.trailing_zeros() as usize)?;
        operations &= operations - 1;
        Some(lowest)
    })
}

/// Returns what operation `id` adds to a counter. Each sum of distinct powers of -2 names its terms.
pub(super) fn amount(id: usize) -> i64 {
    (-2_i64).pow(id as u32)
}

fn terms(sum: i64) -> Operations {
    const NEGATIVE: u64 = 0xAAAA_AAAA_AAAA_AAAA;
    (sum.cast_unsigned().wrapping_add(NEGATIVE) ^ NEGATIVE).into()
}

/// Which operations have reached a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Knowledge {
    /// Those that were made here, or came with a complete round.
    pub(super) complete: Operations,
    /// Those that a read has shown, here or on the sender of a complete round.
    pub(super) observed: Operations,
    /// Those that the sender of any batch may have had.
    pub(super) possible: Operations,
}

impl Knowledge {
    pub(super) fn union(self, other: Self) -> Self {
        Self {
            complete: self.complete | other.complete,
            observed: self.observed | other.observed,
            possible: self.possible | other.possible,
        }
    }
}

/// A write, or one member of a write to a map.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Operation {
    pub(super) key: usize,
    /// The member of a map, or the element of a set.
    pub(super) part: usize,
    /// Whether its number stands for a value.
    pub(super) has_value: bool,
    pub(super) is_deletion: bool,
    /// The earlier values that a resolution writes again.
    pub(super) keeps: Operations,
    /// The values that must be gone where this operation has arrived.
    pub(super) removes: Operations,
    /// The values that may be gone: those, and the ones that its author had written or may have seen.
    pub(super) may_remove: Operations,
    /// What its author's disk held.
    pub(super) past: Knowledge,
}

/// What the reads of one key return.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Reading {
    pub(super) entry: Option<Entry>,
    pub(super) conflict: Option<Conflict>,
}

pub(super) struct Oracle {
    pub(super) merge: MergeType,
    pub(super) operations: Vec<Operation>,
}

impl Oracle {
    pub(super) fn select(&self, among: Operations, test: impl Fn(&Operation) -> bool) -> Operations {
        each(among).filter(|id| test(&self.operations[*id])).fold(0, |all, id| all | 1 << id)
    }

    /// Returns the values that the resolutions `among` these operations write again.
    fn kept(&self, among: Operations) -> Operations {
        each(among).fold(0, |all, id| all | self.operations[id].keeps)
    }

    /// Returns the operations that `value` contains. The element of a set stands for all its `possible` insertions.
    pub(super) fn contents(&self, key: usize, value: &Value, possible: Operations) -> Operations {
        let add = |all, value| all | self.contents(key, value, possible);
        match (value, self.merge) {
            (Value::Int(sum), MergeType::Counter) => terms(*sum),
            (Value::Int(element), MergeType::Set) => {
                self.select(possible, |it| it.has_value && it.key == key && it.part as i64 == *element)
            }
            (Value::Int(id), _) => 1 << id,
            (Value::Map(map), _) => map.values().fold(0, add),
            _ => value.as_list().unwrap_or_default().iter().fold(0, add),
        }
    }

    pub(super) fn shown(&self, key: usize, reading: &Reading, possible: Operations) -> Operations {
        reading.entry.as_ref().map_or(0, |entry| self.contents(key, &entry.value, possible))
    }

    /// Returns the operations that are shown or reported as a conflict.
    pub(super) fn visible(&self, key: usize, reading: &Reading, possible: Operations) -> Operations {
        let versions = reading.conflict.iter().flat_map(|conflict| &conflict.versions);
        let shown = self.shown(key, reading, possible);
        versions.fold(shown, |all, version| all | self.contents(key, &version.value, possible))
    }

    /// Returns the operations that have certainly produced `reading`.
    pub(super) fn sources(&self, key: usize, reading: &Reading, possible: Operations) -> Operations {
        let visible = self.visible(key, reading, possible);
        let is_only_insertion =
            |it: &Operation| self.select(visible, |other| other.part == it.part).count_ones() == 1;
        self.select(visible & possible, |it| self.merge != MergeType::Set || is_only_insertion(it))
    }

    /// Returns what must have arrived where a causal read returns `reading`.
    pub(super) fn causes(&self, key: usize, reading: &Reading, possible: Operations) -> Knowledge {
        // A value that a resolution has kept does not say which of the two writes it comes from.
        let effects = each(self.sources(key, reading, possible) & !self.kept(possible));
        effects.fold(Knowledge { possible, ..Knowledge::default() }, |all, id| {
            all.union(self.operations[id].past)
        })
    }

    /// Checks the `reading` of `key` on a replica that has the operations in `known`.
    pub(super) fn check(&self, key: usize, reading: &Reading, known: Knowledge) -> Result<(), String> {
        let visible = self.visible(key, reading, known.possible);
        let possible = self.select(known.possible, |it| it.key == key);
        let values = self.select(possible, |it| it.has_value);
        let complete = possible & known.complete;
        let report = |problem: &str, operations: Operations| match operations {
            0 => Ok(()),
            _ => Err(format!("key {key} {problem} {:?}: {reading:?}", each(operations).collect::<Vec<_>>())),
        };
        report("shows the unwritten values", visible & !values)?;

        // A member can arrive before the rest of its write. A deleted map hides it until then, even if it is an
        // earlier value that a resolution writes again.
        let required = match (self.merge, &reading.entry) {
            (MergeType::Map, None) => values & complete & !self.kept(possible & !complete),
            _ => values & (complete | known.observed),
        };
        let replaced = each(possible).fold(0, |all, id| all | self.operations[id].may_remove);
        report("has lost the values", required & !visible & !replaced)?;

        let removed = each(complete)
            .map(|id| &self.operations[id])
            .fold(0, |all, remover| all | remover.removes & !self.kept(possible & !remover.past.complete));
        let returned = match self.merge {
            MergeType::Set => {
                self.select(visible, |it| self.select(visible & !removed, |other| other.part == it.part) == 0)
            }
            _ => visible & removed,
        };
        report("shows the removed values", returned)?;

        let deletions = self.select(complete, |it| it.is_deletion);
        let deleted = each(deletions).fold(0, |all, id| all | self.operations[id].past.complete);
        if reading.entry.is_some() && self.select(possible & !deleted, |it| !it.is_deletion) == 0 {
            return Err(format!("key {key} exists, but all its writes were deleted: {reading:?}"));
        }
        match &reading.entry {
            Some(entry) if entry.has_conflict != reading.conflict.is_some() => {
                Err(format!("key {key} disagrees with its conflict: {reading:?}"))
            }
            _ => Ok(()),
        }
    }
}

#[test]
fn sum_of_a_counter_names_its_additions() {
    assert_eq!(terms(amount(0) + amount(1) + amount(58) + amount(59)), 0b11 | 0b11 << 58);
    assert_eq!((amount(3), terms(0)), (-8, 0));
}
