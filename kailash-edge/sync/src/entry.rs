//! Reading: the value that the cells of a key stand for, under each merge type.

use kailash_core::{Error, Map, Result, Text, Value, exec::Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use crate::{
    ConflictStrategy, Hlc, MergeType, Settings,
    cell::{Cell, Field, Version},
    counter::Counter,
    lineage::Lineage,
    value::decode,
};

/// An entry as a replica shows it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Entry {
    /// The key.
    pub key: Text,
    /// The merged value.
    pub value: Value,
    /// The version number. It rises with each write that has seen the previous one; concurrent writes may share one.
    pub version: u64,
    /// The time of the write that is shown, or of the latest one if several are merged.
    pub timestamp: Timestamp,
    /// The host of that write.
    pub host: Text,
    /// Whether other versions are kept as a [conflict](crate::Conflict).
    pub has_conflict: bool,
}

impl Entry {
    /// Creates an entry without a conflict.
    #[must_use]
    pub fn new(key: Text, value: Value, version: u64, timestamp: Timestamp, host: Text) -> Self {
        Self { key, value, version, timestamp, host, has_conflict: false }
    }
}

pub(crate) fn timestamp(stamp: Hlc) -> Timestamp {
    Timestamp::from_unix_millis(i64::try_from(stamp.millis).unwrap_or(i64::MAX))
}

/// The cells of a key, in the order of their fields.
pub(crate) type Cells<'c> = SmallVec<[(&'c Field, &'c Cell); 8]>;

/// The same, unpacked from a table.
#[derive(Default)]
pub(crate) struct OwnedCells(pub(crate) SmallVec<[(Field, Cell); 1]>);

impl OwnedCells {
    pub(crate) fn borrowed(&self) -> Cells<'_> {
        self.0.iter().map(|(field, cell)| (field, cell)).collect()
    }

    pub(crate) fn is_contested(&self, merge: MergeType) -> bool {
        self.0.iter().any(|(_, cell)| cell.is_contested(merge))
    }
}

/// Interprets cells under the settings of a replica.
#[derive(Clone, Copy)]
pub(crate) struct View<'r> {
    pub(crate) settings: &'r Settings,
    pub(crate) lineage: &'r Lineage,
}

impl View<'_> {
    /// Returns the version of `cell` that reads show.
    pub(crate) fn winner<'c>(self, field: &Field, cell: &'c Cell) -> Option<&'c Version> {
        if let [only] = cell.0.as_slice() {
            return Some(only);
        }
        cell.current().max_by_key(|version| {
            let outranks_by_type = match self.settings.merge {
                // The members of a deleted map are gone, so a concurrent update would bring back only a part of it.
                MergeType::Map => *field == Field::Whole && version.value.is_none(),
                MergeType::LastWrite => false,
                _ => version.value.is_some(),
            };
            let is_home = || self.lineage.host(version.dot) == self.settings.home;
            let is_preferred = match self.settings.strategy {
                ConflictStrategy::LatestWins => false,
                ConflictStrategy::LocalWins => is_home(),
                ConflictStrategy::RemoteWins => !is_home(),
            };
            (outranks_by_type, is_preferred, version.demoted_by.is_none(), version.stamp, version.dot)
        })
    }

    /// Returns the encoded value that reads show, unless it is deleted.
    pub(crate) fn shown<'c>(self, field: &Field, cell: &'c Cell) -> Option<&'c [u8]> {
        self.winner(field, cell)?.value.as_deref()
    }

    pub(crate) fn exists(self, cells: &Cells<'_>) -> bool {
        match self.settings.merge {
            MergeType::Counter => Counter::of(cells, self.lineage).total().is_some(),
            MergeType::Set => cells.iter().any(|(field, cell)| self.shown(field, cell).is_some()),
            _ => {
                matches!(cells.first(), Some((field @ Field::Whole, cell)) if self.shown(field, cell).is_some())
            }
        }
    }

    /// Returns the value of a key, or `None` if it does not exist.
    pub(crate) fn value(self, cells: &Cells<'_>) -> Result<Option<Value>> {
        let Some((field, first)) = cells.first() else { return Ok(None) };
        match self.settings.merge {
            MergeType::LastWrite => self.shown(field, first).map(decode).transpose(),
            MergeType::Map => {
                self.exists(cells).then(|| map_of(cells, |field, cell| self.shown(field, cell))).transpose()
            }
            MergeType::Counter => Counter::of(cells, self.lineage).total().map(counter_value).transpose(),
            MergeType::Set => {
                let present = cells.iter().filter(|(field, cell)| self.shown(field, cell).is_some());
                let elements = present.filter_map(|(field, _)| match field {
                    Field::Element(element) => Some(decode(element)),
                    _ => None,
                });
                Ok(Some(elements.collect::<Result<Vec<_>>>()?).filter(|all| !all.is_empty()).map(Value::list))
            }
            MergeType::Register => {
                Ok(Some(concurrent(first)?).filter(|all| !all.is_empty()).map(Value::list))
            }
            MergeType::Function => match (concurrent(first)?, &self.settings.function) {
                (mut values, _) if values.len() < 2 => Ok(values.pop()),
                (values, Some(function)) => function(&values).map(Some),
                (_, None) => {
                    Err(Error::invalid("sync.function", "the merge type `function` needs a function"))
                }
            },
        }
    }

    /// Returns the write whose time and host an entry shows.
    pub(crate) fn representative<'c>(self, cells: &Cells<'c>) -> Option<&'c Version> {
        match cells.first()? {
            (field @ Field::Whole, cell) => self.winner(field, cell),
            (Field::Share(_) | Field::Reset(_), _) => {
                // Replicas may differ in the garbage that they still have.
                let counter = Counter::of(cells, self.lineage);
                latest(cells.iter().filter(|(field, _)| !counter.is_obsolete(field)).map(|(_, cell)| *cell))
            }
            _ => latest(cells.iter().map(|(_, cell)| *cell)),
        }
    }
}

fn latest<'c>(cells: impl Iterator<Item = &'c Cell>) -> Option<&'c Version> {
    cells.flat_map(Cell::current).max_by_key(|version| (version.stamp, version.dot))
}

/// Assembles a map from the value that `pick` chooses for each of its cells.
pub(crate) fn map_of<'c>(
    cells: &Cells<'c>,
    pick: impl Fn(&'c Field, &'c Cell) -> Option<&'c [u8]>,
) -> Result<Value> {
    let mut map = Map::with_capacity(cells.len());
    for (field, cell) in cells {
        if let (Field::Member(name), Some(value)) = (field, pick(field, cell)) {
            map.insert(name.clone(), decode(value)?);
        }
    }
    Ok(map.into())
}

/// Returns the concurrent values of a cell, oldest first. Equal ones all count, because a function may add them.
fn concurrent(cell: &Cell) -> Result<Vec<Value>> {
    let mut versions: Vec<_> = cell.current().collect();
    versions.sort_by_key(|version| (version.demoted_by.is_none(), version.stamp, version.dot));
    versions.into_iter().filter_map(|version| version.value.as_deref()).map(decode).collect()
}

fn counter_value(sum: i128) -> Result<Value> {
    i64::try_from(sum).map(Value::Int).map_err(|_| {
        Error::invalid("sync.overflow", format!("the counter has the sum {sum}, which exceeds 64 bits"))
            .with_hint("add an amount that brings it back, or delete the entry")
    })
}
