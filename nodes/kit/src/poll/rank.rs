//! The order of cursors, and the names by which the items that were emitted are recognised.

use std::collections::HashMap;

use jiff::tz::TimeZone;
use kailash_core::{Text, Value, exec::Timestamp, json::Lenient};

use crate::{
    item_time::read_stated_time,
    seconds::{SECOND, Seconds},
    timetable::is_set,
};

/// The prefix of the state entries for the items that were emitted, and may be read again.
pub(super) const SEEN_PREFIX: &str = "seen/";

/// A time without a zone counts as UTC, so it can seem to be 14 hours ahead.
const MAX_LEAD: i64 = 15 * 3600 * SECOND;

/// How far before its cursor a poll reads again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Overlap {
    /// In millionths of an id or of a second.
    pub(super) amount: i128,
    /// Whether it is a time, so that a number counts as a time in the unit that its size suggests.
    is_time: bool,
}

impl Overlap {
    /// Returns `None` for a value that is no overlap.
    pub(super) fn parse(value: &Value) -> Option<Self> {
        match value {
            Value::Null => Some(Self::default()),
            Value::Str(_) => Some(Self { amount: Seconds::parse(value)?.0.into(), is_time: true }),
            number => {
                Some(Self { amount: millionths(number).filter(|amount| *amount >= 0)?, is_time: false })
            }
        }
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

/// Returns whether `cursor` is a time far after `now`.
pub(super) fn is_future(cursor: &Value, overlap: Overlap, now: Timestamp) -> bool {
    let first = cursor.as_list().and_then(<[Value]>::first).unwrap_or(cursor);
    let may_be_id = millionths(first).is_some() && !overlap.is_time;
    if may_be_id || !is_set(now) {
        return false;
    }
    read_stated_time(first, &TimeZone::UTC).is_ok_and(|time| time.first - now.unix_micros() > MAX_LEAD)
}

/// Returns whether `cursor` is a whole number that is too small for a time. Two items rarely share such a cursor.
pub(super) fn is_serial_number(cursor: &Value) -> bool {
    /// The year 2001, in seconds.
    const EARLIEST_TIME: i64 = 1_000_000_000;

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

/// Names the items of one page, in their order.
#[derive(Default)]
pub(super) struct ItemNames(HashMap<String, usize>);

impl ItemNames {
    /// Returns the name of the state entry for the next item with this `identity`. Items that are equal are numbered, so
    /// that each of them is emitted.
    pub(super) fn next(&mut self, identity: &Value) -> Text {
        let mut json = serde_json::to_value(Lenient(identity, &0.into())).unwrap_or_default();
        // A service may list the fields of an item in another order each time.
        json.sort_all_objects();
        let hash = blake3::hash(json.to_string().as_bytes()).to_hex()[..32].to_owned();

        let count = self.0.entry(hash.clone()).or_default();
        *count += 1;
        format!("{SEEN_PREFIX}{hash}.{count}").into()
    }
}
