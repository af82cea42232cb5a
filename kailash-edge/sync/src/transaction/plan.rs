//! Translates a change into edits of cells, for each merge type.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{Error, ErrorKind, Map, Result, Text, Value};

use super::Transaction;
use crate::{
    Change, Dot, Expect, MergeType, Resolution, Write,
    cell::Field,
    change::check_name,
    counter::{Counter, Stage, Tally},
    value::{REFERENCE_KEY, as_reference, check_size, encode, encode_element},
};

/// Which versions of a cell the writer has seen, and so replaces. The others stay as a conflict.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Seen {
    All,
    /// Those with the value that reads return.
    Shown,
    /// Only deletions, because the cell belongs to a deleted map.
    Deletions,
}

/// The new value of one cell, or `None` to delete it.
pub(super) struct Edit {
    pub(super) field: Field,
    pub(super) value: Option<Box<[u8]>>,
    pub(super) seen: Seen,
}

/// The value of a cell that only says that something exists.
fn marker() -> Option<Box<[u8]>> {
    Some(Box::default())
}

impl Transaction<'_> {
    pub(super) fn plan(&self, Write { key, change, expect, .. }: &Write) -> Result<Vec<Edit>> {
        let view = self.replica.view();
        let merge = self.replica.settings.merge;
        if *expect != Expect::Any {
            expect.check(key, view.exists(&self.cells(key).borrowed()))?;
        }
        let seen =
            if matches!(merge, MergeType::LastWrite | MergeType::Map) { Seen::Shown } else { Seen::All };
        match (change, merge) {
            (Change::Put(value), _) => self.replace(key, Some(value), seen),
            (Change::Delete, _) => self.replace(key, None, seen),
            (Change::Resolve { with, conflict }, _) => self.resolve(key, with, conflict.as_ref()),
            (Change::Add(amount), MergeType::Counter) => Ok(vec![self.add(key, i128::from(*amount))?]),
            (Change::Insert(values), MergeType::Set) => Ok(set_edits(elements(values)?, marker)),
            (Change::Remove(values), MergeType::Set) => {
                let present = elements(values)?.into_iter().filter(|field| self.is_shown(key, field));
                Ok(set_edits(present, || None))
            }
            (Change::Update(members), MergeType::Map) if self.is_shown(key, &Field::Whole) => {
                let members = encode_members(members)?.into_iter().map(|(field, value)| (field, Some(value)));
                // Rewriting the marker makes a concurrent deletion a conflict.
                let edits = members.chain([(Field::Whole, marker())]);
                Ok(edits.map(|(field, value)| Edit { field, value, seen }).collect())
            }
            (Change::Update(members), MergeType::Map | MergeType::LastWrite | MergeType::Function) => {
                let old = view.value(&self.cells(key).borrowed())?.unwrap_or_else(|| Map::new().into());
                if as_reference(&old).is_some() || members.contains_key(REFERENCE_KEY) {
                    let message =
                        format!("the value of `{key}` is an artifact, which cannot be updated in part");
                    return Err(Error::invalid("sync.type", message).with_hint("put the whole value"));
                }
                let mut map = old.into_map().map_err(|old| mismatch(key, "a map", &old))?;
                for (name, value) in members.iter() {
                    map.insert(name.clone(), value.clone());
                }
                self.replace(key, Some(&map.into()), seen)
            }
            _ => Err(change.unsupported(merge)),
        }
    }

    fn is_shown(&self, key: &str, field: &Field) -> bool {
        self.cell(key, field).is_some_and(|cell| self.replica.view().shown(field, &cell).is_some())
    }

    /// Plans that `key` has `value`, or is deleted.
    fn replace(&self, key: &Text, value: Option<&Value>, seen: Seen) -> Result<Vec<Edit>> {
        match (self.replica.settings.merge, value) {
            (MergeType::Counter, Some(value)) => {
                let wanted = value.as_i64().ok_or_else(|| mismatch(key, "an integer", value))?;
                Ok(vec![self.add(key, i128::from(wanted) - self.total(key))?])
            }
            (MergeType::Counter, None) => Ok(self.reset(key)),
            (MergeType::Set, _) => {
                let list = value.map(|value| value.as_list().ok_or_else(|| mismatch(key, "a list", value)));
                let wanted = elements(list.transpose()?.unwrap_or_default())?;
                let cells = self.cells(key).0.into_iter();
                let shown = cells.filter(|(field, cell)| self.replica.view().shown(field, cell).is_some());
                let present: BTreeSet<_> = shown.map(|(field, _)| field).collect();
                let mut edits = set_edits(present.difference(&wanted).cloned(), || None);
                edits.extend(set_edits(wanted.difference(&present).cloned(), marker));
                Ok(edits)
            }
            (MergeType::Map, _) => {
                let members = value.map(|value| value.as_map().ok_or_else(|| mismatch(key, "a map", value)));
                self.replace_map(key, members.transpose()?, seen)
            }
            (_, value) => Ok(vec![Edit { field: Field::Whole, value: value.map(encode).transpose()?, seen }]),
        }
    }

    /// Edits only the members that differ, so that concurrent edits of the others survive.
    fn replace_map(&self, key: &Text, members: Option<&Map>, seen: Seen) -> Result<Vec<Edit>> {
        let view = self.replica.view();
        let merge = self.replica.settings.merge;
        let seen =
            if seen == Seen::Shown && !self.is_shown(key, &Field::Whole) { Seen::Deletions } else { seen };
        let mut wanted = members.map(encode_members).transpose()?.unwrap_or_default();
        let mut edits = vec![Edit { field: Field::Whole, value: members.and(marker()), seen }];
        for (field, cell) in self.cells(key).0.iter().filter(|(field, _)| *field != Field::Whole) {
            let value = wanted.remove(field);
            // In a deleted map only its conflict shows a member, so that must not rest on an older tombstone.
            let renews = seen == Seen::All || members.is_none();
            if value.as_deref() != view.shown(field, cell) || renews && cell.is_contested(merge) {
                edits.push(Edit { field: field.clone(), value, seen });
            }
        }
        edits.extend(wanted.into_iter().map(|(field, value)| Edit { field, value: Some(value), seen }));
        Ok(edits)
    }

    fn total(&self, key: &str) -> i128 {
        Counter::of(&self.cells(key).borrowed(), &self.replica.lineage).total().unwrap_or(0)
    }

    fn add(&self, key: &Text, amount: i128) -> Result<Edit> {
        let field = Field::Share(self.replica.session);
        let dot = Dot { session: self.replica.session, counter: self.counter + 1 };
        let open =
            self.cell(key, &field).as_ref().and_then(Tally::of).filter(|tally| tally.stage == Stage::Open);
        // A peer may still have a reset of an earlier, retired share of this session.
        let tally = open
            .unwrap_or_else(|| Tally { since: self.replica.is_collected.then_some(dot), ..Tally::default() });
        let share = i128::from(tally.sum) + amount;
        let value = self.total(key) + amount;
        let sum = i64::try_from(value).and(i64::try_from(share)).map_err(|_| {
            Error::new(ErrorKind::Limit, "sync.value", format!("the counter `{key}` would exceed 64 bits"))
                .with_fixed_limit("count in a larger unit")
        })?;
        Ok(Edit {
            field,
            value: Some(Tally { counter: dot.counter, sum, ..tally }.encode()),
            seen: Seen::All,
        })
    }

    /// Deletes the additions that this replica has seen. Concurrent ones still count.
    fn reset(&self, key: &Text) -> Vec<Edit> {
        let cells = self.cells(key);
        let counter = Counter::of(&cells.borrowed(), &self.replica.lineage);
        let edits = counter.live_shares().map(|share| Edit {
            field: Field::Reset(share.session),
            value: Some(share.tally.encode()),
            seen: Seen::All,
        });
        edits.collect()
    }

    fn resolve(&self, key: &Text, resolution: &Resolution, id: Option<&Text>) -> Result<Vec<Edit>> {
        let view = self.replica.view();
        let cells = self.cells(key);
        let cells = cells.borrowed();
        let conflict = view.conflict(key, &cells)?.ok_or_else(|| {
            Error::missing("sync.no_conflict", format!("the entry `{key}` has no conflict"))
                .with_hint("it may have been settled on another host")
        })?;
        conflict.check_id(id)?;
        let shown = || match self.replica.settings.merge {
            // A register is read as a list, but written as one value.
            MergeType::Register => Ok(conflict
                .versions
                .iter()
                .rfind(|version| version.is_shown)
                .map(|version| version.value.clone())),
            _ => view.value(&cells),
        };
        self.replace(key, conflict.choose(resolution, shown)?.as_ref(), Seen::All)
    }
}

fn elements(values: &[Value]) -> Result<BTreeSet<Field>> {
    let mut bytes = 0;
    let encode = |value| {
        let element = encode_element(value)?;
        bytes += element.len();
        check_size(bytes).map(|()| Field::Element(element))
    };
    values.iter().map(encode).collect()
}

fn set_edits(elements: impl IntoIterator<Item = Field>, value: fn() -> Option<Box<[u8]>>) -> Vec<Edit> {
    elements.into_iter().map(|field| Edit { field, value: value(), seen: Seen::All }).collect()
}

fn encode_members(members: &Map) -> Result<BTreeMap<Field, Box<[u8]>>> {
    let mut bytes = 0;
    let encode = |(name, value): (&Text, &Value)| {
        check_name("member's name", name)?;
        let value = encode(value)?;
        bytes += name.len() + value.len();
        check_size(bytes).map(|()| (Field::Member(name.clone()), value))
    };
    members.iter().map(encode).collect()
}

fn mismatch(key: &str, expected: &str, value: &Value) -> Error {
    Error::invalid("sync.type", format!("the value of `{key}` must be {expected}, not {}", value.kind()))
}
