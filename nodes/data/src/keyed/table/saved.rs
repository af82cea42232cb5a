//! The states of all keys as entries of the `StageState`.

use kailash_core::{Error, Result, Text, Value, data_warnings, node::StageState};
use kailash_nodes_kit::key::FormerKeys;

use super::{KeyEntry, KeyTable, find};
use crate::keyed::{Key, KeyedLogic, Micros, StateConverter, logic::short_text, timeline::Timeline};

/// The prefixes of the state keys. The JSON of a key follows them.
pub(in crate::keyed) const KEY_PREFIX: &str = "key/";
pub(in crate::keyed) const SNAPSHOT_PREFIX: &str = "snapshot/";
/// The prefix before the entries of a state that another spelling of its key has replaced.
const REPLACED_PREFIX: &str = "replaced/";

/// The state of a key as it was read.
struct StoredKey<S> {
    key: Key,
    /// What follows the prefix in the names of its entries. Spaces at the end keep two entries of one spelling apart.
    json: String,
    seen: Micros,
    state: S,
}

impl<L: KeyedLogic> KeyTable<L> {
    /// Hands the changed keys to the next checkpoint of `state`. Returns whether there were any.
    pub(in crate::keyed) fn save(&mut self, state: &mut StageState) -> Result<bool> {
        self.write_changes(state, StageState::hand_over)
    }

    /// Passes the entry of each changed key to `write`. Snapshots stay in `state`, because a logic returns each only once.
    fn write_changes(
        &mut self,
        state: &mut StageState,
        write: fn(&mut StageState, Text, Option<Value>),
    ) -> Result<bool> {
        let Some(changed) = &mut self.changed else { return Ok(false) };
        let has_changes = !changed.is_empty() || !self.removed.is_empty();

        let mut name = String::new();
        for key in self.removed.drain(..) {
            write(state, entry_name(&mut name, KEY_PREFIX, &key)?.into(), None);
            state.remove(entry_name(&mut name, SNAPSHOT_PREFIX, &key)?);
        }
        for (index, key) in changed.iter() {
            let found = find(&self.entries, key, *index).and_then(|index| self.entries.get_index_mut(index));
            let Some((key, KeyEntry { state: Some(own), seen, is_changed, .. })) = found else { continue };
            *is_changed = false;

            if let Some(snapshot) = self.logic.take_snapshot(own)? {
                state.set(entry_name(&mut name, SNAPSHOT_PREFIX, key)?, snapshot);
            }
            let entry = Value::list(vec![(*seen).into(), self.logic.encode(own)?]);
            write(state, entry_name(&mut name, KEY_PREFIX, key)?.into(), Some(entry));
        }
        changed.clear();
        Ok(has_changes)
    }

    pub(in crate::keyed) fn has_saved_keys(state: &StageState) -> bool {
        state.iter().any(|(name, _)| name.starts_with(KEY_PREFIX))
    }

    /// Converts the saved keys in `state`. Returns `None`, and changes nothing, if one cannot be converted.
    pub(in crate::keyed) fn convert(state: &mut StageState, convert: &StateConverter) -> Option<()> {
        let mut converted = Vec::new();
        for (name, stored) in state.iter().filter(|(name, _)| name.starts_with(KEY_PREFIX)) {
            let [seen, own] = stored.as_list()? else { return None };
            converted.push((name.clone(), Value::list(vec![seen.clone(), convert(own)?])));
        }

        for (name, value) in converted {
            state.set(name, value);
        }
        Some(())
    }

    /// Records changes from now on, and counts all keys as changed, because none is saved yet.
    pub(in crate::keyed) fn start_saving(&mut self) {
        for entry in self.entries.values_mut() {
            entry.is_changed = true;
        }
        self.changed = Some(self.entries.keys().cloned().enumerate().collect());
    }

