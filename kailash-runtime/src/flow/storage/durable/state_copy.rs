//! The state of a node after its last successful batch, for snapshots and for a stage that must be opened again.

use std::{collections::HashMap, ops::Range};

use indexmap::IndexMap;
use kailash_core::{Result, Text, Value};

use super::record::{self, RecordEncoder, StateEntry};

/// No entry is in memory twice: a value shares its memory with the stage, and one that the stage has handed over is
/// only kept as the few bytes of its record.
#[derive(Default)]
pub(super) struct StateCopy {
    values: HashMap<Text, Value>,
    /// Dense, so that keys which change in turn lie side by side.
    encoded: IndexMap<Text, Box<[u8]>>,
    /// The index after that of the last encoded entry that was set. Among many keys, a lookup by hash misses the
    /// processor's cache.
    next_index: usize,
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
        self.encoded.swap_remove(&key);
        match value {
            Some(value) => self.values.insert(key, value),
            None => self.values.remove(&key),
        };
    }

    /// Sets an entry by the result of [`record::encode_entry`].
    pub(super) fn set_encoded(&mut self, key: Text, bytes: &[u8]) {
        let index = match self.encoded.get_index(self.next_index) {
            Some((expected, _)) if *expected == key => Some(self.next_index),
            _ => self.encoded.get_index_of(&key),
        };
        let Some(index) = index else {
            self.values.remove(&key);
            self.encoded.insert(key, bytes.into());
            return;
        };

        self.next_index = index + 1;
        let stored = &mut self.encoded[index];
        if stored.len() == bytes.len() {
            stored.copy_from_slice(bytes);
        } else {
            *stored = bytes.into();
        }
    }

    /// Removes the entries whose keys `is_removed` selects, and returns those keys.
    pub(super) fn remove_if(&mut self, is_removed: impl Fn(&Text) -> bool) -> Vec<Text> {
        let values = self.values.extract_if(|key, _| is_removed(key)).map(|(key, _)| key);
        values.chain(self.encoded.extract_if(.., |key, _| is_removed(key)).map(|(key, _)| key)).collect()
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

    /// Adds an `entry` in its stored form.
    pub(super) fn push_encoded(&mut self, key: Text, entry: &[u8]) {
        let start = self.encoded.len();
        self.encoded.extend_from_slice(entry);
        self.changes.push(UnwrittenChange::Encoded(key, start..self.encoded.len()));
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
