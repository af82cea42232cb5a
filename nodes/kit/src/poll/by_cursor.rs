//! A poll of a service whose items carry a number or a time that grows.
//!
//! ```text
//! items      3   5   5   8   9   9   12
//!                    ^ floor         ^ highest     overlap: 5
//! ```
//! Each poll reads from the *floor*, and the items from there on are remembered, so that none is emitted twice. The floor
//! is always a value that an item has had, so the service gets it back in its own spelling.
//!
//! Once a page shows cursors with another order, a [`SequenceTracker`] takes over for good.

use std::{collections::BTreeMap, sync::Arc};

use kailash_core::{
    Error, Result, Text, Value, comparison::display_value, data_warnings, exec::Timestamp, node::StageState,
};

use super::{
    CURSOR, MAX_SEEN, Poll, Position, Step, Time, Tracker,
    by_sequence::{FOLLOWS_ANSWERS, SequenceTracker},
    names::{self, Entry},
    rank::{Rank, is_future, is_serial_number, warn_of_future},
    too_many_to_remember,
};

/// The state key of the number of items in the largest page so far.
pub(super) const LARGEST_PAGE: &str = "largest_page";
/// Without `page_size`, a smaller page is more likely all there is than a full one.
pub(super) const MIN_SUSPECT_PAGE: usize = 10;

/// A cursor with its place among the others.
#[derive(Clone)]
struct Mark {
    rank: Rank,
    value: Value,
}

/// An item of a page.
struct Row {
    mark: Mark,
    entry: Entry,
    is_new: bool,
    item: Value,
}

/// The items with one rank that were emitted.
struct SeenItems {
    value: Value,
    names: Vec<Text>,
}

/// What follows a page.
enum Continuation {
    /// A request from this cursor, at once.
    From(Mark),
    /// The same request with a higher limit, at once.
    Again,
    /// A pause, and then a request from the floor.
    End,
}

pub(super) struct CursorTracker {
    poll: Arc<Poll>,
    /// `None` until the items have come further than the overlap.
    floor: Option<Mark>,
    /// Where the next request reads, while one full page follows another.
    resume_at: Option<Mark>,
    seen: BTreeMap<Rank, SeenItems>,
    largest_page: usize,
    successor: Option<SequenceTracker>,
}

impl CursorTracker {
    pub(super) fn resume(poll: &Arc<Poll>, state: &StageState) -> Self {
        let mark = |value: &Value| Some(Mark { rank: Rank::of(value, poll.overlap)?, value: value.clone() });
        let largest_page =
            state.get(LARGEST_PAGE).and_then(Value::as_u64).and_then(|count| count.try_into().ok());
        let mut tracker = Self {
            floor: state.get(CURSOR).and_then(mark),
            resume_at: None,
            seen: BTreeMap::new(),
            largest_page: largest_page.unwrap_or(0),
            successor: None,
            poll: Arc::clone(poll),
        };

        if state.get(FOLLOWS_ANSWERS).is_some() && poll.overlap.amount == 0 {
            tracker.successor = Some(SequenceTracker::resume(poll, state));
            return tracker;
        }
        for (name, value) in names::stored(state) {
            if let Some(mark) = mark(value) {
                tracker.add_seen(mark, name.clone());
            }
        }
        tracker
    }

    fn add_seen(&mut self, mark: Mark, name: Text) {
        let seen =
            self.seen.entry(mark.rank).or_insert_with(|| SeenItems { value: mark.value, names: Vec::new() });
        seen.names.push(name);
    }

    /// Returns where the next request reads, unless that is the start.
    fn origin(&self) -> Option<&Mark> {
        self.resume_at.as_ref().or(self.floor.as_ref())
    }

    fn mark_of(&self, item: &Value) -> Result<Mark> {
        let value = self.poll.cursor_of(item)?;
        let Some(rank) = Rank::of(&value, self.poll.overlap) else {
            return Err(self.poll.unusable_cursor(item));
        };
        if rank.less(self.poll.overlap).is_none() {
            return Err(self.poll.unmeasurable(&value));
        }
        Ok(Mark { rank, value })
    }

    /// Returns whether the service may order the cursors of a page otherwise than as numbers and times.
    fn has_own_order(marks: &[Mark]) -> bool {
        if marks.iter().any(|mark| mark.rank.has_text()) {
            return true;
        }

        let texts: Option<Vec<&str>> = marks.iter().map(|mark| mark.value.as_str()).collect();
        !marks.is_sorted_by_key(|mark| &mark.rank) && texts.is_some_and(|texts| texts.is_sorted())
    }

