//! The cursors that one pass has read, in the order of the database.

use std::collections::{HashSet, VecDeque};

use kailash_core::Value;
use tokio::time::Instant;

use super::groups::GroupKey;

/// How many rows before the floor a pass remembers. A collation may equate their cursors with the floor, as it does
/// `hook` and `Hook`, and only the next pass shows which of them the database still sends.
const ROWS_BEFORE_FLOOR: usize = 10_000;

/// The rows with one cursor.
pub(super) struct Stop {
    pub(super) group: GroupKey,
    pub(super) cursor: Value,
    pub(super) rows: usize,
    /// When the poll first saw the cursor.
    pub(super) since: Instant,
}

#[derive(Default)]
pub(super) struct Pass {
    began: Option<Instant>,
    read: HashSet<GroupKey>,
    behind: VecDeque<Stop>,
    rows_behind: usize,
    /// The stop to which this pass has raised the floor.
    floor: Option<Stop>,
    ahead: VecDeque<Stop>,
    rows_ahead: usize,
}

impl Pass {
    /// Notes the time of a request. That of the first one is the start of the pass.
    pub(super) fn begin(&mut self, now: Instant) {
        self.began.get_or_insert(now);
    }

    pub(super) fn began(&self) -> Option<Instant> {
        self.began
    }

    pub(super) fn is_empty(&self) -> bool {
        self.read.is_empty()
    }

    pub(super) fn has_read(&self, group: GroupKey) -> bool {
        self.read.contains(&group)
    }

    pub(super) fn rows_ahead(&self) -> usize {
        self.rows_ahead
    }

    pub(super) fn add(&mut self, stop: Stop) {
        if self.read.insert(stop.group) {
            self.rows_ahead += stop.rows;
            self.ahead.push_back(stop);
        }
    }

    /// Returns the last cursor that is not in the future.
    pub(super) fn newest(&self, is_future: impl Fn(&Value) -> bool) -> Option<&Value> {
        self.floor.iter().chain(&self.ahead).map(|stop| &stop.cursor).rfind(|cursor| !is_future(cursor))
    }

    /// Takes back the stops after `cursor`, so that the pass can continue there and stay in order.
    pub(super) fn return_to(&mut self, cursor: &Value) {
        while self.ahead.back().is_some_and(|stop| stop.cursor != *cursor)
            && let Some(stop) = self.ahead.pop_back()
        {
            self.rows_ahead -= stop.rows;
            self.read.remove(&stop.group);
        }
    }

    pub(super) fn next_floor(&self) -> Option<&Stop> {
        self.ahead.front()
    }

    /// Makes the next stop the floor. Returns the groups that the database will not send again.
    pub(super) fn raise_floor(&mut self) -> Vec<GroupKey> {
        if let Some(next) = self.ahead.pop_front() {
            self.rows_ahead -= next.rows;
            if let Some(former) = self.floor.replace(next) {
                self.rows_behind += former.rows;
                self.behind.push_back(former);
            }
        }

        let mut passed = Vec::new();
        while self.behind.front().is_some_and(|stop| self.rows_behind - stop.rows >= ROWS_BEFORE_FLOOR)
            && let Some(stop) = self.behind.pop_front()
        {
            self.rows_behind -= stop.rows;
            self.read.remove(&stop.group);
            passed.push(stop.group);
        }
        passed
    }
}
