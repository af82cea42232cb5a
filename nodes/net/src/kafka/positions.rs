//! The offsets that a flow keeps in its state, because the brokers forget those of a group that has been empty for a week.

use std::{collections::HashMap, sync::Mutex};

use kailash_core::{Value, locks::MutexExt, node::StageState};

/// The next offset of each partition that a consumer has read or skipped.
pub(super) struct Positions {
    group: String,
    /// By their keys in the state.
    offsets: Mutex<HashMap<String, i64>>,
}

impl Positions {
    pub(super) fn load(group: &str, state: &StageState) -> Self {
        let offsets = state.iter().filter_map(|(key, offset)| Some((key.to_string(), offset.as_i64()?)));
        Self { group: group.to_owned(), offsets: Mutex::new(offsets.collect()) }
    }

    pub(super) fn store(&self, state: &mut StageState) {
        for (key, offset) in &*self.offsets.locked() {
            if state.get(key).and_then(Value::as_i64) != Some(*offset) {
                state.set(key.as_str(), *offset);
            }
        }
    }

    pub(super) fn get(&self, topic: &str, partition: i32) -> Option<i64> {
        self.offsets.locked().get(&format!("{}{partition}", self.prefix(topic))).copied()
    }

    pub(super) fn set(&self, topic: &str, partition: i32, offset: i64) {
        self.offsets.locked().insert(format!("{}{partition}", self.prefix(topic)), offset);
    }

    pub(super) fn has_topic(&self, topic: &str) -> bool {
        let prefix = self.prefix(topic);
        self.offsets.locked().keys().any(|key| key.starts_with(&prefix))
    }

    fn prefix(&self, topic: &str) -> String {
        format!("offset:{}:{topic}:", self.group)
    }
}
