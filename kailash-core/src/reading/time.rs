//! Reads the time of an item.

use jiff::{
    SignedDuration, Timestamp,
    civil::DateTime,
    tz::{AmbiguousOffset, TimeZone},
};

use super::as_number;
use crate::{
    Error, Result, Value,
    calendar::Micros,
    comparison::display_value,
    data_warnings,
    time_text::{DateOrder, ParsedTime, parse_zone},
};

/// The years in which the digits of a number are taken for a date.
const DIGIT_YEARS: std::ops::Range<i64> = 1970..2200;

/// How far a local time must go back to be the second pass through a repeated hour, and not just out of order.
const MAX_DISORDER: Micros = 900_000_000;

/// The time that an item states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StatedTime {
    /// The time, or its first occurrence.
    pub first: Micros,
    /// The second occurrence of a local time in the hour that the clocks repeat.
    pub second: Option<Micros>,
}

/// How far the times of a source have come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TimeOrder {
    /// The time that the source has reached.
    pub reached: Micros,
    /// Its last step, which is negative if the newest items come first. It is 0 for items that may share their times.
    pub step: Micros,
}

impl TimeOrder {
    /// Describes a source that has `reached` a time with a `step`.
    #[must_use]
    pub fn new(reached: Micros, step: Micros) -> Self {
        Self { reached, step }
    }
}

impl StatedTime {
    /// Returns the time of an item that has `entered_at` that time of the machine's clock. Of a local time that occurs
    /// twice, it chooses by that clock if the item is fresh, and otherwise by the `order` of the earlier items.
    pub fn place(
        self,
        value: &Value,
        entered_at: Micros,
        order: impl FnOnce() -> Option<TimeOrder>,
    ) -> Micros {
        let Self { first, second: Some(second) } = self else { return self.first };
        warn_of_repeated_time(value, "is placed by the order of the items");

        for time in [first, second] {
            if (entered_at - time).abs() < MAX_DISORDER {
                return time;
            }
        }
        let Some(TimeOrder { reached, step }) = order() else { return first };

        let (met_first, met_next) = if step < 0 { (second, first) } else { (first, second) };
        let way_back = if step < 0 { second - reached } else { reached - first };
        // The times of an hourly meter never turn back. It states one of them twice.
        let repeats = reached == met_first && step.saturating_abs() >= second - first;
        if way_back > MAX_DISORDER || repeats { met_next } else { met_first }
    }
}

/// Returns the zone of the parameter `timezone`.
///
/// # Errors
/// Code `time.zone`.
pub fn time_zone(name: Option<&str>) -> Result<TimeZone> {
    name.map_or(Ok(TimeZone::UTC), parse_zone).map_err(|error| error.at("timezone"))
}

/// Reads the time of an item. Text without an offset is in `zone`. A time that occurs twice there counts as the first
/// one, with a warning.
///
/// # Errors
/// Code `state.time`.
pub fn read_time(value: &Value, zone: &TimeZone) -> Result<Micros> {
    let stated = read_stated_time(value, zone)?;
    if stated.second.is_some() {
        warn_of_repeated_time(value, "counts as the first one");
    }
    Ok(stated.first)
}

/// Reads the time of an item, and leaves the choice to the caller if it occurs twice in `zone`.
///
/// # Errors
/// Code `state.time`.
pub fn read_stated_time(value: &Value, zone: &TimeZone) -> Result<StatedTime> {
    if let Value::Int(number) = value
        && let Some(first) = from_usual_number(*number)
    {
        return Ok(StatedTime { first, second: None });
    }

    let stated = match parse(value) {
        Some(ParsedTime::Instant(time)) => Some(StatedTime { first: time.as_microsecond(), second: None }),
        Some(ParsedTime::Local(time)) => in_zone(time, zone),
        None => None,
    };
    stated.ok_or_else(|| {
        Error::invalid("state.time", format!("{} is not a time", display_value(value)))
            .with_hint("use RFC 3339 or a number since 1970, or convert it in `time` with `strptime`")
    })
}

/// Warns that the local time `value` occurs twice, and says what the node `does` about it.
fn warn_of_repeated_time(value: &Value, does: &str) {
    data_warnings::record("state.ambiguous", || {
        let time = display_value(value);
        let message = format!("the local time {time} occurs twice, because the clocks go back, and {does}");
        Error::invalid("state.ambiguous", message).with_hint("send times in UTC, or with their offset")
    });
}

/// Reads the seconds or milliseconds since 1970 of a time in this era. With ten or thirteen digits, they cannot be a date.
fn from_usual_number(number: i64) -> Option<Micros> {
    match number {
        1_000_000_000..10_000_000_000 => Some(number * 1_000_000),
        1_000_000_000_000..10_000_000_000_000 => Some(number * 1000),
        _ => None,
    }
}

