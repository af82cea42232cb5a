//! Pairs the replayed items of one link with the recorded ones, by origin and in any order.
//!
//! An equal pair is settled at once. Any other item waits in a window, because its twin may still come.

use std::sync::Arc;

use kailash_core::{Result, node::Item};

use super::{
    lookahead::{EntryWindow, Lookahead, TICK_MICROS, is_created, ranges_around, twin_ranges},
    recording::{Cursor, Entry, OriginKey, origin_key},
    tally::Tally,
};

/// What the recording has for a replayed item.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Twin {
    /// An equal item with this origin.
    Equal(OriginKey),
    /// Another value with the same origin.
    Unequal,
    Absent,
    /// The recording may have ended while the live node worked on the item.
    AfterEnd,
}

pub(super) struct Comparison {
    recorded: Lookahead,
    /// The replayed items that equal no recorded one.
    unpaired: EntryWindow,
    replayed_count: u64,
    tally: Tally,
}

impl Comparison {
    pub(super) fn new(recorded: Cursor, tally: Tally) -> Self {
        Self {
            recorded: Lookahead::new(recorded),
            unpaired: EntryWindow::default(),
            replayed_count: 0,
            tally,
        }
    }

    /// Compares an item that the replay emits at `now`.
    pub(super) fn add(&mut self, item: &Item, now: i64) -> Result<Twin> {
        let key = origin_key(item).unwrap_or((now, u64::MAX));
        let rules = Arc::clone(&self.tally.rules);
        let is_equal = |entry: &Entry| rules.equality.are_equal(&entry.item, item);
        for range in twin_ranges(key) {
            let evict = |entry: Entry| settle_recorded(&entry, now, &mut self.unpaired, &mut self.tally);
            if let Some(twin) = self.recorded.find(&range, now, is_equal, evict)? {
                self.tally.report.same += 1;
                self.tally.lag_micros = (twin.at - now).max(0);
                return Ok(Twin::Equal(twin.key));
            }
        }
        self.replayed_count += 1;
        let replayed = Entry { stream: 0, at: now, number: self.replayed_count, key, item: item.clone() };
        let mut twin = Twin::Absent;
        if let Some(recorded) = self.recorded.window.get(key) {
            self.tally.lag_micros = (recorded.at - now).max(0);
            twin = Twin::Unequal;
        } else if !is_created(key) && self.tally.may_follow_end(now) && self.recorded.ends_before(key)? {
            self.tally.newest = self.recorded.newest;
            self.tally.add(None, Some(&replayed));
            return Ok(Twin::AfterEnd);
        }
        while self.unpaired.is_full() && self.settle_replayed() {}
        self.unpaired.insert(replayed);
        Ok(twin)
    }

    /// Counts the oldest unpaired item as changed or new. Returns whether there was one.
    fn settle_replayed(&mut self) -> bool {
        let Some(replayed) = self.unpaired.pop_first() else { return false };
        let recorded =
            twin_ranges(replayed.key).find_map(|range| self.recorded.window.remove(&range, |_| true));
        if let Some(recorded) = &recorded {
            self.tally.lag_micros = (recorded.at - replayed.at).max(0);
        }
        self.tally.newest = self.recorded.newest;
        self.tally.add(recorded.as_ref(), Some(&replayed));
        true
    }

    /// Counts all that is still unpaired.
    pub(super) fn finish(&mut self) -> Result<&mut Tally> {
        while self.settle_replayed() {}
        while let Some(entry) = self.recorded.window.pop_first() {
            self.tally.add(Some(&entry), None);
        }
        while let Some(entry) = self.recorded.cursor.next_entry()? {
            self.tally.add(Some(&entry), None);
        }
        Ok(&mut self.tally)
    }
}

/// Counts a recorded item that leaves its window as changed or missing.
fn settle_recorded(recorded: &Entry, now: i64, unpaired: &mut EntryWindow, tally: &mut Tally) {
    let replayed = unpaired.remove(&(recorded.key..=recorded.key), |_| true).or_else(|| {
        ranges_around(recorded.key)
            .iter()
            .find_map(|range| unpaired.remove(range, |entry| is_created(entry.key)))
    });
    if replayed.is_none() && recorded.at + TICK_MICROS >= now {
        tally.evicted_early = tally.evicted_early.max(Some(recorded.key));
    }
    tally.add(Some(recorded), replayed.as_ref());
}
