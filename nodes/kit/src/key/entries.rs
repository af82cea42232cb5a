//! A saved state with one entry for each key, which is named by the JSON of that key.

use std::collections::HashMap;

use kailash_core::{
    Error, Reservation, Result, Size, Text, Value,
    node::{Context, StageState},
    reading::matching_form,
};

use super::{FormerKeys, Key};

/// What an entry takes beside its name and its value: its places in the table of entries and in that of changes.
const ENTRY_OVERHEAD_BYTES: u64 = 80;

/// The entries of a stage by key. An entry keeps the spelling of the first item, and every spelling finds it.
#[derive(Default)]
pub struct KeyEntries {
    /// Change it only through [`KeyEntries::set`] and [`KeyEntries::remove`], or call [`KeyEntries::take_over`] afterwards.
    pub state: StageState,
    /// The names that are not in matching form, by the JSON of that form.
    respelled: HashMap<String, Text>,
    former: FormerKeys,
    /// The part of the budget that the entries take, once they have joined one.
    memory: Option<Reservation>,
}

impl KeyEntries {
    /// Counts the entries in the budget of `cx`, unless they count already. Those that exist are kept, however large.
    pub fn join_budget(&mut self, cx: &Context) {
        if self.memory.is_none() {
            self.memory = Some(cx.reservation("the state of the keys"));
            self.recount();
        }
    }

    fn recount(&mut self) {
        if let Some(memory) = &mut self.memory {
            memory.set(self.state.iter().map(|(name, value)| entry_bytes(name, Some(value))).sum());
        }
    }

    /// Returns the number of entries, without the one that marks their keys as exact.
    pub fn count(&self) -> usize {
        self.state.len().saturating_sub(usize::from(self.former.is_marked()))
    }

    /// Checks that the budget has room for `value` as the entry `name`.
    pub fn check_room(&self, name: &str, value: &Value) -> Result<()> {
        let Some(memory) = &self.memory else { return Ok(()) };
        memory.check(entry_bytes(name, Some(value)).saturating_sub(entry_bytes(name, self.state.get(name))))
    }

    /// Counts `value` in place of the present entry `name`.
    fn count_change(&mut self, name: &str, value: Option<&Value>) {
        if let Some(memory) = &mut self.memory {
            let others = memory.bytes().saturating_sub(entry_bytes(name, self.state.get(name)));
            memory.set(others + entry_bytes(name, value));
        }
    }

    /// Reads the names in a restored state. Where a key has several entries, it keeps one, and returns each other value
    /// with the name of that one.
    pub fn take_over(&mut self) -> Vec<(Text, Value)> {
        let mut names = Vec::new();
        for (name, _) in self.state.iter() {
            names.extend(other_form_of(name).map(|matched| (name.clone(), matched)));
        }
        names.sort_unstable();

        self.respelled.clear();
        let mut surplus = Vec::new();
        for (name, matched) in names {
            match self.find(&matched) {
                Some(kept) => surplus.extend(self.state.remove(&name).map(|value| (kept, value))),
                None => drop(self.respelled.insert(matched, name)),
            }
        }

        let stored = self.state.iter().filter_map(|(name, _)| Key::new(Value::from_json(name).ok()?).ok());
        self.former = FormerKeys::read(&self.state, stored);

        self.recount();
        surplus
    }

    /// Like [`KeyEntries::take_over`], for values that only the user's code could unite. It warns of those that do not
    /// continue, and keeps them under names that are no key.
    pub fn take_over_or_warn(&mut self, cx: &Context) {
        for (kept, value) in self.take_over() {
            let mut name = format!("replaced/{kept}");
            while self.state.get(&name).is_some() {
                name.push(' ');
            }
            self.count_change(&name, Some(&value));
            self.state.set(name, value);

            cx.warn("state.spellings", 1, || {
                let message = format!(
                    "several spellings of the key {kept} had a state each, and only that of {kept} continues"
                );
                Error::invalid("state.spellings", message).with_hint("check the results for this key")
            });
        }
    }

    /// As [`KeyEntries::name_of`], for the `key` of an item, which may inherit the entry of a [former key](FormerKeys).
    pub fn claim(&mut self, key: &Value) -> Result<Text> {
        self.former.mark(&mut self.state);
        let name = self.name_of(key)?;

        if !self.former.is_empty()
            && let Ok(heir) = Key::new(key.clone())
            && let Some(former) = self.former.take(&heir)
            && self.state.get(&name).is_none()
            && let Some(value) = self.remove(&self.name_of(&former.to_value())?)
        {
            self.set(name.clone(), value);
        }
        Ok(name)
    }

    /// Returns the name of the entry that `key` has, or would get.
    pub fn name_of(&self, key: &Value) -> Result<Text> {
        let Some(matched) = matching_form(key) else {
            let json = key.to_json()?;
            return Ok(self.respelled.get(&json).cloned().unwrap_or_else(|| json.into()));
        };

        let json = matched.to_json()?;
        match (self.find(&json), key) {
            (Some(name), _) => Ok(name),
            (None, Value::Float(_)) => Ok(json.into()),
            (None, _) => Ok(key.to_json()?.into()),
        }
    }

    /// Sets the entry `name`, which [`KeyEntries::name_of`] has returned.
    pub fn set(&mut self, name: Text, value: impl Into<Value>) {
        if self.state.get(&name).is_none()
            && let Some(matched) = other_form_of(&name)
        {
            self.respelled.insert(matched, name.clone());
        }

        let value = value.into();
        self.count_change(&name, Some(&value));
        self.state.set(name, value);
    }

