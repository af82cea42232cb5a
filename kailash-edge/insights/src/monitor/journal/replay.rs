//! Restores a monitor by replaying its journal.

use std::collections::HashMap;

use super::{
    super::{
        Monitor, Thresholds,
        alerts::{AlertFilter, Cause, Resolution},
        evaluation::sync_findings,
        series::{SeriesId, SeriesKey},
        varint,
    },
    entry::{EntryKind, VERSION},
};

/// The start of 2026, in microseconds since the epoch. An earlier time predates this software and means that the clock
/// is not set, as on a board without a clock battery.
pub(crate) const MIN_VALID_CLOCK: i64 = 1_767_225_600_000_000;

/// The error for a record that is malformed or has a later format version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode a record of the monitor's journal at byte {at}")]
pub struct ReplayError {
    /// Offset of the failure; the entries before it were applied.
    pub at: usize,
}

/// A monitor that is being restored.
#[derive(Debug)]
pub struct Replay {
    monitor: Monitor,
    slots: HashMap<u64, SeriesId>,
    /// Timestamp of the newest record.
    newest: i64,
}

impl Replay {
    /// Starts a replay into the empty `monitor`.
    #[must_use]
    pub fn new(monitor: Monitor) -> Self {
        Self { monitor, slots: HashMap::new(), newest: i64::MIN }
    }

    /// Applies the next record. Records must be applied in the order in which they were written.
    ///
    /// # Errors
    /// [`ReplayError`]; later records can still be applied.
    pub fn apply(&mut self, record: &[u8]) -> Result<(), ReplayError> {
        let mut rest = record.strip_prefix(&[VERSION]).ok_or(ReplayError { at: 0 })?;
        let now = varint::read_signed(&mut rest).ok_or(ReplayError { at: 1 })?;
        self.newest = self.newest.max(now);
        let mut timestamp = 0;
        while let Some((kind, entry)) = rest.split_first() {
            let failed = ReplayError { at: record.len() - rest.len() };
            rest = entry;
            EntryKind::from_byte(*kind)
                .and_then(|kind| self.apply_entry(now, kind, &mut timestamp, &mut rest))
                .ok_or(failed)?;
        }
        Ok(())
    }

    fn apply_entry(
        &mut self,
        now: i64,
        kind: EntryKind,
        timestamp: &mut i64,
        rest: &mut &[u8],
    ) -> Option<()> {
        match kind {
            EntryKind::Start => self.slots.clear(),
            EntryKind::Open => {
                let slot = varint::read(rest)?;
                self.open(now, slot, read_str(rest)?)?;
            }
            EntryKind::Sample => {
                let slot = varint::read(rest)?;
                *timestamp = timestamp.wrapping_add(varint::read_signed(rest)?);
                let (value, remaining) = rest.split_first_chunk()?;
                *rest = remaining;
                // If this part of the journal lacks the series' key, a later snapshot contains the sample.
                if let Some(id) = self.slots.get(&slot) {
                    // The store counts a rejected sample; there is no caller to report it to.
                    self.monitor.store.record(now, *id, *timestamp, f64::from_le_bytes(*value)).ok();
                }
            }
            EntryKind::Close => {
                let key = SeriesKey::from_text(read_str(rest)?).ok()?;
                let tags: Vec<_> = key.tags().collect();
                if let Ok(Some(id)) = self.monitor.store.find(key.metric(), key.edge(), tags) {
                    self.monitor.store.remove(id);
                    self.monitor.clean_up_removed(now);
                }
            }
            EntryKind::Series => {
                let slot = varint::read(rest)?;
                let key = read_str(rest)?;
                let mut series = varint::read_bytes(rest)?;
                if let Some(id) = self.open(now, slot, key)? {
                    self.monitor.store.load(now, id, &mut series).then_some(())?;
                }
            }
            EntryKind::Alerts => {
                let mut saved = rmp_serde::Deserializer::from_read_ref(varint::read_bytes(rest)?);
                self.monitor.alert_store.load(&mut saved).ok()?;
            }
            EntryKind::Thresholds => {
                self.monitor.thresholds = Thresholds::decode(varint::read_bytes(rest)?)?;
            }
            EntryKind::Overrides => {
                let overrides = rmp_serde::from_slice(varint::read_bytes(rest)?).ok()?;
                self.monitor.apply_overrides(overrides);
            }
        }
        Some(())
    }

    /// Assigns `slot` to the series `key`. Returns `Some(None)` if the store has no capacity for the series.
    fn open(&mut self, now: i64, slot: u64, key: &str) -> Option<Option<SeriesId>> {
        let key = SeriesKey::from_text(key).ok()?;
        let id = self.monitor.series(now, &key).ok();
        match id {
            Some(id) => self.slots.insert(slot, id),
            None => self.slots.remove(&slot),
        };
        Some(id)
    }

    /// Returns the effective time: `now`, or the time of the newest record if the clock is not set.
    #[must_use]
    pub fn time(&self, now: i64) -> i64 {
        if now < MIN_VALID_CLOCK { now.max(self.newest) } else { now }
    }

    /// Returns the restored monitor, without the data that has expired by `now`.
    #[must_use]
    pub fn finish(mut self, now: i64) -> Monitor {
        let monitor = &mut self.monitor;
        monitor.alert_store.resume(now);
        monitor.store.sweep(now, usize::MAX);
        monitor.clean_up_removed(now);
        let active: Vec<_> = monitor
            .alert_store
            .alerts(&AlertFilter { active_only: true, ..AlertFilter::default() })
            .into_iter()
            .cloned()
            .collect();
        for alert in active.into_iter().filter(|alert| !alert.is_fault()) {
            let Some(series) = alert.series() else { continue };
            let tags: Vec<_> = series.tags().collect();
            let id = monitor.store.find(series.metric(), series.edge(), tags).ok().flatten();
            let Some(state) = id.and_then(|id| monitor.series_states.get_mut(id)) else {
                monitor.alert_store.resolve(now, &series, alert.cause, alert.severity, Resolution::Silent);
                continue;
            };
            match alert.cause {
                Cause::Threshold => state.severity = state.severity.max(Some(alert.severity)),
                Cause::Anomaly => state.last_anomaly = Some(alert.updated),
            }
            state.value = alert.current_value;
            sync_findings(&mut monitor.edges, state);
        }
        self.monitor
    }
}

fn read_str<'b>(rest: &mut &'b [u8]) -> Option<&'b str> {
    std::str::from_utf8(varint::read_bytes(rest)?).ok()
}
