//! Decides when no further row is expected before a cursor.
//!
//! This reads cursors as times and numbers, but only to choose how far back the poll looks. Whether a row lies before
//! the floor is for the database to say.

use std::time::Duration;

use kailash_core::{Error, Result, Value, comparison::display_value, exec::Timestamp};
use tokio::time::Instant;

use crate::{
    poll::{
        Poll,
        rank::{Rank, first_field, is_future, is_serial_number, number_as_time, text_as_time},
    },
    seconds::{Micros, SECOND},
    timetable::is_set,
};

/// How long a row may stay uncommitted after the poll has read a later one.
pub(super) const LONGEST_TRANSACTION: Duration = Duration::from_secs(300);

const HOUR: Micros = 3600 * SECOND;
/// A local time is up to 12 hours behind UTC, and goes back by one more in autumn.
const LOCAL_TIME_LAG: Micros = 13 * HOUR;
/// The offsets of two texts differ by up to 26 hours, and a space in place of `T` sorts before the rest of its day.
const TEXT_LAG: Micros = 50 * HOUR;

pub(super) struct Settling<'a> {
    pub(super) poll: &'a Poll,
    /// Whether the database orders times by their characters.
    pub(super) is_text: bool,
    pub(super) now: Timestamp,
}

impl Settling<'_> {
    /// Checks that later rows will be sorted behind `cursor`, and that the poll's `overlap` can be measured from it.
    pub(super) fn check(&self, cursor: &Value) -> Result<()> {
        if self.is_text && first_field(cursor).as_str().is_some_and(is_misordered_as_text) {
            let message = format!(
                "the cursor {} is a text, and the database puts '10' before '9' and '01.01.2027' before '31.12.2026'",
                display_value(cursor)
            );
            return Err(Error::invalid("poll.order", message).with_hint(
                "convert it to a number or to ISO 8601 in the query, as in `cast(id as integer) as id`",
            ));
        }

        let is_endless = || self.is_future(cursor) || first_field(cursor).as_str() == Some("-infinity");
        if self.poll.overlap.amount == 0 || self.before_overlap(cursor).is_some() || is_endless() {
            return Ok(());
        }
        Err(self.poll.unmeasurable(cursor))
    }

    pub(super) fn is_future(&self, cursor: &Value) -> bool {
        is_future(cursor, self.poll.overlap, self.now)
    }

    /// Returns whether the floor may rise to `cursor` at all: it is not in the future, and not within the poll's `overlap`.
    pub(super) fn may_pass(&self, cursor: &Value, newest: Option<&Value>) -> bool {
        if self.is_future(cursor) {
            return false;
        }
        if self.poll.overlap.amount == 0 {
            return true;
        }

        let Some(limit) = newest.and_then(|newest| self.before_overlap(newest)) else { return false };
        self.rank(cursor).is_none_or(|rank| rank <= limit)
    }

    /// Returns whether a transaction that was open at `since` may still have been open when the pass `began`.
    pub(super) fn is_young(&self, since: Instant, began: Option<Instant>) -> bool {
        !self.poll.overlap.is_off && began.is_none_or(|began| began < since + LONGEST_TRANSACTION)
    }

    /// Returns whether `cursor` is a time before which a row that is written now may be sorted.
    pub(super) fn is_recent(&self, cursor: &Value, floor: Option<&Value>) -> bool {
        if !is_set(self.now) {
            return false;
        }
        let now = self.now.unix_micros();
        let first = first_field(cursor);

        if let Some(time) = text_as_time(first) {
            let lag = match first.as_str() {
                _ if self.poll.overlap.is_off => 0,
                _ if self.is_text => TEXT_LAG,
                Some(text) if text.ends_with('Z') => 0,
                _ => LOCAL_TIME_LAG,
            };
            return time > now - lag;
        }

        // A large number may be an id. It counts as a time if the one before it can be a time in the past.
        let follows_time =
            floor.and_then(|floor| number_as_time(first_field(floor))).is_some_and(|time| time <= now);
        follows_time && number_as_time(first).is_some_and(|time| time > now)
    }

    fn rank(&self, cursor: &Value) -> Option<Rank> {
        Rank::of(first_field(cursor), self.poll.overlap)
    }

    fn before_overlap(&self, cursor: &Value) -> Option<Rank> {
        self.rank(cursor)?.less(self.poll.overlap)
    }
}

/// Returns whether `text` is a number that will gain a digit, or a date that ends with its year.
fn is_misordered_as_text(text: &str) -> bool {
    if let Ok(number) = text.parse::<u32>() {
        return !text.starts_with('0') && is_serial_number(&number.into());
    }

    let date = text.split(' ').next().unwrap_or_default();
    let digits: Vec<Option<usize>> =
        date.split(['.', '/', '-']).map(|part| part.parse::<u16>().ok().map(|_| part.len())).collect();
    matches!(digits[..], [Some(1 | 2), Some(1 | 2), Some(4)])
}
