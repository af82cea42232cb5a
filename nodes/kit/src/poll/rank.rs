//! Reads cursors as numbers and times.

use jiff::tz::TimeZone;
use kailash_core::{
    Error, Text, Value, comparison::display_value, data_warnings, exec::Timestamp, reading::read_stated_time,
};

use crate::{
    seconds::{Micros, SECOND, Seconds},
    timetable::is_set,
};

/// The year 2001, in seconds. Smaller numbers are no times.
const EARLIEST_TIME: i64 = 1_000_000_000;

/// A time without a zone counts as UTC, so it can seem to be 14 hours ahead.
const MAX_LEAD: i64 = 15 * 3600 * SECOND;

/// How far before its cursor a poll reads again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Overlap {
    /// In millionths of an id or of a second.
    pub(super) amount: i128,
    /// Whether it is a time, so that a number counts as a time in the unit that its size suggests.
    is_time: bool,
    /// Whether it was set to 0, so that a query has no default overlap either.
    pub(super) is_off: bool,
}

impl Overlap {
    /// Returns `None` for a value that is no overlap.
    pub(super) fn parse(value: &Value) -> Option<Self> {
        let (amount, is_time) = match value {
            Value::Null => return Some(Self::default()),
            Value::Str(_) => (Seconds::parse(value)?.0.into(), true),
            number => (millionths(number).filter(|amount| *amount >= 0)?, false),
        };
        Some(Self { amount, is_time, is_off: amount == 0 })
    }
}

/// The place of a cursor among the others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank(Vec<RankPart>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RankPart {
    /// A number or a time, in millionths.
    Amount(i128),
    Text(Text),
}

impl Rank {
    /// Returns `None` unless `cursor` is a number, a time, a text, or a list of those.
    pub(super) fn of(cursor: &Value, overlap: Overlap) -> Option<Self> {
        let values = cursor.as_list().unwrap_or(std::slice::from_ref(cursor));
        let parts =
            values.iter().enumerate().map(|(index, value)| part_of(value, overlap.is_time && index == 0));
        parts.collect::<Option<_>>().map(Self)
    }

    /// Returns whether a part is neither a number nor a time, so that only its source knows its order.
    pub(super) fn has_text(&self) -> bool {
        self.0.iter().any(|part| matches!(part, RankPart::Text(_)))
    }

    /// Returns the lowest rank that is `overlap` before this one, unless this one is a text, which has no distances.
    pub(super) fn less(&self, overlap: Overlap) -> Option<Self> {
        match self.0.first()? {
            _ if overlap.amount == 0 => Some(self.clone()),
            RankPart::Amount(amount) => {
                Some(Self(vec![RankPart::Amount(amount.saturating_sub(overlap.amount))]))
            }
            RankPart::Text(_) => None,
        }
    }
}

pub(super) fn first_field(cursor: &Value) -> &Value {
    cursor.as_list().and_then(<[Value]>::first).unwrap_or(cursor)
}

/// Returns the time in a text that is no number. Without a zone, it counts as UTC.
pub(super) fn text_as_time(value: &Value) -> Option<Micros> {
    if value.as_str().is_none() || millionths(value).is_some() {
        return None;
    }
    read_stated_time(value, &TimeZone::UTC).ok().map(|time| time.first)
}

/// Returns the time that a number would be, if it is large enough for one.
pub(super) fn number_as_time(value: &Value) -> Option<Micros> {
    if millionths(value)? < i128::from(EARLIEST_TIME * SECOND) {
        return None;
    }
    read_stated_time(value, &TimeZone::UTC).ok().map(|time| time.first)
}

/// Returns whether `cursor` is a time far after `now`, or a value that databases sort after all others.
pub(super) fn is_future(cursor: &Value, overlap: Overlap, now: Timestamp) -> bool {
    let first = first_field(cursor);
    let is_last_value = match first {
        Value::Str(text) => {
            matches!(text.as_str(), "infinity" | "Infinity" | "NaN") || text.starts_with("9999-12-3")
        }
        Value::Float(number) => number.is_nan() || *number == f64::INFINITY,
        _ => false,
    };
    if is_last_value {
        return true;
    }

    let may_be_id = millionths(first).is_some() && !overlap.is_time;
    if may_be_id || !is_set(now) {
        return false;
    }
    read_stated_time(first, &TimeZone::UTC).is_ok_and(|time| time.first - now.unix_micros() > MAX_LEAD)
}

/// Warns if the `cursor` of a new item is in the future.
pub(super) fn warn_of_future(cursor: &Value, overlap: Overlap, now: Timestamp) {
    if is_future(cursor, overlap, now) {
        data_warnings::record("poll.future", || {
            let message =
                format!("an item has the time {}, so the cursor stays before it", display_value(cursor));
            Error::invalid("poll.future", message).with_hint("check the clocks, or correct the item")
        });
    }
}

/// Returns whether `cursor` is a whole number that is too small for a time. Two items rarely share such a cursor.
pub(super) fn is_serial_number(cursor: &Value) -> bool {
    cursor.as_i64().is_some_and(|number| number < EARLIEST_TIME)
}

fn part_of(value: &Value, is_time: bool) -> Option<RankPart> {
    let time = || read_stated_time(value, &TimeZone::UTC).ok().map(|time| i128::from(time.first));
    let amount = if is_time { time() } else { millionths(value).or_else(time) };
    match (amount, value) {
        (Some(amount), _) => Some(RankPart::Amount(amount)),
        (None, Value::Str(text)) if !text.is_empty() => Some(RankPart::Text(text.clone())),
        _ => None,
    }
}

/// Returns a number, which may be written as text, in millionths. Whole numbers keep all their digits.
#[expect(clippy::cast_possible_truncation, reason = "the conversion saturates, and finer parts do not count")]
fn millionths(value: &Value) -> Option<i128> {
    let whole = match value {
        Value::Int(number) => Some(i128::from(*number)),
        Value::UInt(number) => Some(i128::from(*number)),
        Value::Str(text) => text.parse().ok(),
        _ => None,
    };
    if let Some(whole) = whole {
        return whole.checked_mul(SECOND.into());
    }

    let number = value.as_f64().or_else(|| value.as_str()?.parse().ok())?;
    number.is_finite().then(|| (number * 1e6).round() as i128)
}
