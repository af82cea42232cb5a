//! The states of all keys with their timers. It has no clock and does no I/O.

mod former;
mod saved;

use indexmap::IndexMap;
use kailash_core::{
    Error, ErrorKind, Result, Retry,
    node::{Context, StageState, Timers},
};
use kailash_nodes_kit::key::FormerKeys;

pub(super) use self::saved::{KEY_PREFIX, SNAPSHOT_PREFIX};
use super::{
    Emitted, Event, Key, KeyedLogic, Listing, Micros,
    timeline::{KeyOffset, Timeline},
};

const NEVER: Micros = Micros::MAX;

/// The memory of a key beside its state: its hash, its index and its timer.
const KEY_OVERHEAD_BYTES: u64 = 64;

/// The size of a key is stored in these units, so that it fits the padding of its entry.
const BYTE_UNIT: u64 = 8;

struct KeyEntry<S> {
    /// `None` only during a call of the logic.
    state: Option<S>,
    /// The time of the last item.
    seen: Micros,
    /// The key's one timer, as a position on the timeline. It may be too early, because moving it for each item would be slow.
    timer: Micros,
    /// Whether [`KeyTable::changed`] has the key.
    is_changed: bool,
    /// What the key counts for in [`KeyTable::bytes`], in units of [`BYTE_UNIT`].
    weight: u32,
}

/// The states of a keyed node.
pub(super) struct KeyTable<L: KeyedLogic> {
    pub(super) logic: L,
    pub(super) listing: Option<Listing>,
    /// Dense, so that spare capacity costs little, and keys that report in turn lie side by side.
    entries: IndexMap<Key, KeyEntry<L::State>>,
    /// The index after that of the last item's key. If the keys report in turn, the next item finds its key there.
    next_index: usize,
    pub(super) timers: Timers<Key>,
    expire: Option<Micros>,
    max_keys: usize,
    /// The keys that have changed since the last save, each with the index that it had then. `None` if nothing is saved.
    changed: Option<Vec<(usize, Key)>>,
    /// The keys that were removed since then, in the spellings that name their entries.
    removed: Vec<Key>,
    former: FormerKeys,
    /// The estimated memory of all keys with their states.
    bytes: u64,
}

impl<L: KeyedLogic> KeyTable<L> {
    pub(super) fn new(logic: L, expire: Option<Micros>, max_keys: usize) -> Self {
        Self {
            listing: logic.listing(),
            logic,
            entries: IndexMap::new(),
            next_index: 0,
            timers: Timers::default(),
            expire,
            max_keys,
            changed: None,
            removed: Vec::new(),
            former: FormerKeys::default(),
            bytes: 0,
        }
    }

    /// Adds `key` with `state`, unless it has one.
    pub(super) fn insert(&mut self, key: &Key, state: L::State, seen: Micros, timeline: &Timeline) {
        self.insert_at(key, state, seen, timeline.offset_of(key));
    }

    fn insert_at(&mut self, key: &Key, state: L::State, seen: Micros, offset: KeyOffset) {
        let entry = self.entries.entry(key.clone());
        let index = entry.index();
        entry.or_insert(KeyEntry { state: Some(state), seen, timer: NEVER, is_changed: false, weight: 0 });
        self.settle(index, offset);
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Estimates the memory of `key` with an empty state.
    fn key_bytes(key: &Key) -> u64 {
        let text = match key {
            Key::Text(text) | Key::Json(text) => text.len(),
            _ => 0,
        };
        KEY_OVERHEAD_BYTES + (size_of::<(Key, KeyEntry<L::State>)>() + text) as u64
    }

    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= self.max_keys
    }

    pub(super) fn contains(&self, key: &Key) -> bool {
        self.entries.contains_key(key)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.entries.keys()
    }

    pub(super) fn states(&self) -> impl Iterator<Item = &L::State> {
        self.entries.values().filter_map(|entry| entry.state.as_ref())
    }

