//! The state of a source or stage, which a flow can checkpoint and restore.

use std::collections::{HashMap, HashSet};

use crate::{Text, Value};

/// A key-value store for the state of a source or stage. A flow with durable links checkpoints its changes together
/// with the node's position, and restores it after a crash. Each item therefore affects the state exactly once.
#[derive(Clone, Debug, Default)]
pub struct StageState {
    entries: HashMap<Text, Value>,
    changed: HashSet<Text>,
    /// The entries that were handed over since the last checkpoint, in their order. None of them is in `entries`.
    handed_over: Vec<(Text, Option<Value>)>,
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
        self.handed_over.push((key, value));
    }

    /// Returns the entries that were [handed over](Self::hand_over) since the last call. They precede all other changes.
    #[doc(hidden)]
    pub fn take_handed_over(&mut self) -> Vec<(Text, Option<Value>)> {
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
        self.handed_over.clear();
    }

    /// Counts every entry as changed, for a flow that starts to save them.
    #[doc(hidden)]
    pub fn mark_all_changed(&mut self) {
        self.changed.extend(self.entries.keys().cloned());
    }

    /// Returns the entries that changed since the last call. Removed entries have the value `None`.
    pub fn take_changes(&mut self) -> Vec<(Text, Option<Value>)> {
        let mut changes = self.take_handed_over();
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
