//! The order and the equality of text that holds a time.

use jiff::{Timestamp, tz::Offset};

use crate::time_text::{DateOrder, ParsedTime};

/// The largest offset of a time zone.
const MAX_OFFSET_SECONDS: u64 = 14 * 60 * 60;
/// The length of `2026-03-13`.
const DATE_BYTES: usize = 10;

/// A time by which text is ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeKey {
    /// The instant. A time without an offset counts as UTC.
    pub(crate) instant: Timestamp,
    pub(crate) has_offset: bool,
}

impl TimeKey {
    /// Parses a time that has only one reading. Its year has four digits, because `1.2.30` may be a version.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if !(8..=64).contains(&text.len()) {
            return None;
        }
        let time = if starts_with_date(text) {
            ParsedTime::parse(text, DateOrder::YearFirst)?
        } else {
            let runs = text.as_bytes().split(|byte| !byte.is_ascii_digit());
            let mut numbers = runs.filter(|digits| !digits.is_empty());
            let may_be_date = numbers.clone().count() > 1 && numbers.any(|digits| digits.len() == 4);
            may_be_date.then(|| ParsedTime::detect(text))??
        };
        Some(match time {
            ParsedTime::Instant(instant) => Self { instant, has_offset: true },
            ParsedTime::Local(time) => {
                Self { instant: Offset::UTC.to_timestamp(time).ok()?, has_offset: false }
            }
        })
    }

    /// Returns whether the order of two times depends on the zone that one of them lacks.
    pub(crate) fn needs_zone(self, other: Self) -> bool {
        self.has_offset != other.has_offset
            && self.instant.as_second().abs_diff(other.instant.as_second()) <= MAX_OFFSET_SECONDS
    }
}

/// Returns whether `text` starts like `2026-03-13`.
#[inline]
pub(crate) fn starts_with_date(text: &str) -> bool {
    matches!(text.as_bytes(), [b'0'..=b'9', _, _, _, b'-', _, b'0'..=b'9', b'-', _, b'0'..=b'9', ..])
}

/// Returns whether one text is an ISO 8601 date, and the other starts with one. They compare by the day as written.
pub(crate) fn compare_by_day(a: &str, b: &str) -> bool {
    a.len().min(b.len()) == DATE_BYTES && starts_with_date(a) && starts_with_date(b)
}

/// Parses an ISO 8601 date with a time of day. Its shape rules out nearly all other text at once.
#[inline]
fn iso_time(text: &str) -> Option<TimeKey> {
    if text.len() > DATE_BYTES && starts_with_date(text) { TimeKey::parse(text) } else { None }
}

/// Returns whether two texts are identical, or the same ISO 8601 time.
#[inline]
pub(crate) fn text_equal(a: &str, b: &str) -> bool {
    a == b || iso_time(b).is_some_and(|time| iso_time(a) == Some(time))
}

/// Returns the one spelling of all equal ISO 8601 times, as a key for groups and joins, or `None` for other text.
#[inline]
#[must_use]
pub fn canonical_time(text: &str) -> Option<String> {
    let TimeKey { instant, has_offset } = iso_time(text)?;
    let mut canonical = instant.to_string();
    if !has_offset {
        // The `Z`.
        canonical.pop();
    }
    Some(canonical)
}