    /// Returns the time of the newest item in the state of `key`, which is that of the next item.
    pub(super) fn seen(&mut self, key: &Key) -> Option<Micros> {
        self.next_index = find(&self.entries, key, self.next_index)?;
        Some(self.entries[self.next_index].seen)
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
        self.settle(index, KeyOffset::NONE);
        true
    }

    /// Passes an item to the logic.
    ///
    /// # Errors
    /// Those of the logic; code `state.keys` for a new key beyond the limit; that of the budget of memory.
    pub(super) fn add(&mut self, event: Event<'_>, offset: KeyOffset, out: &mut Emitted) -> Result<()> {
        out.shift = offset.shift;
        let Some(index) = self.index_of_next(event.key) else {
            if self.is_full() {
                let message = format!("there are more than {} keys", self.max_keys);
                return Err(Error::new(ErrorKind::Limit, "state.keys", message)
                    .with_retry(Retry::Never)
                    .with_hint("choose a key with fewer values, set `expire`, or raise `max_keys`"));
            }
            out.check_room(Self::key_bytes(event.key))?;

            let mut slot = None;
            self.logic.on_item(&mut slot, event, out)?;
            if let Some(listing) = &mut self.listing {
                listing.report_key(&self.logic, event.key, slot.as_ref(), out);
            }
            if let Some(state) = slot {
                self.insert_at(event.key, state, event.time, offset);
            }
            return Ok(());
        };

        let entry = &mut self.entries[index];
        self.logic.on_item(&mut entry.state, event, out)?;
        if let Some(listing) = &mut self.listing {
            listing.report_key(&self.logic, event.key, entry.state.as_ref(), out);
        }
        entry.seen = entry.seen.max(event.time);
        self.settle(index, offset);
        Ok(())
    }

    /// Returns the index of the `key` of the next item. Among many keys, a lookup by hash misses the processor's cache.
    fn index_of_next(&mut self, key: &Key) -> Option<usize> {
        let index = find(&self.entries, key, self.next_index)?;
        self.next_index = index + 1;
        Some(index)
    }

    /// Records a change of the key at `index`, and removes the key if it has no state.
    fn settle(&mut self, index: usize, offset: KeyOffset) {
        let Some((key, entry)) = self.entries.get_index_mut(index) else { return };
        let bytes = entry.state.as_ref().map(|state| Self::key_bytes(key) + self.logic.state_bytes(state));
        let weight = u32::try_from(bytes.unwrap_or(0) / BYTE_UNIT).unwrap_or(u32::MAX);
        self.bytes = self.bytes + u64::from(weight) * BYTE_UNIT - u64::from(entry.weight) * BYTE_UNIT;
        entry.weight = weight;

        if entry.state.is_some() {
            if let Some(changed) = self.changed.as_mut().filter(|_| !entry.is_changed) {
                entry.is_changed = true;
                changed.push((index, key.clone()));
            }
            self.schedule(index, offset.without_idle());
            return;
        }

        let Some((key, entry)) = self.entries.swap_remove_index(index) else { return };
        if entry.timer != NEVER {
            self.timers.cancel(entry.timer, key.clone());
        }
        if self.changed.is_some() {
            self.removed.push(key);
        }
    }

    /// Makes sure that the timer of the key at `index` is early enough.
    fn schedule(&mut self, index: usize, offset: KeyOffset) {
        let Some((key, entry)) = self.entries.get_index_mut(index) else { return };
        let own = entry.state.as_ref().and_then(|state| self.logic.due(state)).unwrap_or(NEVER);
        let due = own.min(self.expire.map_or(NEVER, |expire| entry.seen + expire));
        let position = offset.position_of(due, entry.seen);
        if due == NEVER || position >= entry.timer {
            return;
        }

        if entry.timer != NEVER {
            self.timers.cancel(entry.timer, key.clone());
        }
        self.timers.set(position, key.clone());
        entry.timer = position;
    }

    /// Moves the timer of `key`, whose place on the timeline has changed.
    pub(super) fn retime(&mut self, key: &Key, timeline: &Timeline) {
        if let Some(index) = self.entries.get_index_of(key) {
            self.schedule(index, timeline.offset_of(key));
        }
    }

