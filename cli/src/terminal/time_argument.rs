//! Parses durations and times, either absolute (`2026-07-01`) or relative to now (`90d`), and prints times.

use std::time::Duration;

use jiff::{
    Span,
    tz::{AmbiguousOffset, TimeZone},
};
use kailash_core::{
    exec::Timestamp,
    time_text::{DateOrder, ParsedTime},
};

/// Parses a time, or a duration after now. A time without an offset is in UTC.
pub(crate) fn future(text: &str) -> Result<Timestamp, String> {
    in_zone(parse(text, |span| span)?, &TimeZone::UTC)
}

/// Parses a time, or a duration before now. A time without an offset is in UTC.
pub(crate) fn past(text: &str) -> Result<Timestamp, String> {
    in_zone(past_in_any_zone(text)?, &TimeZone::UTC)
}

/// Like [`past`], for a command that learns the zone later.
pub(crate) fn past_in_any_zone(text: &str) -> Result<ParsedTime, String> {
    parse(text, Span::negate)
}

/// Returns the first instant at which the clocks of `zone` have reached `time`, as a schedule counts it.
pub(crate) fn in_zone(time: ParsedTime, zone: &TimeZone) -> Result<Timestamp, String> {
    let local = match time {
        ParsedTime::Instant(instant) => return Ok(Timestamp::from_unix_micros(instant.as_microsecond())),
        ParsedTime::Local(local) => local,
    };

    let candidates = zone.to_ambiguous_timestamp(local);
    let is_skipped = matches!(candidates.offset(), AmbiguousOffset::Gap { .. });
    let mut instant = candidates.earlier().map_err(|_| format!("the time {local} is out of range"))?;
    if is_skipped && let Some(jump) = zone.following(instant).next() {
        instant = jump.timestamp();
    }
    Ok(Timestamp::from_unix_micros(instant.as_microsecond()))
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

fn parse(text: &str, direction: fn(Span) -> Span) -> Result<ParsedTime, String> {
    let from_now = || {
        let now = jiff::Timestamp::now().to_zoned_datetime(TimeZone::UTC);
        Some(ParsedTime::Instant(now.checked_add(direction(text.parse().ok()?)).ok()?.timestamp()))
    };
    from_now().or_else(|| ParsedTime::parse(text, DateOrder::YearFirst)).ok_or_else(|| {
        "expected a duration such as `12h` or `90d`, or a time such as `2026-07-01` or `2026-07-01T12:00:00+02:00`".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_vienna(text: &str) -> String {
        let zone = TimeZone::get("Europe/Vienna").unwrap();
        to_seconds(in_zone(past_in_any_zone(text).unwrap(), &zone).unwrap())
    }

    #[test]
    fn only_a_time_without_an_offset_is_in_the_zone() {
        assert_eq!(in_vienna("2026-02-02"), "2026-02-01T23:00:00Z");
        assert_eq!(in_vienna("2026-07-02 06:30"), "2026-07-02T04:30:00Z");
        assert_eq!(in_vienna("2026-02-02T00:00:00Z"), "2026-02-02T00:00:00Z");
        assert_eq!(to_seconds(past("2026-02-02").unwrap()), "2026-02-02T00:00:00Z");
    }

    #[test]
    fn skipped_or_repeated_time_is_the_instant_at_which_a_schedule_runs() {
        assert_eq!(in_vienna("2026-03-29 02:30"), "2026-03-29T01:00:00Z");
        assert_eq!(in_vienna("2026-10-25 02:30"), "2026-10-25T00:30:00Z");
    }
}
