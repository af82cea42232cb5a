//! The states of a node's keys, as entries of the `StageState`.

use std::collections::HashMap;

use kailash_core::{
    Error, ErrorKind, FormatVersion, Result, Retry, Text, Value, from_value, node::is_runtime_entry,
};
use kailash_nodes_kit::key::{Key, KeyEntries, KeyReader};

/// The format of the entries: one for each key, under its JSON. It also covers the pickles in `harness/state.py`.
const FORMAT: FormatVersion = FormatVersion::new(1, 0);
/// The entry with the format. Its name is not JSON, so no key has it.
const FORMAT_ENTRY: &str = "format";

/// The state of each key.
#[derive(Default)]
pub(crate) struct KeyStates(pub(super) KeyEntries);

impl KeyStates {
    /// The key of all items of a node that has no `key`.
    pub(super) const ONLY_KEY: &str = "null";

    pub(crate) fn get(&self, key: &str) -> Option<&Value> {
        self.0.state.get(key)
    }

    /// Returns the keys that have a state, in a stable order.
    pub(super) fn keys(&self) -> Vec<Text> {
        let mut keys: Vec<Text> = self.0.state.iter().map(|(key, _)| key.clone()).collect();
        keys.retain(|key| key != FORMAT_ENTRY && !is_runtime_entry(key));
        keys.sort_unstable();
        keys
    }

    /// Refuses states that a later release has stored.
    pub(super) fn check_format(&self) -> Result<()> {
        self.get(FORMAT_ENTRY).map_or(Ok(()), |stored| FORMAT.check(from_value(stored)?))
    }

    /// Returns the key of `item`, unless it would exceed `max_keys` or the budget. `in_batch` collects the keys of a batch, so that the
    /// spellings of a key that has no state yet get one name too.
    pub(super) fn key_of(
        &mut self,
        item: &Value,
        reader: &KeyReader,
        max_keys: usize,
        in_batch: &mut HashMap<Key, Text>,
    ) -> Result<Text> {
        if reader.is_empty() {
            return Ok(Self::ONLY_KEY.into());
        }
        let key = reader.read(item)?;
        if let Some(name) = in_batch.get(&key) {
            return Ok(name.clone());
        }

        let name = self.0.claim(&key.to_value())?;
        if self.get(&name).is_none() {
            self.check_new_key(&name, max_keys)?;
        }

        in_batch.insert(key, name.clone());
        Ok(name)
    }

    /// Only the key can be refused. The size of its state is known once the code has run, with its side effects.
    fn check_new_key(&self, name: &str, max_keys: usize) -> Result<()> {
        if self.0.count() <= max_keys {
            return self.0.check_room(name, &Value::Null);
        }
        Err(Error::new(ErrorKind::Limit, "state.keys", format!("the node has {max_keys} keys already"))
            .with_retry(Retry::Never)
            .with_hint("raise `max_keys`, or choose a `key` with fewer values"))
    }

    /// Stores the states that have changed, so that a checkpoint writes no others.
    pub(super) fn update(&mut self, states: Vec<(Text, Value)>) {
        for (key, state) in states {
            if state.is_null() {
                self.0.remove(&key);
            } else if self.get(&key) != Some(&state) {
                if self.get(FORMAT_ENTRY).is_none() {
                    self.0.set(FORMAT_ENTRY.into(), FORMAT.to_string());
                }
                self.0.set(key, state);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;
    use kailash_nodes_kit::key::KeyConfig;

    use super::*;

    fn names(states: &mut KeyStates, keys: &Value) -> Vec<Text> {
        let reader = KeyReader::new(Some(&KeyConfig::One("item".to_owned()))).unwrap();
        let mut in_batch = HashMap::new();
        let keys = keys.as_list().unwrap().iter();
        keys.map(|key| states.key_of(key, &reader, 10, &mut in_batch).unwrap()).collect()
    }

    #[test]
    fn spellings_of_a_key_share_a_state_within_a_batch_and_after_it() {
        let mut states = KeyStates::default();
        assert_eq!(
            names(&mut states, &value!([1, "1", "2", 2.0, "01"])),
            ["1", "1", "\"2\"", "\"2\"", "\"01\""]
        );

        states.update(vec![("1".into(), value!(5)), ("\"2\"".into(), value!(5))]);
        assert_eq!(names(&mut states, &value!(["1", 2])), ["1", "\"2\""]);
    }

    #[test]
    fn states_beyond_the_budget_refuse_only_new_keys() {
        let reader = KeyReader::new(Some(&KeyConfig::One("item".to_owned()))).unwrap();
        let mut states = KeyStates::default();
        states.0.join_budget(&kailash_nodes_kit::testing::flow_context_with_memory(1000));
        states.update(vec![("1".into(), value!("a".repeat(1000)))]);

        let mut key_of = |item| states.key_of(&item, &reader, 10, &mut HashMap::new());
        assert!(key_of(value!(1)).is_ok());
        assert_eq!(key_of(value!(2)).unwrap_err().code(), "flow.memory");
    }
}
