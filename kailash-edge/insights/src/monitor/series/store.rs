//! All series of a host, in a fixed amount of memory.
//!
//! Busy series grow until the memory is used; then those above their share are kept more coarsely. A new series that finds
//! no room takes the place of the one that was silent longest, if that was silent long enough; else it is refused. So a
//! flood of new names can't push out what is alive.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::{
    Aggregate, BadKey, SeriesKey,
    history::History,
    key,
    resolution::{self, Resolution},
};
use crate::monitor::sketch::Sketch;

/// How far ahead of the clock a stamp may be, in microseconds.
const AHEAD: i64 = 600_000_000;

/// What the maps take per series beside the text of its key.
const ENTRY: usize = 128;

/// How a store is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct StoreSettings {
    /// The memory for all series, in bytes.
    pub budget: usize,
    /// How long samples are kept, in microseconds.
    pub retention: i64,
    /// How long a series must have been silent to make room for a new one, in microseconds.
    pub idle: i64,
}

impl Default for StoreSettings {
    fn default() -> Self {
        Self { budget: 256 << 20, retention: 86_400_000_000, idle: 900_000_000 }
    }
}

/// Names a series of a store; it never names another one later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SeriesId {
    pub(crate) slot: u32,
    pub(crate) generation: u32,
}

/// Why a sample was not taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The key is none.
    #[error(transparent)]
    Key(#[from] BadKey),
    /// NaN or infinite.
    #[error("the value is no finite number")]
    NotFinite,
    /// Older than the retention.
    #[error("the sample is older than what is kept")]
    TooOld,
    /// More than ten minutes ahead of the clock.
    #[error("the sample is from the future")]
    Future,
    /// No room for another series.
    #[error("there is no room for another series")]
    Full,
    /// The series was forgotten.
    #[error("there is no such series any more")]
    Gone,
}

/// What a store holds and what it had to refuse.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreStatus {
    /// How many series.
    pub series: usize,
    /// The memory that they take, in bytes; never more than the budget.
    pub bytes: usize,
    /// Samples taken since the start.
    pub samples: u64,
    /// Samples refused since the start, for whatever reason.
    pub refused: u64,
    /// Silent series that made room for new ones.
    pub evicted: u64,
}

#[derive(Debug)]
struct Slot {
    key: SeriesKey,
    generation: u32,
    /// The clock at the last write, whatever the sample's stamp.
    written: i64,
    size: usize,
    history: History,
}

/// Series by key; a [`Monitor`](crate::monitor::Monitor) has one.
#[derive(Debug)]
pub struct Store {
    settings: StoreSettings,
    resolutions: Vec<Resolution>,
    slots: Vec<Option<Slot>>,
    free: Vec<u32>,
    generation: u32,
    ids: HashMap<Arc<str>, SeriesId>,
    ordered: BTreeMap<Arc<str>, SeriesId>,
    text: String,
    status: StoreStatus,
    /// Silent series, the one that was written last at the beginning.
    silent: Vec<SeriesId>,
    looked_for_silent: i64,
    swept: usize,
    removed: Vec<(SeriesId, SeriesKey)>,
}

impl Store {
    /// An empty store. Whoever owns it takes away what [`Store::take_removed`] collects.
    #[must_use]
    pub(crate) fn new(settings: StoreSettings) -> Self {
        Self {
            settings,
            resolutions: resolution::until(settings.retention.max(1)),
            slots: Vec::new(),
            free: Vec::new(),
            generation: 0,
            ids: HashMap::new(),
            ordered: BTreeMap::new(),
            text: String::new(),
            status: StoreStatus::default(),
            silent: Vec::new(),
            looked_for_silent: i64::MIN,
            swept: 0,
            removed: Vec::new(),
        }
    }

    /// Changes [`StoreSettings::retention`], which is over 0. What is too old now goes as its series ages.
    pub(crate) fn set_retention(&mut self, retention: i64) {
        self.settings.retention = retention;
        self.resolutions = resolution::until(retention);
    }

    /// The series with this name, if there is one.
    ///
    /// # Errors
    /// [`BadKey`].
    pub fn find<'a>(
        &mut self,
        metric: &str,
        edge: &str,
        tags: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Option<SeriesId>, BadKey> {
        key::write(&mut self.text, metric, edge, tags)?;
        Ok(self.ids.get(self.text.as_str()).copied())
    }