    /// Removes the entry `name`, and returns its value.
    pub fn remove(&mut self, name: &str) -> Option<Value> {
        self.count_change(name, None);
        let value = self.state.remove(name)?;
        if let Some(matched) = other_form_of(name) {
            self.respelled.remove(&matched);
        }
        Some(value)
    }

    /// Returns the name of the entry whose key has the JSON `matched` in its matching form.
    fn find(&self, matched: &str) -> Option<Text> {
        match self.state.get(matched) {
            Some(_) => Some(matched.into()),
            None => self.respelled.get(matched).cloned(),
        }
    }
}

fn entry_bytes(name: &str, value: Option<&Value>) -> u64 {
    let Some(value) = value else { return 0 };
    ENTRY_OVERHEAD_BYTES + name.len() as u64 + Size::of(value, u64::MAX).bytes
}

/// Returns the JSON of the matching form of the key in `name`, if that is not the name itself.
fn other_form_of(name: &str) -> Option<String> {
    // A flow pads a name with spaces if two replicas had it. The other tests spare a large state most of the parsing.
    let starts_number = |pair: &[u8]| matches!(pair, [b'"', b'-' | b'0'..=b'9']);
    if !name.ends_with(' ') && !name.contains('.') && !name.as_bytes().windows(2).any(starts_number) {
        return None;
    }

    let key = Value::from_json(name).ok()?;
    matching_form(&key).unwrap_or(key).to_json().ok().filter(|matched| matched != name)
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn restored(entries: &[(&str, i64)]) -> KeyEntries {
        let state = entries.iter().map(|(name, value)| (Text::from(*name), Value::Int(*value))).collect();
        KeyEntries { state, ..KeyEntries::default() }
    }

    #[test]
    fn every_spelling_finds_the_entry_of_the_first_until_it_is_removed() {
        let mut entries = KeyEntries::default();
        entries.set(entries.name_of(&value!("1")).unwrap(), 5);
        for key in [value!(1), value!(1.0), value!("1")] {
            assert_eq!(entries.name_of(&key).unwrap(), r#""1""#);
        }
        assert_eq!(entries.name_of(&value!("01")).unwrap(), r#""01""#);

        entries.remove(r#""1""#);
        assert_eq!(entries.name_of(&value!(1.0)).unwrap(), "1");
    }

    /// Returns the value that an item with `key` finds.
    fn claimed(entries: &mut KeyEntries, key: &Value) -> Option<Value> {
        let name = entries.claim(key).unwrap();
        entries.state.get(&name).cloned()
    }

    #[test]
    fn first_spelling_inherits_the_entry_of_a_former_key() {
        let mut entries =
            restored(&[(r#""1.1""#, 11), (r#""2.10""#, 21), (r#""3.10""#, 31), (r#"["a",4]"#, 4)]);
        entries.take_over();

        for (first, second, value) in [
            (value!("1.10"), value!("1.1"), 11),
            (value!(2.1), value!("2.10"), 21),
            (value!("3.10"), value!("3.1"), 31),
            (value!(["a", "4.0"]), value!(["a", 4]), 4),
        ] {
            assert_eq!(claimed(&mut entries, &first), Some(Value::Int(value)), "{first}");
            assert_eq!(claimed(&mut entries, &second), None, "{second}");
        }
        assert_eq!(entries.count(), 4);
    }

    #[test]
    fn exact_key_keeps_its_entry_after_a_restart() {
        let mut entries = KeyEntries::default();
        let name = entries.claim(&value!("1.1")).unwrap();
        entries.set(name, 5);

        let mut restarted = KeyEntries { state: entries.state, ..KeyEntries::default() };
        restarted.take_over();
        assert_eq!(claimed(&mut restarted, &value!("1.10")), None);
        assert_eq!(claimed(&mut restarted, &value!("1.1")), Some(value!(5)));
    }

    #[test]
    fn state_that_cannot_be_united_stays_stored() {
        let mut entries = restored(&[("1", 10), (r#""1""#, 20)]);
        entries.take_over_or_warn(&crate::testing::context(1));

        assert_eq!(entries.state.get("1"), Some(&value!(10)));
        assert_eq!(entries.state.get("replaced/1"), Some(&value!(20)));
    }

    #[test]
    fn stored_entries_keep_their_names() {
        let mut entries = restored(&[(r#"["a","2"]"#, 1), ("format", 1)]);
        assert_eq!(entries.take_over(), []);
        assert_eq!(entries.name_of(&value!(["a", 2])).unwrap(), r#"["a","2"]"#);
        assert_eq!(entries.state.take_changes(), []);
    }

    #[test]
    fn further_entries_of_one_key_are_returned() {
        let mut entries = restored(&[("1", 10), (r#""1""#, 20), ("1 ", 30), (r#""01""#, 40)]);
        assert_eq!(entries.take_over(), [(Text::from("1"), value!(20)), (Text::from("1"), value!(30))]);
        assert_eq!(entries.state.len(), 2);
    }

    #[test]
    fn restored_entries_count_and_only_growth_is_refused() {
        let mut entries = restored(&[("1", 10), ("2", 20)]);
        entries.join_budget(&crate::testing::flow_context_with_memory(150));

        assert!(entries.check_room("1", &value!(11)).is_ok());
        assert_eq!(entries.check_room("3", &value!(1)).unwrap_err().code(), "flow.memory");

        entries.remove("1");
        entries.remove("2");
        assert!(entries.check_room("3", &value!(1)).is_ok());
        assert!(entries.check_room("3", &value!("a".repeat(100))).is_err());
    }
}