fn parse(value: &Value) -> Option<ParsedTime> {
    if let Some(text) = value.as_str() {
        if let Ok(time) = text.parse() {
            return Some(ParsedTime::Instant(time));
        }
        if let Some(time) = ParsedTime::detect(text.trim()) {
            return Some(time);
        }
    }

    let number = as_number(value)?;
    if let Some(time) = number.as_i64().and_then(from_digits) {
        return Some(ParsedTime::Local(time));
    }
    from_number(&number).map(ParsedTime::Instant)
}

fn in_zone(time: DateTime, zone: &TimeZone) -> Option<StatedTime> {
    let ambiguous = zone.to_ambiguous_timestamp(time);
    let mut second = None;
    if let AmbiguousOffset::Fold { .. } = ambiguous.offset() {
        second = Some(ambiguous.later().ok()?.as_microsecond());
    }
    Some(StatedTime { first: ambiguous.compatible().ok()?.as_microsecond(), second })
}

/// Reads a number such as 20260302083000, which is what a reader makes of a time without separators. Counted from 1970,
/// it would be in the year 2612.
fn from_digits(number: i64) -> Option<DateTime> {
    let digits = number.checked_ilog10()? + 1;
    if !matches!(digits, 8 | 12 | 14 | 17) || !DIGIT_YEARS.contains(&(number / 10_i64.pow(digits - 4))) {
        return None;
    }

    let (whole, millis) = if digits == 17 { (number / 1000, number % 1000) } else { (number, 0) };
    let ParsedTime::Local(time) = ParsedTime::parse(&whole.to_string(), DateOrder::YearFirst)? else {
        return None;
    };
    // A count of seconds can have as few digits, such as the time since the start of a device.
    if digits == 8 {
        data_warnings::record("state.ambiguous", || {
            let message =
                format!("the time {number} counts as seconds since 1970, but may be the date {time}");
            Error::invalid("state.ambiguous", message)
                .with_hint("if it is a date, pass it as text, as in `time: day|string`")
        });
        return None;
    }
    time.checked_add(SignedDuration::from_millis(millis)).ok()
}

/// Tells the unit by the size: 10^11 seconds are in the year 5138, and as many milliseconds in 1973.
fn from_number(number: &Value) -> Option<Timestamp> {
    let magnitude = number.as_f64()?.abs();
    let nanos_per_unit = [(1e11, 1_000_000_000), (1e14, 1_000_000), (1e17, 1000)];
    let unit: i32 =
        nanos_per_unit.into_iter().find(|(limit, _)| magnitude < *limit).map_or(1, |(_, nanos)| nanos);
    let micros = match (number.as_i64(), unit) {
        (Some(nanos), 1) => nanos.div_euclid(1000),
        (Some(whole), _) => whole * i64::from(unit / 1000),
        // A double has no more than microseconds for the present time.
        (None, _) => {
            let time = SignedDuration::try_from_secs_f64(number.as_f64()? * f64::from(unit) / 1e9).ok()?;
            Micros::try_from((time.as_nanos() + 500).div_euclid(1000)).ok()?
        }
    };
    Timestamp::from_microsecond(micros).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Micros = 60_000_000;

    #[test]
    fn times_of_the_repeated_hour_keep_their_steps_in_either_direction() {
        let vienna = parse_zone("Europe/Vienna").unwrap();
        let change = read_time(&"2026-10-25T01:00:00Z".into(), &vienna).unwrap();

        for step in [1, 15, 30, 60, -1, -15, -30, -60].map(|minutes| minutes * MINUTE) {
            let count = 120 * MINUTE / step.abs();
            for time in (-count..=count).map(|number| change + number * step) {
                let wall = vienna.to_datetime(Timestamp::from_microsecond(time).unwrap());
                let value = Value::from(wall.to_string());

                let stated = read_stated_time(&value, &vienna).unwrap();
                let placed = stated.place(&value, 0, || Some(TimeOrder::new(time - step, step)));
                assert_eq!(placed, time, "{wall} after a step of {step}");
            }
        }
    }

    #[test]
    fn item_that_a_frequent_source_sends_twice_keeps_its_pass() {
        let value = Value::from("2026-10-25 02:10");
        let stated = read_stated_time(&value, &parse_zone("Europe/Vienna").unwrap()).unwrap();

        assert_eq!(stated.place(&value, 0, || Some(TimeOrder::new(stated.first, MINUTE))), stated.first);
    }
}
