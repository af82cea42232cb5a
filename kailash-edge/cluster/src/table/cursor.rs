//! Sequential iteration over the entries of a table.

use std::sync::Arc;

use bytes::Bytes;
use kailash_core::Result;

use super::{Table, block};

/// A position in a table: at an entry, or past the last one.
pub struct Cursor {
    table: Arc<Table>,
    /// Index of the next block to read.
    next_block: usize,
    entries: Bytes,
    current: Option<(Bytes, Bytes)>,
}

impl Cursor {
    /// Creates a cursor at the first entry whose key is not less than `key`.
    pub(super) fn seek(table: Arc<Table>, key: &[u8]) -> Result<Self> {
        let next_block = table.block_of(key).unwrap_or(0);
        let mut cursor = Self { table, next_block, entries: Bytes::new(), current: None };
        cursor.advance()?;
        while cursor.current.as_ref().is_some_and(|(found, _)| **found < *key) {
            cursor.advance()?;
        }
        Ok(cursor)
    }

    /// Returns the key and value of the current entry.
    #[must_use]
    pub fn entry(&self) -> Option<(&Bytes, &Bytes)> {
        self.current.as_ref().map(|(key, value)| (key, value))
    }

    /// Moves to the next entry.
    ///
    /// # Errors
    /// As [`Table::get`].
    pub fn advance(&mut self) -> Result<()> {
        while self.entries.is_empty() && self.next_block < self.table.blocks() {
            self.entries = self.table.block(self.next_block)?;
            self.next_block += 1;
        }
        let decoded = block::first(&self.entries);
        let decoded = decoded
            .map(|(key, value, length)| (self.entries.slice_ref(key), self.entries.slice_ref(value), length));
        self.current = decoded.map(|(key, value, length)| {
            self.entries = self.entries.slice(length..);
            (key, value)
        });
        Ok(())
    }
}
