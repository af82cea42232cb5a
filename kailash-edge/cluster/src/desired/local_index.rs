//! The memory of the local store: the durable records, where the log has them, and the recent changes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kailash_core::{Error, Result, Retry};

use super::{DesiredState, RecordChange, RecordKey};

/// The result of applying the entries of the log in order.
#[derive(Default)]
pub(super) struct RecordIndex {
    pub(super) records: DesiredState,
    /// The keys that have a write in the queue of the log.
    pub(super) in_flight: BTreeSet<RecordKey>,
    /// The log index and the size of the latest entry of each record.
    entries: BTreeMap<RecordKey, (u64, u64)>,
    /// The same entries, by log index.
    live: BTreeMap<u64, RecordKey>,
    live_bytes: u64,
    /// The index after the last applied entry.
    next: u64,
    history: VecDeque<(u64, RecordChange)>,
    /// The index from which the history has every change.
    history_start: u64,
}

impl RecordIndex {
    pub(super) fn next(&self) -> u64 {
        self.next
    }

    pub(super) fn live_bytes(&self) -> u64 {
        self.live_bytes
    }

    /// Returns the index of the oldest entry that is still needed. A deletion is not: the log loses its oldest entries
    /// first, so the record that it hides is gone before it.
    pub(super) fn first_live(&self) -> u64 {
        self.live.keys().next().copied().unwrap_or(self.next)
    }

    /// Returns the records whose latest entry is before `end`, except those that are being replaced.
    pub(super) fn live_before(&self, end: u64) -> Vec<RecordChange> {
        let keys = self.live.range(..end).map(|(_, key)| key).filter(|key| !self.in_flight.contains(*key));
        keys.map(|key| (key.clone(), self.records.get(key).cloned())).collect()
    }

    /// Applies the durable entry at `index`, which has `bytes` bytes.
    pub(super) fn apply(&mut self, index: u64, bytes: usize, (key, record): RecordChange) {
        if let Some((old_index, old_bytes)) = self.entries.remove(&key) {
            self.live.remove(&old_index);
            self.live_bytes -= old_bytes;
        }
        self.next = index + 1;
        let Some(record) = record else {
            self.records.remove(&key);
            return;
        };
        self.entries.insert(key.clone(), (index, bytes as u64));
        self.live.insert(index, key.clone());
        self.live_bytes += bytes as u64;
        self.records.insert(key, record);
    }

    /// Ends the replay of a log whose next index is `next`. The history starts there.
    pub(super) fn start_history(&mut self, next: u64) {
        self.next = next;
        self.history_start = next;
    }

    /// Adds a change to the history, and evicts the oldest if there are more than `capacity`.
    pub(super) fn remember(&mut self, index: u64, change: RecordChange, capacity: usize) {
        self.history.push_back((index, change));
        if self.history.len() > capacity
            && let Some((evicted, _)) = self.history.pop_front()
        {
            self.history_start = evicted + 1;
        }
    }

    pub(super) fn changes_from(&self, position: u64) -> Result<Vec<RecordChange>> {
        if !(self.history_start..=self.next).contains(&position) {
            let start = self.history_start;
            let next = self.next;
            let message =
                format!("the store has the changes from position {start} to {next}, not from {position}");
            return Err(Error::missing("watch.forgotten", message)
                .with_retry(Retry::Never)
                .with_hint("load the state again"));
        }
        let skipped = self.history.partition_point(|(index, _)| *index < position);
        Ok(self.history.range(skipped..).map(|(_, change)| change.clone()).collect())
    }
}
