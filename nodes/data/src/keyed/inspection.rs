//! Shows the keys of a keyed stage to operators, and hands the stage to the next version of its flow.

use std::collections::BTreeMap;

use kailash_core::{
    Result, Text, Value,
    exec::Timestamp,
    node::{Context, KeyState, KeyedState},
};

use super::{Key, KeyedLogic, stage::KeyedStage};

impl<L: KeyedLogic> KeyedState for KeyedStage<L> {
    fn for_each_key(&self, visit: &mut dyn FnMut(Value)) {
        for key in self.table.keys() {
            visit(key.to_value());
        }
    }

    fn describe(&self, key: &Value) -> Option<KeyState> {
        let own_key = Key::new(key.clone()).ok()?;
        let (state, due) = self.table.get(&own_key)?;

        let times = self.emitted.for_times(self.timeline.offset_of(&own_key).shift);
        let due = due.map(|due| Timestamp::from_unix_micros(due - times.skew - times.shift));
        Some(KeyState::new(key.clone(), self.table.logic.describe(state, &times), due))
    }

    fn count_by_state(&self) -> BTreeMap<Text, u64> {
        let mut counts = BTreeMap::new();
        for name in self.table.states().map_while(|state| self.table.logic.name_of(state)) {
            *counts.entry(name.clone()).or_default() += 1;
        }
        counts
    }

    fn forget(&mut self, key: &Value, cx: &Context) -> Result<bool> {
        let key = Key::new(key.clone())?;
        let had_state = self.table.remove(&key);
        let had_clock = self.timeline.forget(&key);
        self.list_alarms(cx);
        self.save(cx)?;
        Ok(had_state || had_clock)
    }

    fn take_over(&mut self, saves: bool, cx: &Context) -> Result<()> {
        self.continue_after_pause(saves, cx)
    }
}
