//! A poll whose items carry a value that grows, such as an id or a time.
//!
//! ```text
//! items      3   5   5   8   9   9   12
//!                    ^ floor         ^ highest     overlap: 5
//! ```
//! Each poll reads from the *floor*, and the items from there on are remembered, so that none is emitted twice. The floor
//! is always a value that an item has had, so the service gets it back in its own spelling.

use std::{collections::BTreeMap, sync::Arc};

use kailash_core::{
    Error, ErrorKind, Result, Retry, Text, Value, comparison::display_value, data_warnings, exec::Timestamp,
    node::StageState, value,
};

use super::{
    CURSOR, Poll, Position, Step, Tracker,
    rank::{ItemNames, Rank, SEEN_PREFIX, is_future, is_serial_number},
};
use crate::field::{Field, ITEM};

/// The state key of the number of items in the largest page so far.
const LARGEST_PAGE: &str = "largest_page";
/// The most items that a poll remembers.
const MAX_SEEN: usize = 100_000;
/// Without `page_size`, a smaller page of equal cursors is more likely all there is than a full one.
const MIN_SUSPECT_PAGE: usize = 10;

/// A cursor with its place among the others.
#[derive(Clone)]
struct Mark {
    rank: Rank,
    value: Value,
}

/// An item of a page.
struct Row {
    mark: Mark,
    /// The name of its state entry.
    name: Text,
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
    fields: Vec<Field>,
    /// `None` until the items have come further than the overlap.
    floor: Option<Mark>,
    /// Where the next request reads, while one full page follows another.
    resume_at: Option<Mark>,
    seen: BTreeMap<Rank, SeenItems>,
    largest_page: usize,
    now: Timestamp,
}