    /// Returns the items of a page with their cursors, in the order in which they came.
    fn rows_of(&self, items: Vec<Value>, marks: Vec<Mark>, state: &StageState) -> Result<Vec<Row>> {
        let mut counts: BTreeMap<Rank, usize> = BTreeMap::new();
        for mark in &marks {
            *counts.entry(mark.rank.clone()).or_default() += 1;
        }

        let identities =
            items.iter().zip(&marks).map(|(item, mark)| self.poll.identity_of(item, &mark.value));
        let entries = names::entries(&identities.collect::<Result<Vec<_>>>()?, state);
        let mut rows = Vec::with_capacity(items.len());
        for ((mark, entry), item) in marks.into_iter().zip(entries).zip(items) {
            // A serial number that only one item has identifies it, also after its other fields have changed.
            let is_own_id =
                entry.is_named_by_content() && is_serial_number(&mark.value) && counts[&mark.rank] == 1;

            let is_old = self.floor.as_ref().is_some_and(|floor| mark.rank < floor.rank);
            let is_seen = !entry.is_new || is_own_id && self.seen.contains_key(&mark.rank);
            rows.push(Row { mark, entry, is_new: !is_old && !is_seen, item });
        }
        Ok(rows)
    }

    fn is_full(&self, count: usize) -> bool {
        match self.poll.page_size {
            // The limit grows with the items that are read again, but a service may ignore it.
            Some(size) => count >= self.position().limit || count == size,
            None => count > 0 && count >= self.largest_page,
        }
    }

    /// Returns where to read after a full page of sorted `rows`.
    fn continuation(&self, rows: &[Row]) -> Result<Continuation> {
        let Some(last) = rows.last().map(|row| &row.mark) else { return Ok(Continuation::End) };
        let origin = self.origin();
        let is_ahead = |mark: &Mark| origin.is_none_or(|origin| mark.rank > origin.rank);
        let has_new = rows.iter().any(|row| row.is_new);

        // The page may end among items with one cursor, and a service may answer only with those after the cursor.
        let before_last = rows.iter().rev().map(|row| &row.mark).find(|mark| mark.rank < last.rank);
        if let Some(mark) = before_last.filter(|mark| is_ahead(mark)) {
            return Ok(Continuation::From(mark.clone()));
        }
        if rows.len() > 1 && has_new {
            return Ok(Continuation::Again);
        }

        if before_last.is_none() {
            check_page_of_one_cursor(&self.poll, &last.value, rows.len())?;
        }
        if is_ahead(last) {
            return Ok(Continuation::From(last.clone()));
        }

        if self.poll.page_size.is_some() && origin.is_some_and(|origin| rows[0].mark.rank < origin.rank) {
            data_warnings::record("poll.stuck", || {
                Error::invalid(
                    "poll.stuck",
                    "a full page has only earlier items, so the service seems to ignore the cursor",
                )
                .with_hint("check the name of the parameter that carries `{{ cursor }}`")
            });
        }
        Ok(Continuation::End)
    }

    fn check_room(&self, added: usize) -> Result<()> {
        let seen: usize = self.seen.values().map(|seen| seen.names.len()).sum();
        if added == 0 || seen <= MAX_SEEN {
            return Ok(());
        }
        Err(too_many_to_remember())
    }

    /// Raises the floor as far as the overlap and `ceiling` allow, and forgets the items before it.
    fn raise_floor(&mut self, ceiling: Option<Rank>, now: Timestamp, state: &mut StageState) {
        // A wrong time must not make the items up to it seem old.
        let mut from_top = self.seen.iter().rev();
        let Some((top, at_top)) = from_top.find(|(_, seen)| !is_future(&seen.value, self.poll.overlap, now))
        else {
            return;
        };
        let Some(before_overlap) = top.less(self.poll.overlap) else { return };

        // A further item may get the newest time, and a service may answer only with those after the cursor.
        let stays_below_top = self.poll.cursor.len() == 1 && !is_serial_number(&at_top.value);
        let highest = ceiling.into_iter().fold(before_overlap, Ord::min);
        let Some((rank, seen)) =
            self.seen.range(..=highest).rfind(|(rank, _)| !stays_below_top || *rank < top)
        else {
            return;
        };
        if self.floor.as_ref().is_some_and(|floor| floor.rank >= *rank) {
            return;
        }

        let floor = Mark { rank: rank.clone(), value: seen.value.clone() };
        let kept = self.seen.split_off(&floor.rank);
        for name in std::mem::replace(&mut self.seen, kept).into_values().flat_map(|seen| seen.names) {
            names::forget(&name, state);
        }
        state.set(CURSOR, floor.value.clone());
        self.floor = Some(floor);
    }
}

