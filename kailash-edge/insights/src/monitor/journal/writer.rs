//! Buffers journal entries and assembles them into records.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{
    super::{
        Monitor,
        series::{SeriesId, SeriesKey, Store},
        series_state::SeriesState,
        varint,
    },
    entry::{EntryKind, record_header},
};

/// Size in bytes at which a record is sealed.
const RECORD_BYTES: usize = 4 << 20;

/// Maximum number of buffered bytes. Further samples are persisted only by the snapshots of the next round.
const MAX_PENDING_BYTES: usize = 64 << 20;

/// The records that one call of [`Monitor::flush`] produces.
#[derive(Debug, Default)]
pub struct Flush {
    /// The records, to be appended in this order.
    pub records: Vec<Bytes>,
    /// Whether the first record starts a round.
    pub begins: bool,
    /// Whether the previous round is complete. Once these records are written, those before that round can be purged.
    pub done: bool,
    /// Number of samples omitted because the buffer was full; the next round persists them.
    pub missed: u64,
}

/// Journal entries that are not yet written.
#[derive(Debug)]
pub(in crate::monitor) struct JournalBuffer {
    entries: Vec<u8>,
    sealed: Vec<Vec<u8>>,
    /// Timestamp of the last sample in `entries`.
    last_timestamp: i64,
    /// Series that still need a snapshot in this round.
    round: VecDeque<SeriesId>,
    started: bool,
    /// Byte budget for snapshots, earned by writing samples.
    credit: i64,
    /// Whether thresholds or overrides have changed since they were written.
    pub(in crate::monitor) settings_changed: bool,
    /// Number of samples omitted because the buffer was full.
    missed: u64,
}

impl JournalBuffer {
    pub(in crate::monitor) fn new() -> Self {
        Self {
            entries: vec![EntryKind::Start as u8],
            sealed: Vec::new(),
            last_timestamp: 0,
            round: VecDeque::new(),
            started: false,
            credit: 0,
            settings_changed: true,
            missed: 0,
        }
    }

    #[inline]
    pub(in crate::monitor) fn sample(&mut self, store: &Store, state: &mut SeriesState, at: i64, value: f64) {
        if !self.has_capacity() {
            self.missed += 1;
            return;
        }
        if !state.journalled
            && let Some(key) = store.key(state.id)
        {
            state.journalled = true;
            self.entries.push(EntryKind::Open as u8);
            varint::put(&mut self.entries, u64::from(state.id.slot));
            varint::put_bytes(&mut self.entries, key.text().as_bytes());
        }
        self.entries.push(EntryKind::Sample as u8);
        varint::put(&mut self.entries, u64::from(state.id.slot));
        varint::put_signed(&mut self.entries, at.wrapping_sub(self.last_timestamp));
        self.entries.extend_from_slice(&value.to_le_bytes());
        self.last_timestamp = at;
    }

    #[inline]
    fn has_capacity(&mut self) -> bool {
        if self.entries.len() >= RECORD_BYTES {
            self.seal();
        }
        self.sealed.len() * RECORD_BYTES < MAX_PENDING_BYTES
    }

    pub(in crate::monitor) fn close(&mut self, key: &SeriesKey) {
        // Without this entry, the series reappears after a restart and is removed again as idle.
        if !self.has_capacity() {
            return;
        }
        self.entries.push(EntryKind::Close as u8);
        varint::put_bytes(&mut self.entries, key.text().as_bytes());
    }

    /// Seals the current record. Timestamp deltas restart from 0 in the next one.
    fn seal(&mut self) {
        if !self.entries.is_empty() {
            self.sealed.push(std::mem::take(&mut self.entries));
        }
        self.last_timestamp = 0;
    }

    fn push_blob(&mut self, kind: EntryKind, bytes: &[u8]) {
        self.entries.push(kind as u8);
        varint::put_bytes(&mut self.entries, bytes);
    }
}

impl Monitor {
    /// Enables journaling for [`Monitor::flush`]. Call it once, after the monitor is restored.
    pub fn keep_journal(&mut self) {
        self.journal = Some(JournalBuffer::new());
        self.series_states.iter_mut().for_each(|state| state.journalled = false);
    }

    /// Returns the records to append to the journal. Call it every second or two; a crash loses the data since the last
    /// flush.
    ///
    /// # Errors
    /// An encoding error for the alerts, which does not occur in practice.
    pub fn flush(&mut self, now: i64) -> Result<Flush, rmp_serde::encode::Error> {
        let Some(journal) = &mut self.journal else { return Ok(Flush::default()) };
        let samples = journal.sealed.iter().map(Vec::len).sum::<usize>() + journal.entries.len();
        let alerts_changed = self.alert_store.has_changed();
        if samples == 0 && !alerts_changed && !journal.settings_changed {
            return Ok(Flush::default());
        }
        journal.seal();
        let starts_round = journal.round.is_empty();
        let round_complete = starts_round && journal.started;
        if starts_round {
            journal.round = self.store.ids().into();
            journal.started = true;
        }
        if starts_round || alerts_changed {
            journal.push_blob(EntryKind::Alerts, &rmp_serde::to_vec(&self.alert_store.save(starts_round))?);
        }
        if std::mem::take(&mut journal.settings_changed) || starts_round {
            journal.push_blob(EntryKind::Thresholds, &self.thresholds.encode()?);
            journal.push_blob(EntryKind::Overrides, &rmp_serde::to_vec(&self.overrides)?);
        }
        journal.credit += samples as i64;
        while journal.credit > 0
            && let Some(id) = journal.round.pop_front()
        {
            let Some(key) = self.store.key(id) else { continue };
            let mut series = Vec::new();
            self.store.save(id, &mut series);
            journal.entries.push(EntryKind::Series as u8);
            varint::put(&mut journal.entries, u64::from(id.slot));
            varint::put_bytes(&mut journal.entries, key.text().as_bytes());
            varint::put_bytes(&mut journal.entries, &series);
            journal.credit -= (series.len() + key.text().len()) as i64;
            if let Some(state) = self.series_states.get_mut(id) {
                state.journalled = true;
            }
            if journal.entries.len() >= RECORD_BYTES {
                journal.seal();
            }
        }
        journal.seal();
        let record = |entries: Vec<u8>| {
            let mut record = record_header(now);
            record.extend_from_slice(&entries);
            Bytes::from(record)
        };
        let records = std::mem::take(&mut journal.sealed).into_iter().map(record).collect();
        Ok(Flush {
            records,
            begins: starts_round,
            done: round_complete,
            missed: std::mem::take(&mut journal.missed),
        })
    }

    /// Reports that the last flush was not written. The journal restarts, so that later records do not depend on
    /// earlier ones.
    pub fn flush_failed(&mut self) {
        if self.journal.is_some() {
            self.keep_journal();
        }
    }
}