    /// The series `key`, which is made if there is none.
    ///
    /// # Errors
    /// [`Refused::Full`].
    pub fn open(&mut self, now: i64, key: &SeriesKey) -> Result<SeriesId, Refused> {
        if let Some(id) = self.ids.get(key.text()) {
            return Ok(*id);
        }
        let history = History::default();
        let size = size_of::<Slot>() + ENTRY + key.text().len() + history.size();
        if self.status.bytes + size > self.settings.budget && !self.make_room(now, size) {
            return Err(self.refuse(Refused::Full));
        }
        let slot = self.free.pop().unwrap_or(self.slots.len() as u32);
        if slot as usize == self.slots.len() {
            self.slots.push(None);
        }
        self.generation = self.generation.wrapping_add(1);
        let id = SeriesId { slot, generation: self.generation };
        self.slots[slot as usize] =
            Some(Slot { key: key.clone(), generation: id.generation, written: now, size, history });
        self.ids.insert(Arc::clone(key.text()), id);
        self.ordered.insert(Arc::clone(key.text()), id);
        self.status.series += 1;
        self.status.bytes += size;
        Ok(id)
    }

    /// Adds a sample stamped `at`. Stamps may come in any order; of equal ones the last counts, as long as single samples
    /// are kept.
    ///
    /// # Errors
    /// [`Refused`], and the sample is counted as refused.
    #[inline]
    pub fn record(&mut self, now: i64, id: SeriesId, at: i64, value: f64) -> Result<(), Refused> {
        self.check(now, at, value)?;
        let Some(slot) = slot_of(&mut self.slots, id) else { return Err(self.refuse(Refused::Gone)) };
        slot.written = now;
        self.status.samples += 1;
        if slot.history.record(at, value) {
            self.settle(now, id);
        }
        Ok(())
    }

    /// Refuses a sample that no series could take.
    #[inline]
    pub(crate) fn check(&mut self, now: i64, at: i64, value: f64) -> Result<(), Refused> {
        if !value.is_finite() {
            Err(self.refuse(Refused::NotFinite))
        } else if at > now.saturating_add(AHEAD) {
            Err(self.refuse(Refused::Future))
        } else if at < now.saturating_sub(self.settings.retention) {
            Err(self.refuse(Refused::TooOld))
        } else {
            Ok(())
        }
    }

    /// Counts what is refused.
    pub(crate) fn refuse(&mut self, why: Refused) -> Refused {
        self.status.refused += 1;
        why
    }

    /// Ages a series and holds it within its share of the memory.
    fn settle(&mut self, now: i64, id: SeriesId) {
        let Some(slot) = slot_of(&mut self.slots, id) else { return };
        slot.history.age(now, &self.resolutions);
        let fixed = size_of::<Slot>() + ENTRY + slot.key.text().len();
        let others = self.status.bytes - slot.size;
        // The last eighth is for new series.
        let soft = self.settings.budget / 8 * 7;
        let share = soft / self.status.series.max(1);
        let mut size = fixed + slot.history.size();
        while (others + size > soft && size > share || others + size > self.settings.budget)
            && slot.history.squeeze(&self.resolutions)
        {
            size = fixed + slot.history.size();
        }
        slot.size = size;
        self.status.bytes = others + size;
    }

    /// Forgets series that were silent long enough, until there is room for `size` bytes.
    fn make_room(&mut self, now: i64, size: usize) -> bool {
        let since = now.saturating_sub(self.settings.idle);
        while self.status.bytes + size > self.settings.budget {
            if self.silent.is_empty() {
                // Looking at all of them for each name of a flood would cost too much.
                let soon = self.looked_for_silent.saturating_add(self.settings.idle / 16);
                if (self.looked_for_silent..soon).contains(&now) {
                    return false;
                }
                self.looked_for_silent = now;
                let mut silent = self.ids_where(|slot| slot.written < since);
                silent.sort_by_key(|id| std::cmp::Reverse(self.written(*id)));
                self.silent = silent;
            }
            let Some(id) = self.silent.pop() else { return false };
            if self.written(id).is_some_and(|written| written < since) {
                self.remove(id);
                self.status.evicted += 1;
            }
        }
        true
    }

