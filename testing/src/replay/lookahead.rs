//! Finds recorded items by their origin, in a bounded window that moves through the recording.

use std::{collections::BTreeMap, ops::RangeInclusive};

use kailash_core::{Result, Size};
use kailash_runtime::recording::REPLAY_ID_BIT;

use super::recording::{Cursor, Entry, OriginKey};

/// The limits of a window.
const MAX_ENTRIES: usize = 16_384;
const MAX_BYTES: u64 = 32 << 20;

/// By how many microseconds recorded items may be out of order.
const DISORDER_MICROS: i64 = 5_000_000;

/// What the clock of a replay may be behind a recorded time, because its timers count whole milliseconds.
pub(super) const TICK_MICROS: i64 = 10_000;

/// Whether a node created the item in this replay, as a window does. Its recorded twin has another id.
pub(super) fn is_created(key: OriginKey) -> bool {
    key.1 & REPLAY_ID_BIT != 0
}

/// Returns the origins that were created about when `key` was, the closest first.
pub(super) fn ranges_around(key: OriginKey) -> [RangeInclusive<OriginKey>; 2] {
    [2 * TICK_MICROS, DISORDER_MICROS].map(|micros| (key.0 - micros, 0)..=(key.0 + micros, u64::MAX))
}

/// Returns the origins that the recorded twin of a replayed item may have, the most likely first.
pub(super) fn twin_ranges(key: OriginKey) -> impl Iterator<Item = RangeInclusive<OriginKey>> {
    let around = is_created(key).then(|| ranges_around(key));
    around.into_iter().flatten().chain((!is_created(key)).then_some(key..=key))
}

/// Entries in the order of their origins.
#[derive(Default)]
pub(super) struct EntryWindow {
    /// By origin and number, each with its bytes.
    entries: BTreeMap<(OriginKey, u64), (Entry, u64)>,
    bytes: u64,
}

impl EntryWindow {
    pub(super) fn insert(&mut self, entry: Entry) {
        let bytes = Size::of(&entry.item.value, MAX_BYTES).bytes;
        self.bytes += bytes;
        self.entries.insert((entry.key, entry.number), (entry, bytes));
    }

    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= MAX_ENTRIES || self.bytes >= MAX_BYTES
    }

    pub(super) fn get(&self, key: OriginKey) -> Option<&Entry> {
        self.entries.range((key, 0)..=(key, u64::MAX)).next().map(|(_, (entry, _))| entry)
    }

    pub(super) fn pop_first(&mut self) -> Option<Entry> {
        let (_, (entry, bytes)) = self.entries.pop_first()?;
        self.bytes -= bytes;
        Some(entry)
    }

    /// Removes the first entry with an origin in `range` that `is_wanted` accepts.
    pub(super) fn remove(
        &mut self,
        range: &RangeInclusive<OriginKey>,
        is_wanted: impl Fn(&Entry) -> bool,
    ) -> Option<Entry> {
        let mut candidates = self.entries.range((*range.start(), 0)..=(*range.end(), u64::MAX));
        let position = *candidates.find(|(_, (entry, _))| is_wanted(entry))?.0;
        let (entry, bytes) = self.entries.remove(&position)?;
        self.bytes -= bytes;
        Some(entry)
    }
}

/// The entries that a cursor has passed, and that nothing has asked for yet.
pub(super) struct Lookahead {
    pub(super) cursor: Cursor,
    pub(super) window: EntryWindow,
    /// The newest origin that was read.
    pub(super) newest: Option<OriginKey>,
}

impl Lookahead {
    pub(super) fn new(cursor: Cursor) -> Self {
        Self { cursor, window: EntryWindow::default(), newest: None }
    }

    /// Removes the first entry with an origin in `range` that `is_wanted` accepts. Old entries make room in the
    /// window, and go to `evict`. `now` is the time of the replay.
    pub(super) fn find(
        &mut self,
        range: &RangeInclusive<OriginKey>,
        now: i64,
        is_wanted: impl Fn(&Entry) -> bool,
        mut evict: impl FnMut(Entry),
    ) -> Result<Option<Entry>> {
        if let Some(entry) = self.window.remove(range, &is_wanted) {
            return Ok(Some(entry));
        }
        let is_near = |entry: &Entry| {
            entry.key.0 <= range.end().0 + DISORDER_MICROS || entry.at <= now + DISORDER_MICROS
        };
        while self.cursor.peek()?.is_some_and(is_near) {
            if self.window.is_full() {
                let first = self.window.entries.values().next();
                if !first.is_some_and(|(first, _)| first.key < *range.start() || first.at + TICK_MICROS < now)
                {
                    break;
                }
                self.window.pop_first().into_iter().for_each(&mut evict);
            }
            let Some(entry) = self.cursor.next_entry()? else { break };
            self.newest = self.newest.max(Some(entry.key));
            if range.contains(&entry.key) && is_wanted(&entry) {
                return Ok(Some(entry));
            }
            self.window.insert(entry);
        }
        Ok(None)
    }

    /// Whether the recording has nothing that is as new as `key`.
    pub(super) fn ends_before(&mut self, key: OriginKey) -> Result<bool> {
        Ok(self.newest < Some(key) && self.cursor.peek()?.is_none())
    }
}
