//! The key store of a member: a table on disk, plus later changes in memory.
//!
//! ```text
//! get:  changes ── miss ──> frozen ── miss ──> table
//! snapshot:  changes become frozen; the builder merges table + frozen into a new table, which replaces both
//! ```
//! The changes are also in the Raft log, so losing them only costs the time to replay it.

use std::{ops::Bound, sync::Arc};

use bytes::Bytes;
use kailash_core::Result;

use crate::{
    coordination::state::Keys,
    table::{Changes, Table},
};

/// The approximate memory overhead of one change.
const OVERHEAD_BYTES: usize = 96;

/// The keys of the replicated state on one member.
#[derive(Default)]
pub(in crate::coordination) struct KeyStore {
    table: Option<Arc<Table>>,
    frozen: Option<Arc<Changes>>,
    changes: Changes,
    /// The approximate memory use of `changes`.
    bytes: usize,
}

impl KeyStore {
    /// Creates a store with the content of `table`.
    pub(super) fn from_table(table: Option<Arc<Table>>) -> Self {
        Self { table, ..Self::default() }
    }

    /// Returns the approximate memory use of the changes since the last freeze, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the size of the table, in bytes.
    pub(super) fn table_bytes(&self) -> u64 {
        self.table.as_ref().map_or(0, |table| table.size())
    }

    /// Freezes the changes, and returns them with the table as the input for a new table. Later writes do not affect
    /// them.
    pub(super) fn freeze(&mut self) -> (Option<Arc<Table>>, Arc<Changes>) {
        let mut changes = std::mem::take(&mut self.changes);
        self.bytes = 0;
        if let Some(frozen) = self.frozen.take() {
            // The last table was not written, so its changes must go into the next one.
            let mut unwritten = Arc::unwrap_or_clone(frozen);
            unwritten.append(&mut changes);
            changes = unwritten;
        }
        let frozen = Arc::new(changes);
        self.frozen = Some(Arc::clone(&frozen));
        (self.table.clone(), frozen)
    }

    /// Returns whether `changes` are the frozen changes. They are not if a snapshot was installed since the freeze.
    pub(super) fn has_frozen(&self, changes: &Arc<Changes>) -> bool {
        self.frozen.as_ref().is_some_and(|frozen| Arc::ptr_eq(frozen, changes))
    }

    /// Replaces the table and the frozen changes with the table that was merged from them.
    pub(super) fn replace_table(&mut self, table: Arc<Table>) {
        self.table = Some(table);
        self.frozen = None;
    }

    /// Returns up to `limit` keys that start with `prefix` and sort after `after`, with their values.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub(super) fn scan(&self, prefix: &[u8], after: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        let from = after.max(prefix);
        let mut cursor = self.table.as_ref().map(|table| table.cursor(from)).transpose()?;
        let newer = [Some(&self.changes), self.frozen.as_deref()];
        let mut found: Vec<(Bytes, Bytes)> = Vec::new();
        let mut lower_bound = Bound::Included(Bytes::copy_from_slice(from));
        while found.len() < limit {
            let range = (lower_bound.clone(), Bound::Unbounded);
            let changed = newer
                .iter()
                .flatten()
                .filter_map(|changes| changes.range(range.clone()).next())
                .min_by_key(|(key, _)| *key);
            let stored = cursor.as_ref().and_then(|cursor| cursor.entry());
            let key = match (changed, stored) {
                (Some((changed, _)), Some((stored, _))) => changed.min(stored),
                (Some((key, _)), None) | (None, Some((key, _))) => key,
                (None, None) => break,
            };
            if !key.starts_with(prefix) {
                break;
            }
            let key = key.clone();
            let value = newer.iter().flatten().find_map(|changes| changes.get(&key));
            let value = value.cloned().unwrap_or_else(|| stored.map(|(_, value)| value.clone()));
            if let Some(cursor) = &mut cursor
                && cursor.entry().is_some_and(|(stored, _)| *stored == key)
            {
                cursor.advance()?;
            }
            lower_bound = Bound::Excluded(key.clone());
            found.extend(value.filter(|_| &*key > after).map(|value| (key, value)));
        }
        Ok(found)
    }

    fn record_change(&mut self, key: Bytes, value: Option<Bytes>) {
        let size = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
        self.bytes += size(&value);
        let length = key.len();
        match self.changes.insert(key, value) {
            Some(previous) => self.bytes -= size(&previous),
            None => self.bytes += length + OVERHEAD_BYTES,
        }
    }
}

impl Keys for KeyStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let newer = [Some(&self.changes), self.frozen.as_deref()];
        if let Some(changed) = newer.into_iter().flatten().find_map(|changes| changes.get(key)) {
            return Ok(changed.clone());
        }
        self.table.as_ref().map_or(Ok(None), |table| table.get(key))
    }

    fn put(&mut self, key: Bytes, value: Bytes) {
        self.record_change(key, Some(value));
    }

    fn delete(&mut self, key: Bytes) {
        self.record_change(key, None);
    }
}
