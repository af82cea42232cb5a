//! A poll of a query. The database alone orders the rows: a row is new if the poll does not remember it.
//!
//! ```text
//! rows, as the database orders them    3   5   5   8   9   9   12   infinity
//!                                          ^ floor             ^ head
//! ```
//! A *pass* reads the rows from the *floor* on, and so finds those that were committed late. The floor then rises over
//! the rows that have [settled](settling), and the poll forgets what lies before it. While a long pass pauses, each poll
//! continues it at its *head*. Both are values of rows, and go back to the database as they came.

mod groups;
mod pass;
mod settling;

use std::{sync::Arc, time::Duration};

use kailash_core::{Error, Map, Result, Value, comparison::display_value, data_warnings, node::StageState};

use self::{
    groups::{Groups, Page, Row},
    pass::Pass,
    settling::Settling,
};
use super::{
    CURSOR, MAX_SEEN, Poll, Position, Step, Time, Tracker, names,
    rank::{is_future, is_serial_number, warn_of_future},
    too_many_to_remember,
};

/// The state key of the cursor of the last row.
const HEAD: &str = "head";
/// The fields of the answer to a query.
pub(super) const ROWS: &str = "rows";
const IS_TEXT: &str = "is_text";

/// The time between two passes, for each row beyond a page. It limits the load of a long overlap to 2,000 rows a second.
const PAUSE_PER_ROW: Duration = Duration::from_micros(500);

/// Returns the answer to a query. `is_text` says whether the database orders the texts in the first column of the cursor
/// by their characters, and not as times or numbers.
#[must_use]
pub fn query_answer(rows: Vec<Value>, is_text: bool) -> Value {
    let mut answer = Map::default();
    answer.insert(ROWS, rows);
    answer.insert(IS_TEXT, is_text);
    answer.into()
}

/// What the next request asks for.
enum Request {
    Page(Position),
    /// The first row of all, which shows whether the table has only lower ids than the head, or none.
    FirstRow,
}

pub(super) struct QueryTracker {
    poll: Arc<Poll>,
    /// `None` until the first row has settled.
    floor: Option<Value>,
    head: Option<Value>,
    groups: Groups,
    pass: Pass,
    request: Request,
    has_caught_up: bool,
    trouble: Option<Error>,
}

impl QueryTracker {
    pub(super) fn resume(poll: &Arc<Poll>, state: &StageState) -> Self {
        let floor = state.get(CURSOR).cloned();
        let cursor = floor.clone().unwrap_or_else(|| poll.start.clone());
        Self {
            head: state.get(HEAD).or(floor.as_ref()).cloned(),
            floor,
            groups: Groups::resume(state),
            pass: Pass::default(),
            request: Request::Page(Position { cursor, limit: poll.limit() }),
            has_caught_up: false,
            trouble: None,
            poll: Arc::clone(poll),
        }
    }

    fn read_from(&mut self, cursor: Value) {
        self.request = Request::Page(Position { cursor, limit: self.poll.limit() });
    }

    fn begin_pass(&mut self) {
        self.pass = Pass::default();
        self.read_from(self.floor.clone().unwrap_or_else(|| self.poll.start.clone()));
    }

    fn page_of(&self, items: Vec<Value>, state: &StageState) -> Result<Page> {
        let cursors = items.iter().map(|item| self.poll.cursor_of(item)).collect::<Result<Vec<_>>>()?;
        let border = cursors.last().filter(|_| items.len() >= self.position().limit).cloned();
        let whole: Vec<(Value, Value)> =
            cursors.into_iter().zip(items).filter(|(cursor, _)| Some(cursor) != border.as_ref()).collect();

        let identities = whole.iter().map(|(cursor, item)| self.poll.identity_of(item, cursor));
        let entries = names::entries(&identities.collect::<Result<Vec<_>>>()?, state);
        let rows =
            whole.into_iter().zip(entries).map(|((cursor, item), entry)| Row::new(cursor, entry, item));
        Ok(Page { rows: rows.collect(), border })
    }

    /// Raises the floor over the rows that have settled, and over those for which there is no room.
    fn raise_floor(&mut self, settling: &Settling<'_>, state: &mut StageState) {
        let newest = self.pass.newest(|cursor| settling.is_future(cursor)).cloned();
        let mut has_risen = false;
        while let Some(next) = self.pass.next_floor()
            && settling.may_pass(&next.cursor, newest.as_ref())
        {
            let is_young = settling.is_young(next.since, self.pass.began());
            let has_settled = !is_young && !settling.is_recent(&next.cursor, self.floor.as_ref());
            if !has_settled && self.pass.rows_ahead() <= MAX_SEEN {
                break;
            }
            if is_young && self.has_caught_up {
                data_warnings::record("poll.limit", || {
                    too_many_to_remember()
                        .with_hint("rows that are committed after so many others are missed")
                });
            }

            self.floor = Some(next.cursor.clone());
            has_risen = true;
            for key in self.pass.raise_floor() {
                self.groups.forget(key, state);
            }
        }

        if has_risen && let Some(floor) = &self.floor {
            state.set(CURSOR, floor.clone());
        }
    }