impl CursorTracker {
    pub(super) fn resume(poll: &Arc<Poll>, state: &StageState) -> Self {
        let mark = |value: &Value| Some(Mark { rank: Rank::of(value, poll.overlap)?, value: value.clone() });
        let largest_page =
            state.get(LARGEST_PAGE).and_then(Value::as_u64).and_then(|count| count.try_into().ok());
        let mut tracker = Self {
            fields: poll.cursor.iter().map(|field| Field::new(field)).collect(),
            floor: state.get(CURSOR).and_then(mark),
            resume_at: None,
            seen: BTreeMap::new(),
            largest_page: largest_page.unwrap_or(0),
            now: Timestamp::from_unix_millis(0),
            poll: Arc::clone(poll),
        };

        for (name, value) in state.iter().filter(|(name, _)| name.starts_with(SEEN_PREFIX)) {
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
        let mut values: Vec<Value> =
            self.fields.iter().map(|field| field.get(item).unwrap_or_default()).collect();
        let value = if values.len() == 1 { values.remove(0) } else { Value::list(values) };
        let fields = self.poll.cursor.join("`, `");
        let Some(rank) = Rank::of(&value, self.poll.overlap) else {
            let message = format!("an item has no number, time or text in `{fields}`");
            let hint =
                "set `poll.cursor` to a field that each item has, and `poll.items` to the list in the answer";
            return Err(Error::invalid("poll.cursor", message).with_hint(hint).with_item(item));
        };

        if rank.less(self.poll.overlap).is_none() {
            let message =
                format!("`overlap` needs a number or a time, and `{fields}` is {}", display_value(&value));
            return Err(Error::invalid("poll.cursor", message));
        }
        Ok(Mark { rank, value })
    }

    /// Returns the items of a page with their cursors, in the order in which they came.
    fn rows_of(&self, items: Vec<Value>, state: &StageState) -> Result<Vec<Row>> {
        let marks = items.iter().map(|item| self.mark_of(item)).collect::<Result<Vec<_>>>()?;
        let mut counts: BTreeMap<Rank, usize> = BTreeMap::new();
        for mark in &marks {
            *counts.entry(mark.rank.clone()).or_default() += 1;
        }

        let mut names = ItemNames::default();
        let mut rows = Vec::with_capacity(items.len());
        for (mark, item) in marks.into_iter().zip(items) {
            let id = match &self.poll.id {
                Some(id) => Some(id.eval_item(ITEM, &item)?),
                None => item.get("id").cloned(),
            };
            // A serial number that only one item has identifies it, also after its other fields have changed.
            let is_own_id = id.is_none() && is_serial_number(&mark.value) && counts[&mark.rank] == 1;
            let name = names.next(&value!([(mark.value.clone()), (id.unwrap_or_else(|| item.clone()))]));

            let is_old = self.floor.as_ref().is_some_and(|floor| mark.rank < floor.rank);
            let is_seen = state.get(&name).is_some() || is_own_id && self.seen.contains_key(&mark.rank);
            rows.push(Row { mark, name, is_new: !is_old && !is_seen, item });
        }
        Ok(rows)
    }

    fn is_full(&self, count: usize) -> bool {
        match self.poll.page_size {
            // The limit grows with the items that are read again, but a service may ignore it.
            Some(size) => count >= self.position().limit || count == size && !self.poll.is_exact,
            None => count > 0 && count >= self.largest_page,
        }
    }

    /// Checks that a page which is not in the order of its cursors cannot have left out earlier items.
    fn check_order(&self, rows: &[Row], is_full: bool) -> Result<()> {
        if rows.is_sorted_by_key(|row| &row.mark.rank) {
            return Ok(());
        }

        let message = format!("the items do not come in the order of `{}`", self.poll.cursor.join("`, `"));
        let error = Error::invalid("poll.order", message);
        if self.poll.is_exact {
            return Err(error.with_hint("choose a column of numbers or times as `poll.cursor`"));
        }
        if self.poll.page_size.is_none() {
            let hint = "if an answer can leave items out, ask for the oldest first; set `poll.page_size` to have that checked";
            data_warnings::record("poll.order", || error.with_hint(hint));
        } else if is_full {
            return Err(
                error.with_hint("ask for the oldest first, because this page is full and may lack some")
            );
        }
        Ok(())
    }

    /// Returns where to read after a full page of sorted `rows`.
    fn continuation(&self, rows: &[Row]) -> Result<Continuation> {
        let Some(last) = rows.last().map(|row| &row.mark) else { return Ok(Continuation::End) };
        let origin = self.origin();
        let is_ahead = |mark: &Mark| origin.is_none_or(|origin| mark.rank > origin.rank);
        let has_new = rows.iter().any(|row| row.is_new);
        if self.poll.is_exact {
            return Ok(Continuation::From(last.clone()));
        }

        // The page may end among items with one cursor, and a service may answer only with those after the cursor.
        let before_last = rows.iter().rev().map(|row| &row.mark).find(|mark| mark.rank < last.rank);
        if let Some(mark) = before_last.filter(|mark| is_ahead(mark)) {
            return Ok(Continuation::From(mark.clone()));
        }
        if rows.len() > 1 && has_new {
            return Ok(Continuation::Again);
        }

        if rows.len() > 1 && before_last.is_none() {
            if self.poll.page_size.is_some() {
                return Err(self.stuck(last, rows.len()));
            }
            if rows.len() >= MIN_SUSPECT_PAGE {
                data_warnings::record("poll.stuck", || self.stuck(last, rows.len()));
            }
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

    /// Warns of a new item whose cursor does not fit the order in which further ones will come.
    fn warn_of_odd_cursor(&self, cursor: &Value) {
        /// A database may send a larger number as a text.
        const MAX_DIGITS: usize = 15;

        if is_future(cursor, self.poll.overlap, self.now) {
            data_warnings::record("poll.future", || {
                let message =
                    format!("an item has the time {}, so the cursor stays before it", display_value(cursor));
                Error::invalid("poll.future", message).with_hint("check the clocks, or correct the item")
            });
        }

        let is_unpadded_number = |text: &str| {
            text.len() <= MAX_DIGITS
                && !text.starts_with('0')
                && text.bytes().all(|byte| byte.is_ascii_digit())
        };
        if self.poll.is_exact && cursor.as_str().is_some_and(is_unpadded_number) {
            data_warnings::record("poll.order", || {
                Error::invalid(
                    "poll.order",
                    "the cursor is a number in a text, and a database puts '10' before '9'",
                )
                .with_hint("convert it in the query, as in `cast(id as integer) as id`")
            });
        }
    }

    fn stuck(&self, mark: &Mark, count: usize) -> Error {
        let cursor = display_value(&mark.value);
        let message = format!(
            "a whole page of {count} items has the cursor {cursor}, so further ones with it are out of reach"
        );
        Error::invalid("poll.stuck", message)
            .with_hint("ask for `{{ limit }}` items, raise the size of a page, or add a field such as `id` to `poll.cursor`")
    }

    fn check_room(&self, added: usize) -> Result<()> {
        let seen: usize = self.seen.values().map(|seen| seen.names.len()).sum();
        if added == 0 || seen <= MAX_SEEN {
            return Ok(());
        }
        let message =
            format!("the poll would have to remember more than {MAX_SEEN} items to drop their repeats");
        Err(Error::new(ErrorKind::Limit, "poll.limit", message)
            .with_retry(Retry::Never)
            .with_fixed_limit("shorten `poll.overlap`, or add a field such as `id` to `poll.cursor`"))
    }

    /// Raises the floor as far as the overlap and `ceiling` allow, and forgets the items before it.
    fn raise_floor(&mut self, ceiling: Option<Rank>, state: &mut StageState) {
        // A wrong time must not make the items up to it seem old.
        let mut from_top = self.seen.iter().rev();
        let Some((top, at_top)) =
            from_top.find(|(_, seen)| !is_future(&seen.value, self.poll.overlap, self.now))
        else {
            return;
        };
        let Some(before_overlap) = top.less(self.poll.overlap) else { return };

        // A further item may get the newest time, and a service may answer only with those after the cursor.
        let stays_below_top =
            !self.poll.is_exact && self.fields.len() == 1 && !is_serial_number(&at_top.value);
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
            state.remove(&name);
        }
        state.set(CURSOR, floor.value.clone());
        self.floor = Some(floor);
    }
}

impl Tracker for CursorTracker {
    fn position(&self) -> Position {
        // The items at the cursor and at the next value may come again, and must leave room for new ones.
        let ahead = match self.origin() {
            Some(origin) => self.seen.range(&origin.rank..),
            None => self.seen.range::<Rank, _>(..),
        };
        let limit = self.poll.limit() + ahead.take(2).map(|(_, seen)| seen.names.len()).sum::<usize>();

        let cursor = match (self.origin(), self.fields.len()) {
            (Some(origin), _) => origin.value.clone(),
            _ if self.poll.is_exact || !self.poll.start.is_null() => self.poll.start.clone(),
            (None, 1) => value!(0),
            (None, count) => Value::list(vec![value!(0); count]),
        };
        Position { cursor, limit }
    }

    fn set_time(&mut self, now: Timestamp) {
        self.now = now;
    }

    fn take_page(&mut self, _: &Value, items: Vec<Value>, state: &mut StageState) -> Result<Step> {
        let mut rows = self.rows_of(items, state)?;
        let is_full = self.is_full(rows.len());
        self.check_order(&rows, is_full)?;
        self.check_room(rows.iter().filter(|row| row.is_new).count())?;
        rows.sort_by(|one, other| one.mark.rank.cmp(&other.mark.rank));
        let continuation = if is_full { self.continuation(&rows)? } else { Continuation::End };

        if self.poll.page_size.is_none() && rows.len() > self.largest_page {
            self.largest_page = rows.len();
            state.set(LARGEST_PAGE, rows.len());
        }
        let mut new_items = Vec::new();
        for row in rows.into_iter().filter(|row| row.is_new) {
            self.warn_of_odd_cursor(&row.mark.value);
            state.set(row.name.clone(), row.mark.value.clone());
            self.add_seen(row.mark, row.name);
            new_items.push(row.item);
        }

        let has_more = !matches!(continuation, Continuation::End);
        match continuation {
            Continuation::From(mark) => {
                self.raise_floor(Some(mark.rank.clone()), state);
                self.resume_at = Some(mark);
            }
            Continuation::Again => {}
            Continuation::End => {
                self.raise_floor(None, state);
                self.resume_at = None;
            }
        }
        Ok(Step { new_items, has_more })
    }
}
