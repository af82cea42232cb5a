//! Reads the range of a query of the history, for the node, the routes and the command.

use std::ops::Range;

use jiff::tz::TimeZone;
use kailash_core::{Error, Result, Value, comparison::display_value, reading::as_number};
use kailash_edge::plant::history::Micros;
use kailash_nodes_kit::{
    item_time::read_time,
    seconds::{SECOND, Seconds},
};

const DEFAULT_SPAN: Micros = 86_400 * SECOND;

/// The times of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueryRange {
    /// The start, and the first time after the end.
    pub times: Range<Micros>,
    /// The length of an interval, if the query is by interval.
    pub every: Option<Micros>,
}

/// An end of a range.
enum Border {
    At(Micros),
    Ago(Micros),
}

impl QueryRange {
    /// Reads `from` and `to`, each a time or a duration before `now`. They default to the day up to `now`. Times without an
    /// offset are in `zone`.
    ///
    /// # Errors
    /// Code `history.range`.
    pub fn parse([from, to, every]: [Option<&Value>; 3], now: Micros, zone: &TimeZone) -> Result<Self> {
        let every = match every {
            Some(value) => Some(
                Seconds::parse(value).ok_or_else(|| refusal("every", value, "a duration such as `1h`"))?.0,
            ),
            None => None,
        };

        let end = match to.map(|value| read_border("to", value, zone)).transpose()? {
            Some(Border::At(time)) => time,
            Some(Border::Ago(duration)) => now - duration,
            None => now + 1,
        };

        // Intervals begin at `from`, so one that is not stated exactly moves back to a round time.
        let rounded = |time: Micros| (time - time.rem_euclid(every.unwrap_or(1).max(1))).max(0);
        let start = match from.map(|value| read_border("from", value, zone)).transpose()? {
            Some(Border::At(time)) => time,
            Some(Border::Ago(duration)) => rounded(now - duration),
            None => rounded(end - DEFAULT_SPAN),
        };
        Ok(Self { times: start..end, every })
    }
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
