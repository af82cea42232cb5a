//! Stores all series of a host within a fixed memory budget.
//!
//! Busy series grow until the budget is reached; then those above their fair share are downsampled. If a new series
//! does not fit, the store evicts the longest-idle series, provided that it has been idle long enough. Otherwise the
//! store rejects the new series, so a flood of new keys cannot evict active ones.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    Aggregate, BadKey, SeriesKey,
    history::SeriesHistory,
    key,
    resolution::{self, SampleResolution},
};
use crate::monitor::sketch::Sketch;

/// Maximum time by which a timestamp may lead the clock, in microseconds.
const MAX_FUTURE_SKEW: i64 = 600_000_000;

/// Index overhead per series in bytes, excluding the key text.
const INDEX_ENTRY_BYTES: usize = 128;

/// Settings of a series store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct StoreSettings {
    /// Memory budget for all series, in bytes.
    pub budget: usize,
    /// Retention period of samples, in microseconds.
    pub retention: i64,
    /// Idle time after which a series can be evicted for a new one, in microseconds.
    pub idle: i64,
}

impl Default for StoreSettings {
    fn default() -> Self {
        Self { budget: 256 << 20, retention: 86_400_000_000, idle: 900_000_000 }
    }
}

/// Identifies a series in a store. An id never refers to another series later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SeriesId {
    pub(crate) slot: u32,
    pub(crate) generation: u32,
}

/// Why the store rejected a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The key is invalid.
    #[error(transparent)]
    Key(#[from] BadKey),
    /// NaN or infinite.
    #[error("the value is not a finite number")]
    NotFinite,
    /// Older than the retention period.
    #[error("the sample is older than the retention period")]
    TooOld,
    /// More than ten minutes ahead of the clock.
    #[error("the sample is from the future")]
    Future,
    /// The memory budget has no space for another series.
    #[error("the memory budget has no space for another series")]
    Full,
    /// The series was removed.
    #[error("the series no longer exists")]
    Gone,
}

/// Size and counters of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoreStatus {
    /// Number of series.
    pub series: usize,
    /// Memory use in bytes; never more than the budget.
    pub bytes: usize,
    /// Samples recorded since the start.
    pub samples: u64,
    /// Samples rejected since the start, for any reason.
    pub refused: u64,
    /// Idle series evicted for new ones.
    pub evicted: u64,
}

#[derive(Debug)]
struct SeriesSlot {
    key: SeriesKey,
    generation: u32,
    /// Clock time of the last write, regardless of the sample's timestamp.
    last_write: i64,
    size: usize,
    history: SeriesHistory,
}

/// Series by key; a [`Monitor`](crate::monitor::Monitor) has one.
#[derive(Debug)]
pub struct Store {
    settings: StoreSettings,
    resolutions: Vec<SampleResolution>,
    slots: Vec<Option<SeriesSlot>>,
    free: Vec<u32>,
    generation: u32,
    ids: HashMap<Arc<str>, SeriesId>,
    ordered: BTreeMap<Arc<str>, SeriesId>,
    key_buffer: String,
    status: StoreStatus,
    /// Idle series, most recently written first.
    eviction_queue: Vec<SeriesId>,
    last_idle_scan: i64,
    sweep_cursor: usize,
    removed: Vec<(SeriesId, SeriesKey)>,
}

impl Store {
    /// Creates an empty store. The owner must drain [`Store::take_removed`].
    #[must_use]
    pub(crate) fn new(settings: StoreSettings) -> Self {
        Self {
            settings,
            resolutions: resolution::for_retention(settings.retention.max(1)),
            slots: Vec::new(),
            free: Vec::new(),
            generation: 0,
            ids: HashMap::new(),
            ordered: BTreeMap::new(),
            key_buffer: String::new(),
            status: StoreStatus::default(),
            eviction_queue: Vec::new(),
            last_idle_scan: i64::MIN,
            sweep_cursor: 0,
            removed: Vec::new(),
        }
    }

    /// Changes [`StoreSettings::retention`], which must be positive. Expired data is dropped when its series is next
    /// compacted.
    pub(crate) fn set_retention(&mut self, retention: i64) {
        self.settings.retention = retention;
        self.resolutions = resolution::for_retention(retention);
    }

    /// Looks up the series with this key.
    ///
    /// # Errors
    /// [`BadKey`].
    pub fn find<'a>(
        &mut self,
        metric: &str,
        edge: &str,
        tags: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Option<SeriesId>, BadKey> {
        key::write(&mut self.key_buffer, metric, edge, tags)?;
        Ok(self.ids.get(self.key_buffer.as_str()).copied())
    }

