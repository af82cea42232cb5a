//! Write invariants: an acknowledged write is applied exactly once and persists, and any other write at most once.

use std::collections::{BTreeMap, BTreeSet};

use kailash_cluster::coordination::state::{Change, ChangeKind};
use kailash_core::{Text, Value};

use super::Violation;

/// The unique value of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WriteId(pub(crate) u64);

/// The writes of all clients.
#[derive(Default)]
pub(crate) struct WriteOracle {
    attempted: BTreeMap<WriteId, Text>,
    acknowledged: BTreeSet<WriteId>,
    /// The log index in each response.
    indices: BTreeMap<WriteId, u64>,
    /// Rejected writes, which must have no effect.
    rejected: BTreeSet<WriteId>,
    /// The position of each acknowledged event, by group and ID.
    positions: BTreeMap<(Text, Text), u64>,
}

impl WriteOracle {
    pub(crate) fn record_attempt(&mut self, key: &Text, write_id: WriteId) {
        self.attempted.insert(write_id, key.clone());
    }

    pub(crate) fn record_ack(&mut self, write_id: WriteId) {
        self.acknowledged.insert(write_id);
    }

    pub(crate) fn record_index(&mut self, write_id: WriteId, index: u64) {
        self.indices.insert(write_id, index);
    }

    pub(crate) fn record_rejection(&mut self, write_id: WriteId) {
        self.rejected.insert(write_id);
    }

    /// Records the position of an event, which must never change.
    pub(crate) fn record_position(
        &mut self,
        group: &Text,
        id: &Text,
        position: u64,
    ) -> Result<(), Violation> {
        let recorded = self.positions.entry((group.clone(), id.clone())).or_insert(position);
        if *recorded == position {
            Ok(())
        } else {
            Err(format!("event {id} of {group} has positions {recorded} and {position}"))
        }
    }

    /// Checks every write against `changes`. If `is_complete` is set, they cover the whole log and must contain every
    /// acknowledged write.
    pub(crate) fn finish<'c>(
        &self,
        changes: impl Iterator<Item = &'c Change>,
        is_complete: bool,
    ) -> Result<(), Violation> {
        let mut seen: BTreeMap<WriteId, u64> = BTreeMap::new();
        let mut positions: BTreeMap<&Text, u64> = BTreeMap::new();
        for change in changes {
            match &change.what {
                ChangeKind::Put { key, value, .. } => {
                    let value = value.value().map_err(|error| error.to_string())?;
                    let last = value.as_list().map_or(Some(&value), <[Value]>::last);
                    if let Some(write_id) = last.and_then(Value::as_u64).map(WriteId)
                        && self.attempted.get(&write_id) == Some(key)
                    {
                        *seen.entry(write_id).or_default() += 1;
                        if let Some(index) =
                            self.indices.get(&write_id).filter(|index| **index != change.index)
                        {
                            return Err(format!(
                                "{write_id:?} was applied at {}, but its response reports {index}",
                                change.index
                            ));
                        }
                    }
                }
                ChangeKind::Ordered { group, id, place: position, .. } => {
                    let next = positions.entry(group).or_default();
                    if position != next {
                        return Err(format!(
                            "event {id} of {group} has position {position} after {next} events"
                        ));
                    }
                    *next += 1;
                    if self
                        .positions
                        .get(&(group.clone(), id.clone()))
                        .is_some_and(|reported| reported != position)
                    {
                        return Err(format!(
                            "event {id} of {group} was acknowledged with a position other than {position}"
                        ));
                    }
                }
                _ => {}
            }
        }
        for (write_id, key) in &self.attempted {
            let times = seen.get(write_id).copied().unwrap_or_default();
            let is_valid = match (self.acknowledged.contains(write_id), self.rejected.contains(write_id)) {
                (true, _) => times == 1 || times == 0 && !is_complete,
                (_, true) => times == 0,
                _ => times <= 1,
            };
            if !is_valid {
                let acknowledged = self.acknowledged.contains(write_id);
                return Err(format!(
                    "{write_id:?} in `{key}`, acknowledged: {acknowledged}, applied {times} times"
                ));
            }
        }
        Ok(())
    }

    /// Checks that a list contains every acknowledged item exactly once, and returns its length.
    pub(crate) fn check_list(&self, key: &Text, list: &[Value]) -> Result<u64, Violation> {
        let write_ids: Vec<WriteId> = list.iter().filter_map(Value::as_u64).map(WriteId).collect();
        let present: BTreeSet<WriteId> = write_ids.iter().copied().collect();
        if present.len() != list.len() {
            return Err(format!("`{key}` contains a duplicate: {write_ids:?}"));
        }
        let mut acknowledged =
            self.acknowledged.iter().filter(|write_id| self.attempted.get(write_id) == Some(key));
        match acknowledged.find(|write_id| !present.contains(write_id)) {
            Some(lost) => Err(format!("`{key}` has lost {lost:?}, which was acknowledged")),
            None => Ok(write_ids.len() as u64),
        }
    }
}
