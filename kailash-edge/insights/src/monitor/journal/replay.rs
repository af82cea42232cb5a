//! Brings back what was written.

use std::collections::HashMap;

use super::{
    super::{
        Monitor,
        alerts::{Asked, Cause, Resolution},
        judge::note,
        series::{SeriesId, SeriesKey},
        varint,
    },
    entry::{Kind, VERSION},
};

/// The beginning of 2026, in microseconds since the epoch. This software is younger: a clock that says less is not set, as
/// on a board without a battery for it.
pub(crate) const CLOCK_IS_SET: i64 = 1_767_225_600_000_000;

/// A record that is none of ours, or of a later version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a record of the monitor's journal can't be read from byte {at} on")]
pub struct NotRead {
    /// How far it could be read; that much was taken.
    pub at: usize,
}

/// A monitor that is being restored.
#[derive(Debug)]
pub struct Replay {
    monitor: Monitor,
    places: HashMap<u64, SeriesId>,
    /// When the newest record was written.
    newest: i64,
}

impl Replay {
    /// Restores into `monitor`, which is new.
    #[must_use]
    pub fn new(monitor: Monitor) -> Self {
        Self { monitor, places: HashMap::new(), newest: i64::MIN }
    }

    /// Takes the next record, in the order in which they were written.
    ///
    /// # Errors
    /// [`NotRead`]; the next record can still be taken.
    pub fn apply(&mut self, record: &[u8]) -> Result<(), NotRead> {
        let mut rest = record.strip_prefix(&[VERSION]).ok_or(NotRead { at: 0 })?;
        let now = varint::take_signed(&mut rest).ok_or(NotRead { at: 1 })?;
        self.newest = self.newest.max(now);
        let mut stamp = 0;
        while let Some((kind, entry)) = rest.split_first() {
            let failed = NotRead { at: record.len() - rest.len() };
            rest = entry;
            Kind::from_byte(*kind)
                .and_then(|kind| self.entry(now, kind, &mut stamp, &mut rest))
                .ok_or(failed)?;
        }
        Ok(())
    }

    fn entry(&mut self, now: i64, kind: Kind, stamp: &mut i64, rest: &mut &[u8]) -> Option<()> {
        match kind {
            Kind::Start => self.places.clear(),
            Kind::Open => {
                let place = varint::take(rest)?;
                self.open(now, place, text(rest)?)?;
            }
            Kind::Sample => {
                let place = varint::take(rest)?;
                *stamp = stamp.wrapping_add(varint::take_signed(rest)?);
                let (value, behind) = rest.split_first_chunk()?;
                *rest = behind;
                // Those of a series whose name is not in this part of the journal are in what was written of it whole.
                if let Some(id) = self.places.get(&place) {
                    // One that is refused now is counted as such; there is nobody to tell.
                    self.monitor.store.record(now, *id, *stamp, f64::from_le_bytes(*value)).ok();
                }
            }
            Kind::Close => {
                let key = SeriesKey::from_text(text(rest)?).ok()?;
                let tags: Vec<_> = key.tags().collect();
                if let Ok(Some(id)) = self.monitor.store.find(key.metric(), key.edge(), tags) {
                    self.monitor.store.remove(id);
                    self.monitor.forget_removed(now);
                }
            }
            Kind::Series => {
                let place = varint::take(rest)?;
                let key = text(rest)?;
                let mut series = varint::take_bytes(rest)?;
                if let Some(id) = self.open(now, place, key)? {
                    self.monitor.store.load(now, id, &mut series).then_some(())?;
                }
            }
            Kind::Alerts => {
                let mut saved = rmp_serde::Deserializer::from_read_ref(varint::take_bytes(rest)?);
                self.monitor.book.load(&mut saved).ok()?;
            }
            Kind::Thresholds => {
                self.monitor.thresholds = rmp_serde::from_slice(varint::take_bytes(rest)?).ok()?;
            }
            Kind::Overrides => {
                let overrides = rmp_serde::from_slice(varint::take_bytes(rest)?).ok()?;
                self.monitor.override_settings(overrides);
            }
        }
        Some(())
    }

    /// The series at `place` from here on; none within if there is no room for it any more.
    fn open(&mut self, now: i64, place: u64, key: &str) -> Option<Option<SeriesId>> {
        let key = SeriesKey::from_text(key).ok()?;
        let id = self.monitor.series(now, &key).ok();
        match id {
            Some(id) => self.places.insert(place, id),
            None => self.places.remove(&place),
        };
        Some(id)
    }

    /// The time that counts where the clock says `now`: while that is not set, when the newest record was written.
    #[must_use]
    pub fn time(&self, now: i64) -> i64 {
        if now < CLOCK_IS_SET { now.max(self.newest) } else { now }
    }

    /// The monitor as it was, at `now`: what became too old in the meantime is gone.
    #[must_use]
    pub fn finish(mut self, now: i64) -> Monitor {
        let monitor = &mut self.monitor;
        monitor.book.resume(now);
        monitor.store.sweep(now, usize::MAX);
        monitor.forget_removed(now);
        let active: Vec<_> = monitor
            .book
            .alerts(&Asked { active_only: true, ..Asked::default() })
            .into_iter()
            .cloned()
            .collect();
        for alert in active {
            let Some(series) = alert.series() else { continue };
            let tags: Vec<_> = series.tags().collect();
            let id = monitor.store.find(series.metric(), series.edge(), tags).ok().flatten();
            let Some(watch) = id.and_then(|id| monitor.watches.get_mut(id)) else {
                monitor.book.resolve(now, &series, alert.cause, alert.severity, Resolution::Silent);
                continue;
            };
            match alert.cause {
                Cause::Threshold => watch.grade = watch.grade.max(Some(alert.severity)),
                Cause::Anomaly => watch.unusual = Some(alert.updated),
            }
            watch.value = alert.current_value;
            note(&mut monitor.edges, watch);
        }
        self.monitor
    }
}

fn text<'b>(rest: &mut &'b [u8]) -> Option<&'b str> {
    std::str::from_utf8(varint::take_bytes(rest)?).ok()
}
