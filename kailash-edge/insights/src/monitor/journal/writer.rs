//! Collects what is to be written next.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{
    super::{
        Monitor,
        series::{SeriesId, SeriesKey, Store},
        varint,
        watch::Watch,
    },
    entry::{Kind, begin},
};

/// The length in bytes from which on another record begins.
const RECORD: usize = 4 << 20;

/// The most bytes that wait to be written; more samples are left to the next round.
const WAITING: usize = 64 << 20;

/// What one call of [`Monitor::flush`] wants to have written.
#[derive(Debug, Default)]
pub struct Flush {
    /// To be appended in this order.
    pub records: Vec<Bytes>,
    /// Whether a round begins with the first of them.
    pub begins: bool,
    /// Whether the round before is complete: what was written before that began can go, once these are written.
    pub done: bool,
    /// Samples that are not among them because too many waited; they are there with the next round.
    pub missed: u64,
}

/// What was not written yet.
#[derive(Debug)]
pub(in crate::monitor) struct Journal {
    entries: Vec<u8>,
    full: Vec<Vec<u8>>,
    /// The stamp of the last sample in `entries`.
    stamp: i64,
    /// The series of this round that are still to be written.
    round: VecDeque<SeriesId>,
    started: bool,
    /// How many bytes of whole series may be written for the samples that were.
    credit: i64,
    /// Whether thresholds or overrides are others than those that were written.
    pub(in crate::monitor) settings_changed: bool,
    /// Samples that were not written because too many waited.
    missed: u64,
}

impl Journal {
    pub(in crate::monitor) fn new() -> Self {
        Self {
            entries: vec![Kind::Start as u8],
            full: Vec::new(),
            stamp: 0,
            round: VecDeque::new(),
            started: false,
            credit: 0,
            settings_changed: true,
            missed: 0,
        }
    }

    #[inline]
    pub(in crate::monitor) fn sample(&mut self, store: &Store, watch: &mut Watch, at: i64, value: f64) {
        if !self.has_room() {
            self.missed += 1;
            return;
        }
        if !watch.journalled
            && let Some(key) = store.key(watch.id)
        {
            watch.journalled = true;
            self.entries.push(Kind::Open as u8);
            varint::put(&mut self.entries, u64::from(watch.id.slot));
            varint::put_bytes(&mut self.entries, key.text().as_bytes());
        }
        self.entries.push(Kind::Sample as u8);
        varint::put(&mut self.entries, u64::from(watch.id.slot));
        varint::put_signed(&mut self.entries, at.wrapping_sub(self.stamp));
        self.entries.extend_from_slice(&value.to_le_bytes());
        self.stamp = at;
    }

    #[inline]
    fn has_room(&mut self) -> bool {
        if self.entries.len() >= RECORD {
            self.seal();
        }
        self.full.len() * RECORD < WAITING
    }

    pub(in crate::monitor) fn close(&mut self, key: &SeriesKey) {
        // One that comes back after a restart is forgotten again for its silence.
        if !self.has_room() {
            return;
        }
        self.entries.push(Kind::Close as u8);
        varint::put_bytes(&mut self.entries, key.text().as_bytes());
    }

    /// Ends the record; stamps count from 0 again in the next.
    fn seal(&mut self) {
        if !self.entries.is_empty() {
            self.full.push(std::mem::take(&mut self.entries));
        }
        self.stamp = 0;
    }

    fn blob(&mut self, kind: Kind, bytes: &[u8]) {
        self.entries.push(kind as u8);
        varint::put_bytes(&mut self.entries, bytes);
    }
}

impl Monitor {
    /// Begins to collect what [`Monitor::flush`] gives; call it once, after what was kept is restored.
    pub fn keep_journal(&mut self) {
        self.journal = Some(Journal::new());
        self.watches.iter_mut().for_each(|watch| watch.journalled = false);
    }

    /// What is to be written to the journal now. Call it every second or two; what came since is lost in a crash.
    ///
    /// # Errors
    /// Alerts that can't be encoded, which doesn't happen.
    pub fn flush(&mut self, now: i64) -> Result<Flush, rmp_serde::encode::Error> {
        let Some(journal) = &mut self.journal else { return Ok(Flush::default()) };
        let samples = journal.full.iter().map(Vec::len).sum::<usize>() + journal.entries.len();
        let alerts_changed = self.book.has_changed();
        if samples == 0 && !alerts_changed && !journal.settings_changed {
            return Ok(Flush::default());
        }
        journal.seal();
        let begins = journal.round.is_empty();
        let done = begins && journal.started;
        if begins {
            journal.round = self.store.ids().into();
            journal.started = true;
        }
        if begins || alerts_changed {
            journal.blob(Kind::Alerts, &rmp_serde::to_vec(&self.book.save(begins))?);
        }
        if std::mem::take(&mut journal.settings_changed) || begins {
            journal.blob(Kind::Thresholds, &rmp_serde::to_vec(&self.thresholds)?);
            journal.blob(Kind::Overrides, &rmp_serde::to_vec(&self.overrides)?);
        }
        journal.credit += samples as i64;
        while journal.credit > 0
            && let Some(id) = journal.round.pop_front()
        {
            let Some(key) = self.store.key(id) else { continue };
            let mut series = Vec::new();
            self.store.save(id, &mut series);
            journal.entries.push(Kind::Series as u8);
            varint::put(&mut journal.entries, u64::from(id.slot));
            varint::put_bytes(&mut journal.entries, key.text().as_bytes());
            varint::put_bytes(&mut journal.entries, &series);
            journal.credit -= (series.len() + key.text().len()) as i64;
            if let Some(watch) = self.watches.get_mut(id) {
                watch.journalled = true;
            }
            if journal.entries.len() >= RECORD {
                journal.seal();
            }
        }
        journal.seal();
        let record = |entries: Vec<u8>| {
            let mut record = begin(now);
            record.extend_from_slice(&entries);
            Bytes::from(record)
        };
        let records = std::mem::take(&mut journal.full).into_iter().map(record).collect();
        Ok(Flush { records, begins, done, missed: std::mem::take(&mut journal.missed) })
    }

    /// The last flush was not written: nothing that was told since the journal began is relied upon any more.
    pub fn flush_failed(&mut self) {
        if self.journal.is_some() {
            self.keep_journal();
        }
    }
}
