//! The clocks of all keys, with their saved form.

use std::collections::HashSet;

use indexmap::IndexMap;
use kailash_core::{Result, Text, Value, node::StageState};

use super::key_clock::KeyClock;
use crate::keyed::{Key, Micros};

/// The prefix of the state entries. The JSON of a key follows it.
const CLOCK_PREFIX: &str = "clock/";

/// The number of keys without a state whose clocks are remembered.
const MAX_SPARE_CLOCKS: usize = 100_000;

/// The clocks of all keys, also of those without a state: an old item must not start one.
#[derive(Default)]
pub(super) struct ClockTable {
    clocks: IndexMap<Key, KeyClock>,
    /// The keys that have changed since the last save. `None` if nothing is saved.
    changed: Option<HashSet<Key>>,
}

impl ClockTable {
    pub(super) fn get(&self, key: &Key) -> Option<KeyClock> {
        self.clocks.get(key).copied()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Key, &KeyClock)> {
        self.clocks.iter()
    }

    pub(super) fn set(&mut self, key: &Key, clock: KeyClock) {
        self.clocks.insert(key.clone(), clock);
        self.mark_changed(key);
    }

    pub(super) fn remove(&mut self, key: &Key) -> bool {
        self.mark_changed(key);
        self.clocks.swap_remove(key).is_some()
    }

    fn mark_changed(&mut self, key: &Key) {
        if let Some(changed) = &mut self.changed {
            changed.insert(key.clone());
        }
    }

    /// Forgets the older half of the clocks whose keys have no state, once they are too many.
    pub(super) fn trim(&mut self, states: usize, has_state: impl Fn(&Key) -> bool) {
        if self.clocks.len() <= states + MAX_SPARE_CLOCKS {
            return;
        }

        let spare = self.clocks.iter().filter(|(key, _)| !has_state(key));
        let mut by_age: Vec<(Micros, Key)> =
            spare.map(|(key, clock)| (clock.position, key.clone())).collect();
        by_age.sort_unstable();
        for (_, key) in &by_age[..by_age.len() / 2] {
            self.remove(key);
        }
    }

    /// Records changes from now on, and counts all clocks as changed, because none is saved yet.
    pub(super) fn start_saving(&mut self) {
        self.changed = Some(self.clocks.keys().cloned().collect());
    }

    pub(super) fn save(&mut self, state: &mut StageState) -> Result<()> {
        for key in self.changed.iter_mut().flat_map(HashSet::drain) {
            let mut name = CLOCK_PREFIX.to_owned();
            Key::for_matching([key.to_value()])?.write_json(&mut name)?;
            state.hand_over(name.into(), self.clocks.get(&key).map(|clock| clock.encode()));
        }
        Ok(())
    }

    /// Reads the clocks in `state`, and records changes from now on.
    pub(super) fn restore(&mut self, state: &StageState) -> Result<()> {
        for (name, stored) in state.iter() {
            if let (Some(key), Some(clock)) = (name.strip_prefix(CLOCK_PREFIX), KeyClock::decode(stored)) {
                self.clocks.insert(Key::new(Value::from_json(key)?)?, clock);
            }
        }
        self.changed = Some(HashSet::new());
        Ok(())
    }

    /// Removes all clocks from `state`.
    pub(super) fn erase(state: &mut StageState) {
        let names = state.iter().map(|(name, _)| name).filter(|name| name.starts_with(CLOCK_PREFIX));
        for name in names.cloned().collect::<Vec<Text>>() {
            state.remove(&name);
        }
    }
}
