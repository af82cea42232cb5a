//! The state of a node after its last successful batch, for snapshots and for a stage that must be opened again.

use std::{
    collections::{HashMap, hash_map::Entry},
    ops::Range,
};

use kailash_core::{Result, Text, Value};

use super::record::{self, RecordEncoder, StateEntry};

/// No entry is in memory twice: a value shares its memory with the stage, and one that the stage has handed over is
/// only kept as the few bytes of its record.
#[derive(Default)]
pub(super) struct StateCopy {
    values: HashMap<Text, Value>,
    encoded: HashMap<Text, Box<[u8]>>,
}

impl StateCopy {
    pub(super) fn is_empty(&self) -> bool {
        self.values.is_empty() && self.encoded.is_empty()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Text> {
        self.values.keys().chain(self.encoded.keys())
    }

    /// Returns an entry that was not handed over.
    pub(super) fn get(&self, key: &str) -> Option<&Value> {
        self.values.get(key)
    }

    /// Sets or removes an entry.
    pub(super) fn set(&mut self, key: Text, value: Option<Value>) {
        self.encoded.remove(&key);
        match value {
            Some(value) => self.values.insert(key, value),
            None => self.values.remove(&key),
        };
    }

    /// Sets an entry by the result of [`record::encode_entry`].
    pub(super) fn set_encoded(&mut self, key: Text, bytes: &[u8]) {
        match self.encoded.entry(key) {
            Entry::Occupied(mut entry) if entry.get().len() == bytes.len() => {
                entry.get_mut().copy_from_slice(bytes);
            }
            Entry::Occupied(mut entry) => *entry.get_mut() = bytes.into(),
            Entry::Vacant(entry) => {
                self.values.remove(entry.key());
                entry.insert(bytes.into());
            }
        }
    }

    /// Removes the entries whose keys `is_removed` selects, and returns those keys.
    pub(super) fn remove_if(&mut self, is_removed: impl Fn(&Text) -> bool) -> Vec<Text> {
        let values = self.values.extract_if(|key, _| is_removed(key)).map(|(key, _)| key);
        values.chain(self.encoded.extract_if(|key, _| is_removed(key)).map(|(key, _)| key)).collect()
    }

    /// Returns all entries.
    ///
    /// # Errors
    /// An entry cannot be decoded.
    pub(super) fn entries<T: FromIterator<(Text, Value)>>(&self) -> Result<T> {
        let values = self.values.iter().map(|(key, value)| Ok((key.clone(), value.clone())));
        values.chain(self.encoded.values().map(|bytes| record::decode_entry(bytes))).collect()
    }

    /// Adds all entries to a checkpoint.
    pub(super) fn write_snapshot(&self, encoder: &mut RecordEncoder) -> Result<()> {
        for (key, value) in &self.values {
            encoder.add_entry(&(key.clone(), Some(value.clone())))?;
        }
        for bytes in self.encoded.values() {
            encoder.add_encoded_entry(bytes)?;
        }
        Ok(())
    }
}

/// The changes of a state since the last checkpoint, in their order.
#[derive(Default)]
pub(super) struct UnwrittenChanges {
    changes: Vec<UnwrittenChange>,
    encoded: Vec<u8>,
}

enum UnwrittenChange {
    Value(StateEntry),
    /// A key, and where its entry is in [`UnwrittenChanges::encoded`].
    Encoded(Text, Range<usize>),
}

impl UnwrittenChanges {
    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Text> {
        self.changes.iter().map(|change| match change {
            UnwrittenChange::Value((key, _)) | UnwrittenChange::Encoded(key, _) => key,
        })
    }

    pub(super) fn push(&mut self, entry: StateEntry) {
        self.changes.push(UnwrittenChange::Value(entry));
    }

    /// Adds an entry in its stored form, and returns that. Returns `None`, and adds nothing, if it has none.
    pub(super) fn push_encoded(&mut self, key: &Text, value: &Value) -> Option<&[u8]> {
        let start = self.encoded.len();
        record::encode_entry(&mut self.encoded, key, Some(value)).ok()?;
        self.changes.push(UnwrittenChange::Encoded(key.clone(), start..self.encoded.len()));
        Some(&self.encoded[start..])
    }

    /// Adds the changes to a checkpoint.
    pub(super) fn write(&self, encoder: &mut RecordEncoder) -> Result<()> {
        for change in &self.changes {
            match change {
                UnwrittenChange::Value(entry) => encoder.add_entry(entry)?,
                UnwrittenChange::Encoded(_, range) => {
                    encoder.add_encoded_entry(&self.encoded[range.clone()])?;
                }
            }
        }
        Ok(())
    }
}
