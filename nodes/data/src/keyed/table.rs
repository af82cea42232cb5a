//! The states of all keys with their timers. It has no clock and does no I/O.

use std::collections::HashSet;

use indexmap::IndexMap;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Value,
    node::{StageState, Timers},
};

use super::{Emitted, Event, Key, KeyedLogic, Micros, StateConverter};

/// The prefixes of the state keys. The JSON of a key follows them.
pub(super) const KEY_PREFIX: &str = "key/";
pub(super) const SNAPSHOT_PREFIX: &str = "snapshot/";
const NEVER: Micros = Micros::MAX;

struct KeyEntry<S> {
    /// `None` only during a call of the logic.
    state: Option<S>,
    /// The time of the last item.
    seen: Micros,
    /// The due time of the key's one timer. It may be too early, because moving it for each item would be slow.
    timer: Micros,
}

/// The states of a keyed node.
pub(super) struct KeyTable<L: KeyedLogic> {
    pub(super) logic: L,
    /// Dense, so that spare capacity costs little, and keys that report in turn lie side by side.
    entries: IndexMap<Key, KeyEntry<L::State>>,
    pub(super) timers: Timers<Key>,
    expire: Option<Micros>,
    max_keys: usize,
    /// The keys that have changed since the last save. `None` if nothing is saved.
    changed: Option<HashSet<Key>>,
}

impl<L: KeyedLogic> KeyTable<L> {
    pub(super) fn new(logic: L, expire: Option<Micros>, max_keys: usize) -> Self {
        Self { logic, entries: IndexMap::new(), timers: Timers::default(), expire, max_keys, changed: None }
    }

    /// Adds `key` with `state`, unless it has one.
    pub(super) fn insert(&mut self, key: &Key, state: L::State, seen: Micros) {
        let entry = self.entries.entry(key.clone());
        let index = entry.index();
        entry.or_insert(KeyEntry { state: Some(state), seen, timer: NEVER });
        self.settle(index);
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.entries.keys()
    }

    /// Returns the state of `key`, and when it is next due or expires.
    pub(super) fn get(&self, key: &Key) -> Option<(&L::State, Option<Micros>)> {
        let entry = self.entries.get(key)?;
        let state = entry.state.as_ref()?;
        let expiry = self.expire.map(|expire| entry.seen + expire);
        Some((state, self.logic.due(state).into_iter().chain(expiry).min()))
    }

    /// Removes `key` with its timer. Returns whether it had a state.
    pub(super) fn remove(&mut self, key: &Key) -> bool {
        let Some((index, _, entry)) = self.entries.get_full_mut(key) else { return false };
        entry.state = None;
        self.settle(index);
        true
    }

    /// Passes an item to the logic.
    ///
    /// # Errors
    /// Those of the logic; code `state.keys` for a new key beyond the limit.
    pub(super) fn add(&mut self, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        let count = self.entries.len();
        let Some((index, _, entry)) = self.entries.get_full_mut(event.key) else {
            if count >= self.max_keys {
                let error = Error::new(
                    ErrorKind::Limit,
                    "state.keys",
                    format!("there are more than {} keys", self.max_keys),
                );
                return Err(error
                    .with_retry(Retry::Never)
                    .with_hint("choose a key with fewer values, set `expire`, or raise `max_keys`"));
            }
            let mut slot = None;
            self.logic.on_item(&mut slot, event, out)?;
            slot.into_iter().for_each(|state| self.insert(event.key, state, event.time));
            return Ok(());
        };
        self.logic.on_item(&mut entry.state, event, out)?;
        entry.seen = entry.seen.max(event.time);
        self.settle(index);
        Ok(())
    }