    fn ids_where(&self, wanted: impl Fn(&Slot) -> bool) -> Vec<SeriesId> {
        let slots = (0..).zip(&self.slots).filter_map(|(place, slot)| Some((place, slot.as_ref()?)));
        let wanted = slots.filter(|(_, slot)| wanted(slot));
        wanted.map(|(slot, kept)| SeriesId { slot, generation: kept.generation }).collect()
    }

    /// Forgets a series.
    pub fn remove(&mut self, id: SeriesId) {
        if slot_of(&mut self.slots, id).is_none() {
            return;
        }
        if let Some(slot) = self.slots[id.slot as usize].take() {
            self.ids.remove(slot.key.text());
            self.ordered.remove(slot.key.text());
            self.status.series -= 1;
            self.status.bytes -= slot.size;
            self.free.push(id.slot);
            self.removed.push((id, slot.key));
        }
    }

    /// The series that were forgotten since the last call, for who keeps something beside them.
    pub(crate) fn take_removed(&mut self) -> Vec<(SeriesId, SeriesKey)> {
        std::mem::take(&mut self.removed)
    }

    /// Ages the next `count` series and forgets those whose samples are all too old. Call it now and then.
    pub fn sweep(&mut self, now: i64, count: usize) {
        let expired = now.saturating_sub(self.settings.retention);
        for _ in 0..count.min(self.slots.len()) {
            self.swept = (self.swept + 1) % self.slots.len();
            let Some(slot) = &mut self.slots[self.swept] else { continue };
            // A clock that went back must not keep it for ever.
            slot.written = slot.written.min(now);
            let id = SeriesId { slot: self.swept as u32, generation: slot.generation };
            if slot.written < expired { self.remove(id) } else { self.settle(now, id) }
        }
    }

    /// Appends all that is known of a series, for a journal.
    pub(crate) fn save(&self, id: SeriesId, out: &mut Vec<u8>) {
        if let Some(slot) = self.slot(id) {
            slot.history.write(out);
        }
    }

    /// The reverse of [`Store::save`]: what was known of the series before is replaced. False if the bytes are none of a
    /// series.
    pub(crate) fn load(&mut self, now: i64, id: SeriesId, bytes: &mut &[u8]) -> bool {
        let Some(history) = History::read(bytes) else { return false };
        if let Some(slot) = slot_of(&mut self.slots, id) {
            slot.history = history;
        }
        self.settle(now, id);
        true
    }

    fn slot(&self, id: SeriesId) -> Option<&Slot> {
        self.slots.get(id.slot as usize)?.as_ref().filter(|slot| slot.generation == id.generation)
    }

    /// The name of a series.
    #[must_use]
    pub fn key(&self, id: SeriesId) -> Option<&SeriesKey> {
        self.slot(id).map(|slot| &slot.key)
    }

    /// What the clock said when the series was written last.
    #[must_use]
    pub fn written(&self, id: SeriesId) -> Option<i64> {
        self.slot(id).map(|slot| slot.written)
    }

    /// The samples of a series from `from` up to before `to`, by stamp: recent ones single, older ones summed up. A span
    /// belongs to where it begins.
    #[must_use]
    pub fn read(&self, id: SeriesId, from: i64, to: i64) -> Vec<Aggregate> {
        self.slot(id).map(|slot| slot.history.rows(from, to)).unwrap_or_default()
    }

    /// The quantiles of a series from `from` up to before `to`; of samples that were summed up, whole hours count.
    #[must_use]
    pub fn quantiles(&self, id: SeriesId, from: i64, to: i64) -> Sketch {
        self.slot(id).map(|slot| slot.history.quantiles(from, to)).unwrap_or_default()
    }

    /// What it holds.
    #[must_use]
    pub fn status(&self) -> StoreStatus {
        self.status
    }

    pub(super) fn ordered(&self) -> &BTreeMap<Arc<str>, SeriesId> {
        &self.ordered
    }

    /// Every series, by its place.
    pub(crate) fn ids(&self) -> Vec<SeriesId> {
        self.ids_where(|_| true)
    }
}

fn slot_of(slots: &mut [Option<Slot>], id: SeriesId) -> Option<&mut Slot> {
    slots.get_mut(id.slot as usize)?.as_mut().filter(|slot| slot.generation == id.generation)
}