    /// Reads the keys in `state`, and records changes from now on.
    pub(in crate::keyed) fn restore(
        &mut self,
        state: &mut StageState,
        timeline: &mut Timeline,
    ) -> Result<()> {
        let has_former_keys = FormerKeys::are_in(state);
        let mut spellings = Vec::new();
        for (name, stored) in state.iter() {
            let Some(json) = name.strip_prefix(KEY_PREFIX) else { continue };
            let key = Key::new(Value::from_json(json)?)?;
            let (seen, own) = self.decode(json, stored, state)?;
            // 0.2.0 has named the clock of a key by its coarse form.
            if has_former_keys && let Some(coarse) = key.coarse() {
                timeline.rename(&coarse, &key);
            }

            if self.contains(&key) || json.ends_with(' ') {
                spellings.push(StoredKey { key, json: json.to_owned(), seen, state: own });
            } else {
                timeline.adopt(&key, seen);
                self.insert(&key, own, seen, timeline);
            }
        }

        self.changed = Some(Vec::new());
        for stored in spellings {
            let StoredKey { key, json, seen, state: own } = self.unite(stored, state)?;
            // The next save writes the state itself under the usual name, but its snapshot only if that has changed.
            state.remove(&format!("{KEY_PREFIX}{json}"));
            if let Some(snapshot) = state.remove(&format!("{SNAPSHOT_PREFIX}{json}")) {
                state.set(format!("{SNAPSHOT_PREFIX}{}", key.to_value().to_json()?), snapshot);
            }

            timeline.adopt(&key, seen);
            self.insert(&key, own, seen, timeline);
            // A third spelling of the key reads this entry.
            self.write_changes(state, write_readable)?;
        }

        self.read_former_keys(state);
        Ok(())
    }

    /// Returns the time of the last item and the state of the key `json`.
    fn decode(&self, json: &str, stored: &Value, state: &StageState) -> Result<(Micros, L::State)> {
        let entry = match (stored.as_list(), state.get(&format!("{SNAPSHOT_PREFIX}{json}"))) {
            (Some([seen, own]), None) => seen.as_i64().zip(self.logic.decode(own)),
            (Some([seen, own]), Some(snapshot)) => {
                seen.as_i64().zip(self.logic.decode_with_snapshot(own, snapshot)?)
            }
            _ => None,
        };
        entry.ok_or_else(|| {
            let own = stored.as_list().and_then(<[Value]>::last);
            let misfit = own.and_then(|own| self.logic.explain_misfit(json, own));
            misfit.unwrap_or_else(|| Error::internal(format!("cannot decode the state of the key {json}")))
        })
    }

    /// Takes another spelling of the `stored` key out of the table, such as 1 for "1", and returns one state for both. If the
    /// logic cannot merge them, the newer one continues, and the entries of the other stay in `state` under other names.
    fn unite(&mut self, stored: StoredKey<L::State>, state: &mut StageState) -> Result<StoredKey<L::State>> {
        let Some((key, KeyEntry { state: Some(own), seen, timer, weight, .. })) =
            self.entries.swap_remove_entry(&stored.key)
        else {
            return Ok(stored);
        };
        self.timers.cancel(timer, key.clone());
        self.bytes -= u64::from(weight) * super::BYTE_UNIT;

        // The spelling decides between equal times, because the order of the stored entries is random.
        let json = key.to_value().to_json()?;
        let mut both = [stored, StoredKey { key, json, seen, state: own }];
        both.sort_by(|one, other| (one.seen, &one.json).cmp(&(other.seen, &other.json)));
        let [older, mut newer] = both;

        let is_merged = self.logic.merge(&mut newer.state, older.state);
        for prefix in [KEY_PREFIX, SNAPSHOT_PREFIX] {
            let name = format!("{prefix}{}", older.json);
            let Some(entry) = state.remove(&name).filter(|_| !is_merged) else { continue };
            if prefix == KEY_PREFIX {
                warn_of_spellings(older.json.trim_end(), &newer.key, &entry);
            }
            state.set(format!("{REPLACED_PREFIX}{name}"), entry);
        }
        Ok(newer)
    }
}

/// Returns the name of an entry of `key`, which it builds in `buffer`.
fn entry_name<'b>(buffer: &'b mut String, prefix: &str, key: &Key) -> Result<&'b str> {
    buffer.clear();
    buffer.push_str(prefix);
    key.write_json(buffer)?;
    Ok(buffer)
}

fn write_readable(state: &mut StageState, name: Text, entry: Option<Value>) {
    match entry {
        Some(entry) => state.set(name, entry),
        None => drop(state.remove(&name)),
    }
}

/// `stored` is the entry of the key `json`, in whose place the state of `kept` continues.
fn warn_of_spellings(json: &str, kept: &Key, stored: &Value) {
    data_warnings::record("state.spellings", || {
        let kept = kept.to_value().to_json().unwrap_or_default();
        let own = stored.as_list().and_then(<[Value]>::last).cloned().unwrap_or_default();
        let message = format!(
            "the keys {json} and {kept} are one key, and only the newer state continues; that of {json} was {}",
            short_text(&own)
        );
        Error::invalid("state.spellings", message).with_hint("check the results for this key")
    });
}
