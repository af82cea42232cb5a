//! The rows that a poll has emitted and may read again, grouped by their cursor.

use std::collections::{HashMap, HashSet};

use kailash_core::{Text, Value, node::StageState};
use tokio::time::Instant;

use super::{
    pass::{Pass, Stop},
    settling::LONGEST_TRANSACTION,
};
use crate::poll::{
    MAX_SEEN,
    names::{self, Entry, digest},
    rank::{Overlap, Rank, is_serial_number},
};

/// The digest of a cursor.
pub(super) type GroupKey = u128;

/// A row of a page.
pub(super) struct Row {
    pub(super) cursor: Value,
    pub(super) group: GroupKey,
    pub(super) item: Value,
    entry: Entry,
    is_new: bool,
}

impl Row {
    pub(super) fn new(cursor: Value, entry: Entry, item: Value) -> Self {
        Self { group: digest(&cursor), cursor, item, is_new: entry.is_new, entry }
    }
}

/// The answer to a request.
pub(super) struct Page {
    /// The rows before the border.
    pub(super) rows: Vec<Row>,
    /// The cursor of the last row, if the page is full. Its rows are left to the next page, which has all of them.
    pub(super) border: Option<Value>,
}

impl Page {
    /// Returns whether the page may have only some rows of a group, because a collation equates its cursor with the
    /// border. The next page then has that group again.
    fn may_cut_group(&self) -> bool {
        let rank = self.border.as_ref().and_then(|border| Rank::of(border, Overlap::default()));
        rank.is_some_and(|rank| rank.has_text())
    }
}

/// The rows with one cursor.
#[derive(Default)]
struct Group {
    names: Vec<Text>,
    /// How many rows the database had when it was last asked.
    rows: usize,
    /// When this process first read the cursor.
    since: Option<Instant>,
    missing_since: Option<Instant>,
}

pub(super) struct Groups(HashMap<GroupKey, Group>);

impl Groups {
    pub(super) fn resume(state: &StageState) -> Self {
        let mut groups: HashMap<GroupKey, Group> = HashMap::new();
        for (name, cursor) in names::stored(state) {
            let group = groups.entry(digest(cursor)).or_default();
            group.names.push(name.clone());
            group.rows += 1;
        }
        Self(groups)
    }

    /// Remembers the rows of a `page`, adds their cursors to the `pass`, and returns the new ones in their order.
    pub(super) fn take(
        &mut self,
        page: Page,
        head: Option<&Value>,
        pass: &mut Pass,
        now: Instant,
        state: &mut StageState,
    ) -> Vec<Row> {
        let may_be_cut = page.may_cut_group();
        let mut rows = page.rows;

        // Cursors that a collation equates may alternate.
        let order: Vec<GroupKey> = rows.iter().map(|row| row.group).collect();
        let mut by_group: HashMap<GroupKey, Vec<&mut Row>> = HashMap::new();
        for row in &mut rows {
            by_group.entry(row.group).or_default().push(row);
        }

        for key in order {
            let Some(mut members) = by_group.remove(&key) else { continue };
            let cursor = members[0].cursor.clone();
            let group = self.0.entry(key).or_default();
            // At the newest time, it is as likely that one row has moved on and another has taken its place.
            let may_change = is_serial_number(&cursor) || head != Some(&cursor) && !pass.has_read(key);
            let former_names = if may_change { group.recognise_changed(&mut members) } else { Vec::new() };
            if !may_be_cut {
                group.forget(&former_names, state);
            }

            // A row of a cut group that seems changed may be a new one, which the whole group will show.
            for row in members.iter().filter(|row| row.is_new || !may_be_cut) {
                row.entry.store(&cursor, state);
                if row.entry.is_new {
                    group.names.push(row.entry.name.clone());
                }
            }
            group.rows = members.len();
            group.missing_since = None;
            pass.add(Stop {
                group: key,
                cursor,
                rows: members.len(),
                since: *group.since.get_or_insert(now),
            });
        }

        rows.retain(|row| row.is_new);
        rows
    }

    pub(super) fn forget(&mut self, key: GroupKey, state: &mut StageState) {
        for name in self.0.remove(&key).into_iter().flat_map(|group| group.names) {
            names::forget(&name, state);
        }
    }

    /// Forgets the rows that a whole `pass` has not read: they lie before the floor, or were deleted. That waits for a
    /// while, because a program may empty a table and fill it again.
    pub(super) fn forget_missing(
        &mut self,
        pass: &Pass,
        floor: Option<&Value>,
        now: Instant,
        state: &mut StageState,
    ) {
        let floor = floor.map(digest);
        let is_crowded = self.0.len() > MAX_SEEN;
        let mut gone = Vec::new();
        for (key, group) in &mut self.0 {
            if pass.has_read(*key) {
                continue;
            }
            group.rows = 0;
            let missing_since = *group.missing_since.get_or_insert(now);
            if Some(*key) != floor && (is_crowded || missing_since + LONGEST_TRANSACTION <= now) {
                gone.push(*key);
            }
        }

        for key in gone {
            self.forget(key, state);
        }
    }
}

impl Group {
    /// Takes unknown rows without an id for known ones that have changed, as far as those are missing. Returns the names
    /// that they had.
    fn recognise_changed(&self, members: &mut [&mut Row]) -> Vec<Text> {
        let known: HashSet<Text> =
            members.iter().filter(|row| !row.entry.is_new).map(|row| row.entry.name.clone()).collect();
        let missing = self.names.iter().rev().filter(|name| !known.contains(*name));
        let unknown = members.iter_mut().filter(|row| row.entry.is_new && row.entry.is_named_by_content());

        let mut former_names = Vec::new();
        for (row, name) in unknown.zip(missing).take(self.rows.saturating_sub(known.len())) {
            row.is_new = false;
            former_names.push(name.clone());
        }
        former_names
    }

    fn forget(&mut self, former_names: &[Text], state: &mut StageState) {
        for name in former_names {
            names::forget(name, state);
        }
        if !former_names.is_empty() {
            self.names.retain(|name| state.get(name).is_some());
        }
    }
}
