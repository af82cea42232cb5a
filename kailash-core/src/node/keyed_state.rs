//! The keys of an open stage, which operators can list and reset while its flow runs.

use std::collections::BTreeMap;

use super::Context;
use crate::{Result, Text, Value, exec::Timestamp};

/// What a stage holds for one key.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct KeyState {
    /// The key.
    pub key: Value,
    /// Its state, in a form that people can read.
    pub state: Value,
    /// When its next timer is due, in the time of the items if they bring one.
    pub due: Option<Timestamp>,
}

impl KeyState {
    /// Describes a key.
    #[must_use]
    pub fn new(key: Value, state: Value, due: Option<Timestamp>) -> Self {
        Self { key, state, due }
    }
}

/// A stage that has a state for each key, and holds nothing else of its flow, such as a [`Context`] or a process.
///
/// A new version of the flow takes over such a stage as it is, unless it changes the node.
pub trait KeyedState: Send {
    /// Calls `visit` with each key, in any order.
    fn for_each_key(&self, visit: &mut dyn FnMut(Value));

    /// Returns what the stage holds for `key`, if anything.
    fn describe(&self, key: &Value) -> Option<KeyState>;

    /// Returns the number of keys in each state, if the states have names, as those of a state machine do.
    fn count_by_state(&self) -> BTreeMap<Text, u64> {
        BTreeMap::new()
    }

    /// Deletes the state and the timers of `key`, without emitting anything. Returns whether it had any.
    ///
    /// # Errors
    /// The state cannot be updated.
    fn forget(&mut self, key: &Value, cx: &Context) -> Result<bool>;

    /// Called in place of [`Stage::resume`](super::Stage::resume) when the stage continues in a new version of its
    /// flow. If that version `saves` the state, [`Stage::state`](super::Stage::state) must be complete afterwards.
    ///
    /// # Errors
    /// The state cannot be updated.
    fn take_over(&mut self, _saves: bool, _cx: &Context) -> Result<()> {
        Ok(())
    }
}
