//! Parses durations and times, either absolute (`2026-07-01`) or relative to now (`90d`), and prints times.

use std::time::Duration;

use jiff::{Span, tz::TimeZone};
use kailash_core::exec::Timestamp;
use kailash_nodes::data::table::DateFormat;

/// Parses a time, or a duration after now.
pub(crate) fn future(text: &str) -> Result<Timestamp, String> {
    parse(text, |span| span)
}

/// Parses a time, or a duration before now.
pub(crate) fn past(text: &str) -> Result<Timestamp, String> {
    parse(text, Span::negate)
}

/// Parses a duration, or a number of seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let of_span = || {
        let days = jiff::SpanRelativeTo::days_are_24_hours();
        Duration::try_from(text.parse::<Span>().ok()?.to_duration(days).ok()?).ok()
    };
    let of_seconds = || Duration::try_from_secs_f64(text.parse().ok()?).ok();
    of_span().or_else(of_seconds).ok_or_else(|| "expected a duration such as `30s`, `2h` or `1d`".to_owned())
}

/// Formats a time in UTC without the fraction of its second.
pub(crate) fn to_seconds(time: Timestamp) -> String {
    jiff::Timestamp::from_millisecond(time.unix_millis())
        .map_or_else(|_| time.to_string(), |time| format!("{time:.0}"))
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