    /// Returns the id of the series `key`, and creates the series if necessary.
    ///
    /// # Errors
    /// [`RecordError::Full`].
    pub fn open(&mut self, now: i64, key: &SeriesKey) -> Result<SeriesId, RecordError> {
        if let Some(id) = self.ids.get(key.text()) {
            return Ok(*id);
        }
        let history = SeriesHistory::default();
        let size = size_of::<SeriesSlot>() + INDEX_ENTRY_BYTES + key.text().len() + history.size();
        if self.status.bytes + size > self.settings.budget && !self.evict_idle(now, size) {
            return Err(self.reject(RecordError::Full));
        }
        let slot = self.free.pop().unwrap_or(self.slots.len() as u32);
        if slot as usize == self.slots.len() {
            self.slots.push(None);
        }
        self.generation = self.generation.wrapping_add(1);
        let id = SeriesId { slot, generation: self.generation };
        self.slots[slot as usize] =
            Some(SeriesSlot { key: key.clone(), generation: id.generation, last_write: now, size, history });
        self.ids.insert(Arc::clone(key.text()), id);
        self.ordered.insert(Arc::clone(key.text()), id);
        self.status.series += 1;
        self.status.bytes += size;
        Ok(id)
    }

    /// Adds a sample with timestamp `at`. Timestamps may arrive in any order. Among equal timestamps the last sample
    /// wins, unless they have been downsampled.
    ///
    /// # Errors
    /// [`RecordError`]; the store counts the rejection.
    #[inline]
    pub fn record(&mut self, now: i64, id: SeriesId, at: i64, value: f64) -> Result<(), RecordError> {
        self.check(now, at, value)?;
        let Some(slot) = slot_mut(&mut self.slots, id) else { return Err(self.reject(RecordError::Gone)) };
        slot.last_write = now;
        self.status.samples += 1;
        if slot.history.record(at, value) {
            self.compact(now, id);
        }
        Ok(())
    }

    /// Rejects a sample that is invalid for any series.
    #[inline]
    pub(crate) fn check(&mut self, now: i64, at: i64, value: f64) -> Result<(), RecordError> {
        if !value.is_finite() {
            Err(self.reject(RecordError::NotFinite))
        } else if at > now.saturating_add(MAX_FUTURE_SKEW) {
            Err(self.reject(RecordError::Future))
        } else if at < now.saturating_sub(self.settings.retention) {
            Err(self.reject(RecordError::TooOld))
        } else {
            Ok(())
        }
    }

    /// Counts a rejection and returns its error.
    pub(crate) fn reject(&mut self, error: RecordError) -> RecordError {
        self.status.refused += 1;
        error
    }

    /// Downsamples old data of a series, and shrinks the series to its share of the budget.
    fn compact(&mut self, now: i64, id: SeriesId) {
        let Some(slot) = slot_mut(&mut self.slots, id) else { return };
        slot.history.age(now, &self.resolutions);
        let fixed = size_of::<SeriesSlot>() + INDEX_ENTRY_BYTES + slot.key.text().len();
        let others = self.status.bytes - slot.size;
        // Reserve the last eighth for new series.
        let soft_limit = self.settings.budget / 8 * 7;
        let share = soft_limit / self.status.series.max(1);
        let mut size = fixed + slot.history.size();
        while (others + size > soft_limit && size > share || others + size > self.settings.budget)
            && slot.history.shrink(&self.resolutions)
        {
            size = fixed + slot.history.size();
        }
        slot.size = size;
        self.status.bytes = others + size;
    }

    /// Evicts idle series until `size` bytes are free. Returns whether that succeeded.
    fn evict_idle(&mut self, now: i64, size: usize) -> bool {
        let cutoff = now.saturating_sub(self.settings.idle);
        while self.status.bytes + size > self.settings.budget {
            if self.eviction_queue.is_empty() {
                // Rate-limit the scan: a full scan for each key of a flood would be too expensive.
                let next_scan = self.last_idle_scan.saturating_add(self.settings.idle / 16);
                if (self.last_idle_scan..next_scan).contains(&now) {
                    return false;
                }
                self.last_idle_scan = now;
                let mut candidates = self.ids_where(|slot| slot.last_write < cutoff);
                candidates.sort_by_key(|id| std::cmp::Reverse(self.written(*id)));
                self.eviction_queue = candidates;
            }
            let Some(id) = self.eviction_queue.pop() else { return false };
            if self.written(id).is_some_and(|written| written < cutoff) {
                self.remove(id);
                self.status.evicted += 1;
            }
        }
        true
    }