    /// Fires the first timer if the timeline has reached it. Returns whether there was one.
    pub(super) fn fire_next(&mut self, timeline: &mut Timeline, out: &mut Emitted) -> bool {
        let limit = timeline.limit();
        let Some((position, key)) = self.timers.pop_due(limit) else { return false };
        let Some((index, _, entry)) = self.entries.get_full_mut(&key) else { return true };
        entry.timer = NEVER;
        let seen = entry.seen;

        let offset = timeline.offset_of(&key);
        out.shift = offset.shift;
        out.abandoned_time = timeline.abandoned_time();
        let is_due = |time: Micros| offset.position_of(time, seen) <= position;
        match self.fire(index, is_due, offset.time_at(limit), out) {
            Some(due) => {
                timeline.record_fired(&key, seen, due);
                self.settle(index, offset);
            }
            None => self.schedule(index, offset),
        }
        true
    }

    /// Fires the timers of `key` that are due at its own time `now`. Returns whether it has stopped after many items.
    pub(super) fn fire_own(
        &mut self,
        key: &Key,
        (now, offset): (Micros, KeyOffset),
        out: &mut Emitted,
    ) -> bool {
        out.shift = offset.shift;
        while let Some(index) = find(&self.entries, key, self.next_index) {
            if self.fire(index, |time| time <= now, now, out).is_none() {
                self.schedule(index, offset.without_idle());
                break;
            }
            self.settle(index, offset);
            if out.ports.iter().any(|items| items.len() >= L::TIMER_BATCH) {
                return true;
            }
        }
        false
    }

    /// Does the first thing that is due for the key at `index`, and returns its time. `now` is the key's present.
    fn fire(
        &mut self,
        index: usize,
        is_due: impl Fn(Micros) -> bool,
        now: Micros,
        out: &mut Emitted,
    ) -> Option<Micros> {
        let (key, entry) = self.entries.get_index_mut(index)?;
        let own = self.logic.due(entry.state.as_ref()?).unwrap_or(NEVER);
        let expiry = self.expire.map_or(NEVER, |expire| entry.seen + expire);
        let due = own.min(expiry);
        if due == NEVER || !is_due(due) {
            return None;
        }

        out.is_silenced = self.listing.as_ref().is_some_and(|listing| listing.is_silenced(key));
        if own <= expiry {
            self.logic.on_timer(&mut entry.state, key, now.clamp(own, expiry), out);
        } else {
            self.logic.on_end(entry.state.take()?, key, out);
        }
        out.is_silenced = false;

        if let Some(listing) = &mut self.listing {
            listing.report_key(&self.logic, key, entry.state.as_ref(), out);
        }
        Some(due)
    }

    /// Makes the alarms in the host's list those that the states have.
    pub(super) fn list_all(&mut self, timeline: &Timeline, out: &Emitted, saved: &StageState, cx: &Context) {
        let Some(listing) = &mut self.listing else { return };

        let states = self.entries.iter().filter_map(|(key, entry)| Some((key, entry.state.as_ref()?)));
        listing.report_all(
            &self.logic,
            states,
            |key| out.for_times(timeline.offset_of(key).shift),
            saved,
            cx,
        );
    }

    /// Removes all keys, and returns them with their states in the order in which they must end.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = (Key, L::State)> + use<L> {
        self.bytes = 0;
        let entries = std::mem::take(&mut self.entries);
        let sorted =
            entries.sorted_unstable_by(|a, first, b, second| (first.timer, a).cmp(&(second.timer, b)));
        sorted.filter_map(|(key, entry)| Some((key, entry.state?)))
    }
}

/// Returns the index of `key`, which is probably `expected`.
fn find<S>(entries: &IndexMap<Key, KeyEntry<S>>, key: &Key, expected: usize) -> Option<usize> {
    match entries.get_index(expected) {
        Some((found, _)) if found == key => Some(expected),
        _ => entries.get_index_of(key),
    }
}