/// Checks that a page of `count` items which is not in the order of its cursors cannot have left out earlier items.
pub(super) fn check_unordered_page(poll: &Poll, count: usize, is_full: bool, has_known: bool) -> Result<()> {
    let message = format!("the items do not come in the order of `{}`", poll.cursor.join("`, `"));
    let error = Error::invalid("poll.order", message);
    if poll.page_size.is_some() {
        if is_full {
            return Err(
                error.with_hint("ask for the oldest first, because this page is full and may lack some")
            );
        }
        return Ok(());
    }

    let error = error.with_hint(
        "ask for the oldest first, or set `poll.page_size` to the most items that an answer can have; \
         for a service that only sends its latest items, replace `poll.cursor` with `poll.id`",
    );
    // The newest items leave no gap if they reach back to a known one.
    if is_full && count >= MIN_SUSPECT_PAGE && !has_known {
        return Err(error);
    }
    data_warnings::record("poll.order", || error);
    Ok(())
}

/// Checks that the poll may pass a full page of `count` items which all have this `cursor`.
pub(super) fn check_page_of_one_cursor(poll: &Poll, cursor: &Value, count: usize) -> Result<()> {
    if count <= 1 || poll.page_size.is_none() && count < MIN_SUSPECT_PAGE {
        return Ok(());
    }

    let cursor = display_value(cursor);
    let message = format!(
        "a whole page of {count} items has the cursor {cursor}, so further ones with it are out of reach"
    );
    Err(Error::invalid("poll.stuck", message).with_hint(
        "ask for `{{ limit }}` items, set `poll.page_size` if a page holds more, or add a field such as `id` to \
         `poll.cursor`",
    ))
}

impl Tracker for CursorTracker {
    fn position(&self) -> Position {
        if let Some(successor) = &self.successor {
            return successor.position();
        }

        // The items at the cursor and at the next value may come again, and must leave room for new ones.
        let ahead = match self.origin() {
            Some(origin) => self.seen.range(&origin.rank..),
            None => self.seen.range::<Rank, _>(..),
        };
        let limit = self.poll.limit() + ahead.take(2).map(|(_, seen)| seen.names.len()).sum::<usize>();

        let cursor = self.origin().map_or_else(|| self.poll.first_cursor(), |origin| origin.value.clone());
        Position { cursor, limit }
    }

    fn take_page(
        &mut self,
        answer: &Value,
        items: Vec<Value>,
        time: Time,
        state: &mut StageState,
    ) -> Result<Step> {
        if let Some(successor) = &mut self.successor {
            return successor.take_page(answer, items, time, state);
        }
        let marks = items.iter().map(|item| self.mark_of(item)).collect::<Result<Vec<_>>>()?;
        // An overlap is measured in numbers or times, so it states that they decide the order.
        if self.poll.overlap.amount == 0 && Self::has_own_order(&marks) {
            let mut successor = SequenceTracker::resume(&self.poll, state);
            let step = successor.take_page(answer, items, time, state)?;
            self.successor = Some(successor);
            return Ok(step);
        }

        let mut rows = self.rows_of(items, marks, state)?;
        let is_full = self.is_full(rows.len());
        if !rows.is_sorted_by_key(|row| &row.mark.rank) {
            check_unordered_page(&self.poll, rows.len(), is_full, rows.iter().any(|row| !row.is_new))?;
        }
        self.check_room(rows.iter().filter(|row| row.is_new).count())?;
        rows.sort_by(|one, other| one.mark.rank.cmp(&other.mark.rank));
        let continuation = if is_full { self.continuation(&rows)? } else { Continuation::End };

        if self.poll.page_size.is_none() && rows.len() > self.largest_page {
            self.largest_page = rows.len();
            state.set(LARGEST_PAGE, rows.len());
        }
        let mut new_items = Vec::new();
        for row in rows {
            if row.is_new || !row.entry.is_new {
                row.entry.store(&row.mark.value, state);
            }
            if row.is_new {
                warn_of_future(&row.mark.value, self.poll.overlap, time.wall);
                self.add_seen(row.mark, row.entry.name);
                new_items.push(row.item);
            }
        }

        let has_more = !matches!(continuation, Continuation::End);
        match continuation {
            Continuation::From(mark) => {
                self.raise_floor(Some(mark.rank.clone()), time.wall, state);
                self.resume_at = Some(mark);
            }
            Continuation::Again => {}
            Continuation::End => {
                self.raise_floor(None, time.wall, state);
                self.resume_at = None;
            }
        }
        Ok(Step { new_items, has_more })
    }
}