    fn ids_where(&self, predicate: impl Fn(&SeriesSlot) -> bool) -> Vec<SeriesId> {
        let slots = (0..).zip(&self.slots).filter_map(|(index, slot)| Some((index, slot.as_ref()?)));
        let matching = slots.filter(|(_, slot)| predicate(slot));
        matching.map(|(slot, entry)| SeriesId { slot, generation: entry.generation }).collect()
    }

    /// Removes a series.
    pub fn remove(&mut self, id: SeriesId) {
        if slot_mut(&mut self.slots, id).is_none() {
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

    /// Returns the series removed since the last call, so that the owner can drop their associated state.
    pub(crate) fn take_removed(&mut self) -> Vec<(SeriesId, SeriesKey)> {
        std::mem::take(&mut self.removed)
    }

    /// Compacts the next `count` series and removes those whose samples have all expired. Call it periodically.
    pub fn sweep(&mut self, now: i64, count: usize) {
        let expired = now.saturating_sub(self.settings.retention);
        for _ in 0..count.min(self.slots.len()) {
            self.sweep_cursor = (self.sweep_cursor + 1) % self.slots.len();
            let Some(slot) = &mut self.slots[self.sweep_cursor] else { continue };
            // After the clock is set back, a future write time must not retain the series forever.
            slot.last_write = slot.last_write.min(now);
            let id = SeriesId { slot: self.sweep_cursor as u32, generation: slot.generation };
            if slot.last_write < expired { self.remove(id) } else { self.compact(now, id) }
        }
    }

    /// Appends a snapshot of a series, for the journal.
    pub(crate) fn save(&self, id: SeriesId, out: &mut Vec<u8>) {
        if let Some(slot) = self.slot(id) {
            slot.history.write(out);
        }
    }

    /// Replaces the history of a series with a snapshot from [`Store::save`]. Returns false if the bytes are invalid.
    pub(crate) fn load(&mut self, now: i64, id: SeriesId, bytes: &mut &[u8]) -> bool {
        let Some(history) = SeriesHistory::read(bytes) else { return false };
        if let Some(slot) = slot_mut(&mut self.slots, id) {
            slot.history = history;
        }
        self.compact(now, id);
        true
    }

    fn slot(&self, id: SeriesId) -> Option<&SeriesSlot> {
        self.slots.get(id.slot as usize)?.as_ref().filter(|slot| slot.generation == id.generation)
    }

    /// Returns the key of a series.
    #[must_use]
    pub fn key(&self, id: SeriesId) -> Option<&SeriesKey> {
        self.slot(id).map(|slot| &slot.key)
    }

    /// Returns the clock time of the last write to a series.
    #[must_use]
    pub fn written(&self, id: SeriesId) -> Option<i64> {
        self.slot(id).map(|slot| slot.last_write)
    }

    /// Returns the samples of a series in `from..to`, sorted by timestamp. Recent samples are exact, and older ones are
    /// aggregates. An aggregate is selected by its start time.
    #[must_use]
    pub fn read(&self, id: SeriesId, from: i64, to: i64) -> Vec<Aggregate> {
        self.slot(id).map(|slot| slot.history.rows(from, to)).unwrap_or_default()
    }

    /// Returns the quantile sketch of a series over `from..to`. Downsampled data counts in whole hours.
    #[must_use]
    pub fn quantiles(&self, id: SeriesId, from: i64, to: i64) -> Sketch {
        self.slot(id).map(|slot| slot.history.quantiles(from, to)).unwrap_or_default()
    }

    /// Returns the size and counters of the store.
    #[must_use]
    pub fn status(&self) -> StoreStatus {
        self.status
    }

    pub(super) fn ordered(&self) -> &BTreeMap<Arc<str>, SeriesId> {
        &self.ordered
    }

    /// Returns the ids of all series, in slot order.
    pub(crate) fn ids(&self) -> Vec<SeriesId> {
        self.ids_where(|_| true)
    }
}

fn slot_mut(slots: &mut [Option<SeriesSlot>], id: SeriesId) -> Option<&mut SeriesSlot> {
    slots.get_mut(id.slot as usize)?.as_mut().filter(|slot| slot.generation == id.generation)
}
