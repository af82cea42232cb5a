//! The states of a node's keys, as entries of the `StageState`.

use kailash_core::{
    Error, ErrorKind, FormatVersion, Result, Retry, Text, Value, from_value, node::StageState,
};
use kailash_nodes_kit::key::KeyReader;

/// The format of the entries: one for each key, under its JSON. It also covers the pickles in `harness/state.py`.
const FORMAT: FormatVersion = FormatVersion::new(1, 0);
/// The entry with the format. Its name is not JSON, so no key has it.
const FORMAT_ENTRY: &str = "format";

/// The state of each key.
#[derive(Default)]
pub(crate) struct KeyStates(pub(super) StageState);

impl KeyStates {
    /// The key of all items of a node that has no `key`.
    pub(super) const ONLY_KEY: &str = "null";

    pub(crate) fn get(&self, key: &str) -> Option<&Value> {
        self.0.get(key)
    }

    /// Refuses states that a later release has stored.
    pub(super) fn check_format(&self) -> Result<()> {
        self.0.get(FORMAT_ENTRY).map_or(Ok(()), |stored| FORMAT.check(from_value(stored)?))
    }

    /// Returns the key of `item`, unless it would exceed `max_keys`.
    pub(super) fn key_of(&self, item: &Value, reader: &KeyReader, max_keys: usize) -> Result<Text> {
        if reader.is_empty() {
            return Ok(Self::ONLY_KEY.into());
        }
        let key = reader.read(item)?.to_value().to_json()?;
        if self.0.len() <= max_keys || self.get(&key).is_some() {
            return Ok(key.into());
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
                if self.0.get(FORMAT_ENTRY).is_none() {
                    self.0.set(FORMAT_ENTRY, FORMAT.to_string());
                }
                self.0.set(key, state);
            }
        }
    }
}