    /// Ends a poll that has read the last row.
    fn reach_end(&mut self, settling: &Settling<'_>, time: Time, state: &mut StageState) {
        let newest = self.pass.newest(|cursor| settling.is_future(cursor)).cloned();
        self.has_caught_up = true;
        self.trouble = self.hidden_rows(newest.as_ref(), time);
        if self.trouble.is_none()
            && newest != self.head
            && let Some(newest) = &newest
        {
            state.set(HEAD, newest.clone());
            self.head = Some(newest.clone());
        }

        let long_part = self.pass.rows_ahead().saturating_sub(self.poll.limit());
        let pause = PAUSE_PER_ROW * u32::try_from(long_part).unwrap_or(u32::MAX);
        let is_pausing =
            self.pass.began().is_some_and(|began| time.started + self.poll.every < began + pause);
        if is_pausing && let Some(newest) = newest {
            self.pass.return_to(&newest);
            self.read_from(newest);
            return;
        }

        self.groups.forget_missing(&self.pass, self.floor.as_ref(), time.started, state);
        self.begin_pass();
    }

    /// Returns an error if new rows would lie before the position, given the cursor of a row that has no later one.
    fn hidden_rows(&self, highest: Option<&Value>, time: Time) -> Option<Error> {
        let head = self.head.as_ref()?;
        let message = if is_future(head, self.poll.overlap, time.wall) {
            format!("the stored cursor {} is in the future, so new rows seem old", display_value(head))
        } else if is_serial_number(head) && highest?.as_i64()? < head.as_i64()? {
            let column = self.poll.cursor.join("`, `");
            format!("the poll has read up to {}, but `{column}` now ends below that", display_value(head))
        } else {
            return None;
        };
        let hint = "if the table has restarted its ids, raise the node's `flow.state_version` to read it from `start`";
        Some(Error::invalid("poll.ahead", message).with_hint(hint))
    }
}

impl Tracker for QueryTracker {
    fn position(&self) -> Position {
        match &self.request {
            Request::Page(position) => position.clone(),
            Request::FirstRow => Position { cursor: self.poll.start.clone(), limit: 1 },
        }
    }

    fn trouble(&self) -> Option<&Error> {
        self.trouble.as_ref()
    }

    fn take_page(
        &mut self,
        answer: &Value,
        items: Vec<Value>,
        time: Time,
        state: &mut StageState,
    ) -> Result<Step> {
        let poll = Arc::clone(&self.poll);
        let is_text = answer.get(IS_TEXT) == Some(&Value::Bool(true));
        let settling = Settling { poll: &poll, is_text, now: time.wall };
        if matches!(self.request, Request::FirstRow) {
            let first = items.first().map(|row| poll.cursor_of(row)).transpose()?;
            self.reach_end(&settling, time, state);
            self.trouble = self.hidden_rows(first.as_ref(), time);
            return Ok(Step { new_items: Vec::new(), has_more: false });
        }

        let limit = self.position().limit;
        let page = self.page_of(items, state)?;
        let border = page.border.clone();
        page.rows.iter().try_for_each(|row| settling.check(&row.cursor))?;
        let has_advanced = page.rows.iter().any(|row| !self.pass.has_read(row.group));
        if border.is_some() && !has_advanced && limit >= MAX_SEEN {
            return Err(too_many_to_remember());
        }

        let mut new_items = Vec::new();
        self.pass.begin(time.started);
        for row in self.groups.take(page, self.head.as_ref(), &mut self.pass, time.started, state) {
            warn_of_future(&row.cursor, poll.overlap, time.wall);
            new_items.push(row.item);
        }

        self.raise_floor(&settling, state);
        if self.pass.rows_ahead() > MAX_SEEN {
            self.trouble = Some(too_many_to_remember());
            self.begin_pass();
            return Ok(Step { new_items, has_more: false });
        }

        match border {
            Some(cursor) if has_advanced => self.read_from(cursor),
            // The rows with one cursor fill the page.
            Some(cursor) => self.request = Request::Page(Position { cursor, limit: MAX_SEEN.min(limit * 2) }),
            None if self.pass.is_empty() && self.floor.as_ref().is_some_and(is_serial_number) => {
                self.request = Request::FirstRow;
            }
            None => {
                self.reach_end(&settling, time, state);
                return Ok(Step { new_items, has_more: false });
            }
        }
        Ok(Step { new_items, has_more: true })
    }
}
