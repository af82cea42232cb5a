//! Parses time arguments, either absolute (`2026-07-01`) or relative to now (`90d`).

use jiff::{Span, tz::TimeZone};
use kailash_core::exec::Timestamp;
use kailash_nodes::data::table::DateFormat;

/// Parses a time, or a duration after now.
pub(super) fn future(text: &str) -> Result<Timestamp, String> {
    parse(text, |span| span)
}

/// Parses a time, or a duration before now.
pub(super) fn past(text: &str) -> Result<Timestamp, String> {
    parse(text, Span::negate)
}

fn parse(text: &str, direction: fn(Span) -> Span) -> Result<Timestamp, String> {
    let from_now = || {
        let now = jiff::Timestamp::now().to_zoned_datetime(TimeZone::UTC);
        Some(now.checked_add(direction(text.parse().ok()?)).ok()?.timestamp().as_microsecond())
    };
    let micros = from_now().or_else(|| DateFormat::YearFirst.read(text));
    micros.map(Timestamp::from_unix_micros).ok_or_else(|| {
        "expected a duration such as `12h` or `90d`, or a time such as `2026-07-01` or `2026-07-01T12:00:00+02:00`".to_owned()
    })
}