    /// Records a change of the key at `index`: removes it if it has no state, or else makes sure that its timer is early
    /// enough.
    fn settle(&mut self, index: usize) {
        let Some((key, entry)) = self.entries.get_index_mut(index) else { return };
        if let Some(changed) = &mut self.changed {
            changed.insert(key.clone());
        }
        let expiry = self.expire.map_or(NEVER, |expire| entry.seen + expire);
        let due = entry.state.as_ref().map(|state| self.logic.due(state).unwrap_or(NEVER).min(expiry));
        if due.is_some_and(|due| due >= entry.timer) {
            return;
        }
        if entry.timer != NEVER {
            self.timers.cancel(entry.timer, key.clone());
        }
        match due {
            Some(due) => {
                self.timers.set(due, key.clone());
                entry.timer = due;
            }
            None => drop(self.entries.swap_remove_index(index)),
        }
    }

    /// Fires the first timer if it is due at `now`. Returns whether there was one.
    pub(super) fn fire_next(&mut self, now: Micros, out: &mut Emitted) -> bool {
        let Some((due, key)) = self.timers.pop_due(now) else { return false };
        let Some((index, _, entry)) = self.entries.get_full_mut(&key) else { return true };
        entry.timer = NEVER;
        if entry.state.as_ref().and_then(|state| self.logic.due(state)).is_some_and(|own| own <= due) {
            self.logic.on_timer(&mut entry.state, &key, now, out);
        } else if let Some(state) =
            entry.state.take_if(|_| self.expire.is_some_and(|expire| entry.seen + expire <= due))
        {
            self.logic.on_end(state, &key, out);
        }
        self.settle(index);
        true
    }

    /// Removes all keys, and returns them with their states in the order in which they must end.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = (Key, L::State)> + use<L> {
        let entries = std::mem::take(&mut self.entries);
        let sorted =
            entries.sorted_unstable_by(|a, first, b, second| (first.timer, a).cmp(&(second.timer, b)));
        sorted.filter_map(|(key, entry)| Some((key, entry.state?)))
    }

    /// Writes the changed keys to `state`. Returns whether there were any.
    pub(super) fn save(&mut self, state: &mut StageState) -> Result<bool> {
        let Some(changed) = self.changed.as_mut().filter(|changed| !changed.is_empty()) else {
            return Ok(false);
        };
        for key in changed.drain() {
            let json = key.to_value().to_json()?;
            let name = format!("{KEY_PREFIX}{json}");
            let snapshot_name = || format!("{SNAPSHOT_PREFIX}{json}");
            let Some(KeyEntry { state: Some(own), seen, .. }) = self.entries.get_mut(&key) else {
                state.remove(&name);
                state.remove(&snapshot_name());
                continue;
            };
            if let Some(snapshot) = self.logic.take_snapshot(own)? {
                state.set(snapshot_name(), snapshot);
            }
            state.set(name, Value::list(vec![(*seen).into(), self.logic.encode(own)?]));
        }
        Ok(true)
    }

    pub(super) fn has_saved_keys(state: &StageState) -> bool {
        state.iter().any(|(name, _)| name.starts_with(KEY_PREFIX))
    }

    /// Converts the saved keys in `state`. Returns `None`, and changes nothing, if one cannot be converted.
    pub(super) fn convert(state: &mut StageState, convert: &StateConverter) -> Option<()> {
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
    pub(super) fn start_saving(&mut self) {
        self.changed = Some(self.entries.keys().cloned().collect());
    }

    /// Reads the keys in `state`, and records changes from now on.
    pub(super) fn restore(&mut self, state: &StageState) -> Result<()> {
        for (name, stored) in state.iter() {
            let Some(key) = name.strip_prefix(KEY_PREFIX) else { continue };
            let entry = match (stored.as_list(), state.get(&format!("{SNAPSHOT_PREFIX}{key}"))) {
                (Some([seen, own]), None) => seen.as_i64().zip(self.logic.decode(own)),
                (Some([seen, own]), Some(snapshot)) => {
                    seen.as_i64().zip(self.logic.decode_with_snapshot(own, snapshot)?)
                }
                _ => None,
            };
            let (seen, own) =
                entry.ok_or_else(|| Error::internal(format!("cannot decode the state of the key {key}")))?;
            self.insert(&Key::new(Value::from_json(key)?)?, own, seen);
        }
        self.changed = Some(HashSet::new());
        Ok(())
    }
}
