//! Saves the state of a keyed stage, and continues from it after a restart or a change of the flow.

use std::collections::HashSet;

use kailash_core::{Error, Result, Value, data_warnings::reporting, node::Context};

use super::{Key, KeyedLogic, stage::KeyedStage, table::KeyTable, timeline::Timeline, wakes::RESTART_GRACE};

/// The state keys beside those of the table and the timeline.
const SETTINGS_KEY: &str = "settings";
/// The keys that existed before their first item, according to the settings of the last start.
const INITIAL_KEY: &str = "initial";

impl<L: KeyedLogic> KeyedStage<L> {
    /// Returns what must be the same for the saved keys to mean the same.
    fn settings(&self) -> Value {
        let key_count = self.keys[0].names().len();
        Value::list(vec![
            self.table.logic.settings(),
            self.timeline.has_event_time().into(),
            key_count.into(),
        ])
    }

    fn key_sources(&self) -> Value {
        let expressions = self.keys.iter().flat_map(|reader| reader.expressions());
        expressions.map(|expression| Value::from(expression.source().clone())).collect()
    }

    /// Converts the saved keys to `settings`, if the logic can.
    fn convert_keys(&mut self, settings: &Value) -> Option<()> {
        let (stored_logic, stored_rest) = self.state.get(SETTINGS_KEY)?.as_list()?.split_first()?;
        if Some(stored_rest) != settings.as_list()?.get(1..) {
            return None;
        }
        let convert = self.table.logic.converter(stored_logic)?;
        KeyTable::<L>::convert(&mut self.state, &convert)
    }

    /// Forgets the keys that the settings no longer expect, and starts to expect their new ones.
    fn update_initial_keys(&mut self) -> Result<()> {
        let reached = self.timeline.reached();
        let initial = self.table.logic.initial(reached.unwrap_or_default());
        let listed: Value = initial.iter().map(|(key, _)| key.to_value()).collect();
        let stored = self.state.get(INITIAL_KEY).cloned().unwrap_or_else(|| Value::list(Vec::new()));
        if stored == listed {
            return Ok(());
        }

        let stored = stored.as_list().unwrap_or_default().iter().cloned().map(Key::new);
        let mut former = stored.collect::<Result<HashSet<Key>>>()?;
        for (key, state) in initial {
            // Without event time, every start adds them. With it, the first item does, unless it has already come.
            if !former.remove(&key)
                && let Some(reached) = reached
            {
                self.table.insert(&key, state, reached, &self.timeline);
            }
        }
        for key in &former {
            self.table.remove(key);
        }
        self.state.set(INITIAL_KEY, listed);
        Ok(())
    }

    /// Continues from the state that a checkpoint has saved.
    pub(super) fn restore(&mut self, cx: &Context) -> Result<()> {
        let settings = self.settings();
        let has_keys = KeyTable::<L>::has_saved_keys(&self.state);
        if self.state.get(SETTINGS_KEY) != Some(&settings) {
            if !has_keys {
                Timeline::erase(&mut self.state);
            } else if self.convert_keys(&settings).is_none() {
                let message = "the stored state belongs to another node type, or to other settings";
                return Err(Error::invalid("flow.state", message).with_hint(
                    "start the flow with its previous settings, or raise the node's `flow.state_version`",
                ));
            }
            self.state.set(SETTINGS_KEY, settings);
        }

        let key_sources = self.key_sources();
        self.table.timers.restore_clock(&self.state, cx.clock());
        self.timeline.restore(&mut self.state, key_sources)?;
        reporting(cx, || self.table.restore(&mut self.state, &mut self.timeline))?;
        self.is_saved = true;
        self.has_ledger = true;
        self.update_initial_keys()?;

        let now = self.read_clock(cx);
        if has_keys {
            self.quiet_until = now.steady + RESTART_GRACE;
        }
        self.save(cx)
    }

    /// Continues after a pause of the flow, in which no item could come. If it `saves`, its ledger gets all keys.
    pub(super) fn continue_after_pause(&mut self, saves: bool, cx: &Context) -> Result<()> {
        let had_ledger = std::mem::replace(&mut self.has_ledger, saves);
        if saves && !had_ledger {
            let key_sources = self.key_sources();
            self.is_saved = true;
            self.table.start_saving();
            self.timeline.start_saving(&mut self.state, key_sources)?;
            self.state.set(SETTINGS_KEY, self.settings());
            self.update_initial_keys()?;
        }

        // A new version of the flow has a budget of its own.
        self.join_budget(cx);

        let now = self.read_clock(cx);
        self.timeline.start(&now);
        // The flow or the node may have another name now.
        self.list_alarms(cx);
        self.quiet_until = now.steady + RESTART_GRACE;
        self.save(cx)
    }

    pub(super) fn save(&mut self, cx: &Context) -> Result<()> {
        if self.is_saved && (self.table.save(&mut self.state)? || self.timeline.has_event_time()) {
            self.timeline.save(&mut self.state)?;
            self.table.timers.save_clock(&mut self.state, cx.clock());
        }
        Ok(())
    }
}
