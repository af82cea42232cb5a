//! Reads the range of a query of the history, for the node, the routes and the command.

use std::ops::Range;

use jiff::tz::TimeZone;
use kailash_core::{
    Error, Result, Value,
    calendar::{Calendar, Micros},
    comparison::display_value,
    reading::{as_number, read_time},
};
use kailash_nodes_kit::seconds::{SECOND, Seconds};

const DEFAULT_SPAN: Micros = 86_400 * SECOND;

/// The times of a query.
#[derive(Clone, Debug)]
pub struct QueryRange {
    /// The start, and the first time after the end.
    pub times: Range<Micros>,
    /// What divides the times, if the query is by interval.
    pub every: Option<Calendar>,
}

/// An end of a range.
enum Border {
    At(Micros),
    Ago(Micros),
}

impl QueryRange {
    /// Reads `from` and `to`, each a time or a duration before `now`. They default to the day up to `now`. `zone` has the
    /// times without an offset, and the calendar of `every`.
    ///
    /// # Errors
    /// Code `history.range`.
    pub fn parse([from, to, every]: [Option<&Value>; 3], now: Micros, zone: &TimeZone) -> Result<Self> {
        let mut calendar = every.map(|every| read_calendar(every, zone)).transpose()?;

        let end = match to.map(|value| read_border("to", value, zone)).transpose()? {
            Some(Border::At(time)) => time,
            Some(Border::Ago(duration)) => now - duration,
            None => now + 1,
        };

        // A start that is not stated exactly moves back, so that the first interval is whole.
        let rounded = |time: Micros| {
            let period = calendar.as_ref().and_then(|calendar| calendar.period_at(time));
            period.map_or(time, |(start, _)| start).max(0)
        };
        let start = match from.map(|value| read_border("from", value, zone)).transpose()? {
            Some(Border::At(time)) => time,
            Some(Border::Ago(duration)) => rounded(now - duration),
            None => rounded(end - DEFAULT_SPAN),
        };

        // Months and shifts say themselves when they begin, and a length does not.
        if every.and_then(Seconds::parse).is_some() {
            calendar = calendar.map(|calendar| calendar.aligned_to(start));
        }
        Ok(Self { times: start..end, every: calendar })
    }
}

fn read_calendar(every: &Value, zone: &TimeZone) -> Result<Calendar> {
    let zone = zone.clone();
    let calendar = match (Seconds::parse(every), every) {
        (Some(Seconds(length)), _) => Calendar::of_length(length, zone),
        (None, Value::Str(starts)) if starts.contains(':') => {
            Calendar::of_shifts(starts.split(',').map(str::trim), zone).ok()
        }
        (None, Value::Str(unit)) => Calendar::of_unit(unit, zone),
        (None, Value::List(starts)) => {
            Calendar::of_shifts(starts.iter().map(|start| start.as_str().unwrap_or_default()), zone).ok()
        }
        (None, _) => None,
    };

    let expected =
        "a length such as `1h`, `week`, `month`, `year`, or the starts of shifts such as `06:00,18:00`";
    calendar.ok_or_else(|| refusal("every", every, expected))
}

fn read_border(name: &str, value: &Value, zone: &TimeZone) -> Result<Border> {
    // A bare number counts from 1970, as the time of an item does.
    if as_number(value).is_none()
        && let Some(Seconds(duration)) = Seconds::parse(value)
    {
        return Ok(Border::Ago(duration));
    }

    let time = read_time(value, zone);
    time.map(Border::At)
        .map_err(|_| refusal(name, value, "a time such as `2026-03-02T08:00:00Z`, or an age such as `7d`"))
}

fn refusal(name: &str, value: &Value, expected: &str) -> Error {
    Error::invalid("history.range", format!("`{name}` must be {expected}, not {}", display_value(value)))
}
