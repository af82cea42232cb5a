//! Fills a page one item at a time, because a decoded value can take 80 times its stored size.

use std::collections::BTreeMap;

use kailash_core::{Result, Text, Value};
use kailash_sync::{Conflict, Entry, Replica, as_reference};

use super::{DataPage, KeyRange, large_values::MAX_LARGE_BYTES};

/// The memory of the values at which a page ends early.
const PAGE_BYTES: u64 = MAX_LARGE_BYTES as u64 / 2;

impl KeyRange {
    pub(super) fn page_size(&self) -> usize {
        if self.limit == 0 { Self::MAX_LIMIT } else { self.limit.min(Self::MAX_LIMIT) }
    }
}

impl DataPage<Entry> {
    /// Returns the first entries of `range`. A reference counts with the size of its artifact.
    #[must_use]
    pub fn of_entries(replica: &Replica, range: &KeyRange) -> Self {
        let bytes =
            |entry: &Entry| size(&entry.value).max(as_reference(&entry.value).map_or(0, |blob| blob.len));
        Self::fill(range, |after| replica.entries(&range.prefix, after, 1).pop(), bytes)
    }
}

impl DataPage<Conflict> {
    /// Returns the first conflicts of `range`.
    #[must_use]
    pub fn of_conflicts(replica: &Replica, range: &KeyRange) -> Self {
        let bytes = |conflict: &Conflict| conflict.versions.iter().map(|version| size(&version.value)).sum();
        Self::fill(range, |after| replica.conflict_entries(&range.prefix, after, 1).pop(), bytes)
    }
}

impl<T> DataPage<T> {
    pub(super) fn empty(next: Option<Text>) -> Self {
        Self { items: Vec::new(), next, unreadable: BTreeMap::new() }
    }

    pub(super) fn push(&mut self, key: Text, item: Result<T>) {
        match item {
            Ok(item) => self.items.push(item),
            Err(error) => drop(self.unreadable.insert(key, (&error).into())),
        }
    }

    /// Calls `read_after` with the last key until the page is full.
    pub(super) fn fill(
        range: &KeyRange,
        mut read_after: impl FnMut(&str) -> Option<(Text, Result<T>)>,
        bytes: impl Fn(&T) -> u64,
    ) -> Self {
        let mut page = Self::empty(None);
        let mut last = range.after.clone();
        let mut room = PAGE_BYTES;
        for _ in 0..range.page_size() {
            let Some((key, item)) = read_after(&last) else { return page };
            if room == 0 {
                break;
            }
            room = room.saturating_sub(item.as_ref().map_or(0, &bytes));
            page.push(key.clone(), item);
            last = key;
        }
        Self { next: Some(last), ..page }
    }
}

pub(super) fn size(value: &Value) -> u64 {
    kailash_core::memory_of([value], PAGE_BYTES)
}
