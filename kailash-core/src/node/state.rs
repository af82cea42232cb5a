//! The state of a source or stage, which a flow can checkpoint and restore.

use std::{
    collections::{HashMap, HashSet},
    ops::Range,
};

use crate::{Result, Text, Value};

/// Appends the stored form of an entry to a buffer. Not a stable interface.
#[doc(hidden)]
pub type EntryEncoder = fn(&mut Vec<u8>, &Text, &Value) -> Result<()>;

/// The entries that a stage has [handed over](StageState::hand_over), in their order. Not a stable interface.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct HandedEntries {
    /// Each key with what it is set to.
    pub entries: Vec<(Text, HandedValue)>,
    /// The stored forms of the encoded entries.
    pub bytes: Vec<u8>,
}

/// The content of one such entry. Not a stable interface.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub enum HandedValue {
    /// The entry is at this place in [`HandedEntries::bytes`].
    Encoded(Range<usize>),
    /// A value that was not encoded, or the removal of the entry.
    Plain(Option<Value>),
}

/// A key-value store for the state of a source or stage. A flow with durable links checkpoints its changes together
/// with the node's position, and restores it after a crash. Each item therefore affects the state exactly once.
#[derive(Clone, Debug, Default)]
pub struct StageState {
    entries: HashMap<Text, Value>,
    changed: HashSet<Text>,
    /// The entries that were handed over since the last checkpoint, before any change in `changed`.
    handed_over: HandedEntries,
    /// Set by a flow that saves the state.
    encoder: Option<EntryEncoder>,
}

impl StageState {
    /// Returns the value of `key`.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.entries.get(key)
    }

    /// Sets `key` to `value`, replacing any previous value.
    pub fn set(&mut self, key: impl Into<Text>, value: impl Into<Value>) {
        let key = key.into();
        self.entries.insert(key.clone(), value.into());
        self.changed.insert(key);
    }

    /// Removes `key` and returns its value.
    pub fn remove(&mut self, key: &str) -> Option<Value> {
        let (key, value) = self.entries.remove_entry(key)?;
        self.changed.insert(key);
        Some(value)
    }

    /// Sets or removes an entry that the stage has in a form of its own, and reads only when it
    /// [resumes](super::Stage::resume). The entry goes to the next checkpoint without staying here, so a large state is not
    /// in memory twice. Not a stable interface.
    #[doc(hidden)]
    pub fn hand_over(&mut self, key: Text, value: Option<Value>) {
        self.entries.remove(&key);
        if !self.changed.is_empty() {
            self.changed.remove(&key);
        }

        // Freeing each value at once is much cheaper than freeing a batch of them later.
        let HandedEntries { entries, bytes } = &mut self.handed_over;
        if let (Some(encode), Some(value)) = (self.encoder, &value) {
            let start = bytes.len();
            if encode(bytes, &key, value).is_ok() {
                entries.push((key, HandedValue::Encoded(start..bytes.len())));
                return;
            }
        }
        entries.push((key, HandedValue::Plain(value)));
    }

    /// Returns the entries that were [handed over](Self::hand_over) since the last call, which precede all other changes.
    /// Later ones are encoded with `encoder`, and only this function returns those.
    #[doc(hidden)]
    pub fn take_handed_over(&mut self, encoder: EntryEncoder) -> HandedEntries {
        self.encoder = Some(encoder);
        std::mem::take(&mut self.handed_over)
    }

    /// Sets or removes a saved entry without counting that as a change. Flows use it; a stage has no reason to.
    #[doc(hidden)]
    pub fn restore(&mut self, key: &Text, value: Option<Value>) {
        match value {
            Some(value) => self.entries.insert(key.clone(), value),
            None => self.entries.remove(key),
        };
    }

    /// Iterates over all entries, in any order.
    pub fn iter(&self) -> impl Iterator<Item = (&Text, &Value)> {
        self.entries.iter()
    }

    /// Returns the number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether there are no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Discards the record of changes, for a flow that does not save them.
    #[doc(hidden)]
    pub fn forget_changes(&mut self) {
        self.changed.clear();
        self.handed_over = HandedEntries::default();
    }

    /// Counts every entry as changed, for a flow that starts to save them.
    #[doc(hidden)]
    pub fn mark_all_changed(&mut self) {
        self.changed.extend(self.entries.keys().cloned());
    }

    /// Returns the entries that changed since the last call. Removed entries have the value `None`.
    pub fn take_changes(&mut self) -> Vec<(Text, Option<Value>)> {
        let mut changes = Vec::new();
        for (key, handed) in std::mem::take(&mut self.handed_over).entries {
            if let HandedValue::Plain(value) = handed {
                changes.push((key, value));
            }
        }

        for key in self.changed.drain() {
            let value = self.entries.get(&key).cloned();
            changes.push((key, value));
        }
        changes
    }
}

/// Restores saved entries. None of them counts as changed.
impl FromIterator<(Text, Value)> for StageState {
    fn from_iter<T: IntoIterator<Item = (Text, Value)>>(entries: T) -> Self {
        Self { entries: entries.into_iter().collect(), ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn take_changes_reports_each_change_once_and_removals_as_none() {
        let mut state: StageState = [("a".into(), 1.into()), ("b".into(), 2.into())].into_iter().collect();
        assert_eq!(state.take_changes(), []);
        state.set("a", 3);
        state.set("a", 4);
        assert_eq!((state.remove("b"), state.remove("c")), (Some(2.into()), None));
        let mut changes = state.take_changes();
        changes.sort_by(|a, b| a.0.cmp(&b.0));
        assert_eq!(changes, [("a".into(), Some(4.into())), ("b".into(), None)]);
        assert_eq!(state.take_changes(), []);
    }
}
