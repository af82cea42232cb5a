//! A poll of a service whose cursors are texts. Only the service knows their order, which may be that of a language or
//! that of their creation. So the poll continues where the answer ends, and drops only items that it remembers.

use std::sync::Arc;

use kailash_core::{Result, Value, node::StageState};

use super::{
    CURSOR, Poll, Position, Step, Time, Tracker,
    by_cursor::{LARGEST_PAGE, MIN_SUSPECT_PAGE, check_page_of_one_cursor, check_unordered_page},
    names,
    rank::{Rank, is_future},
    recent::{EARLIER_ITEMS, RecentItems},
};

/// The state key that says that the poll follows the order of the answers. It holds a copy of the cursor, which differs
/// after a rollback to a release that has moved the cursor, and has forgotten the items before it.
pub(super) const FOLLOWS_ANSWERS: &str = "follows_answers";

pub(super) struct SequenceTracker {
    poll: Arc<Poll>,
    cursor: Value,
    recent: RecentItems,
    /// How many items of the last answer the next one may repeat.
    repeats: usize,
    /// Whether the last answer had a new item. Two without one end a poll, because a service may ignore the cursor.
    had_new: bool,
}

impl SequenceTracker {
    pub(super) fn resume(poll: &Arc<Poll>, state: &StageState) -> Self {
        let cursor = state.get(CURSOR).cloned().unwrap_or_else(|| poll.first_cursor());
        Self { poll: Arc::clone(poll), cursor, recent: RecentItems::resume(state), repeats: 0, had_new: true }
    }

    /// Returns whether a page with these `cursors` evidently begins with the newest item.
    fn is_newest_first(cursors: &[Value]) -> bool {
        let texts: Vec<&str> = cursors.iter().filter_map(Value::as_str).collect();
        texts.len() >= MIN_SUSPECT_PAGE && texts.is_sorted_by(|one, next| one > next)
    }

    /// Returns how many items at the start of a page were emitted and forgotten by a poll that ordered them by rank.
    fn forgotten_items(&self, cursors: &[Value], state: &StageState) -> usize {
        if state.get(FOLLOWS_ANSWERS) == state.get(CURSOR) {
            return 0;
        }
        let rank = |cursor: &Value| Rank::of(cursor, self.poll.overlap);
        let Some(floor) = state.get(CURSOR) else { return 0 };

        // Only a service that ignores the cursor sends them. It then sends the item with the cursor too.
        let before_floor = cursors.iter().position(|cursor| cursor == floor).unwrap_or(0);
        cursors[..before_floor].iter().take_while(|cursor| rank(cursor) < rank(floor)).count()
    }
}

impl Tracker for SequenceTracker {
    fn position(&self) -> Position {
        Position { cursor: self.cursor.clone(), limit: self.poll.limit() + self.repeats }
    }

    fn take_page(
        &mut self,
        _: &Value,
        items: Vec<Value>,
        time: Time,
        state: &mut StageState,
    ) -> Result<Step> {
        let cursors = items.iter().map(|item| self.poll.cursor_of(item)).collect::<Result<Vec<_>>>()?;
        let identities = items.iter().zip(&cursors).map(|(item, cursor)| self.poll.identity_of(item, cursor));
        let entries = names::entries(&identities.collect::<Result<Vec<_>>>()?, state);
        let has_new = entries.iter().any(|entry| entry.is_new);

        let largest_page = state.get(LARGEST_PAGE).and_then(Value::as_u64).unwrap_or(0);
        let is_full = match self.poll.page_size {
            Some(size) => items.len() == size || items.len() >= self.position().limit,
            None => items.len() as u64 >= largest_page,
        };
        if Self::is_newest_first(&cursors) {
            let has_known = entries.iter().any(|entry| !entry.is_new);
            check_unordered_page(&self.poll, items.len(), is_full, has_known)?;
        }

        // The page may end among items with one cursor, and a service may answer only with those after the cursor.
        let mut from_end =
            cursors.iter().rev().filter(|cursor| !is_future(cursor, self.poll.overlap, time.wall));
        let last = from_end.next();
        let before_last = from_end.find(|cursor| Some(*cursor) != last);
        let next = match (before_last.filter(|cursor| **cursor != self.cursor), last) {
            (Some(cursor), _) => cursor.clone(),
            (None, Some(last)) if is_full && !has_new => {
                if before_last.is_none() {
                    check_page_of_one_cursor(&self.poll, last, items.len())?;
                }
                last.clone()
            }
            (None, _) => self.cursor.clone(),
        };

        let forgotten = self.forgotten_items(&cursors, state);
        if state.get(FOLLOWS_ANSWERS) != Some(&next) {
            state.set(FOLLOWS_ANSWERS, next.clone());
        }
        if items.len() as u64 > largest_page {
            state.set(LARGEST_PAGE, items.len());
        }
        let mut new_items = Vec::new();
        for (index, (entry, item)) in entries.iter().zip(items).enumerate() {
            // Without its cursor the entry has no rank, so an earlier release heeds it and never forgets it.
            entry.store(&Value::Bool(true), state);
            if entry.is_new && index >= forgotten {
                new_items.push(item);
            }
        }
        self.recent.note(entries.into_iter().map(|entry| entry.name).collect(), EARLIER_ITEMS, state);

        let has_moved = next != self.cursor;
        self.repeats = cursors.len() - cursors.iter().position(|cursor| *cursor == next).unwrap_or(0);
        if has_moved {
            state.set(CURSOR, next.clone());
            self.cursor = next;
        }
        let has_more = is_full && (has_new || has_moved && self.had_new);
        self.had_new = has_new;
        Ok(Step { new_items, has_more })
    }
}
