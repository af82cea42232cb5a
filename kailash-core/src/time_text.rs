//! Parses times as people and devices write them: RFC 3339, `31.01.2024 12:30`, `1/31/2024 2:05 PM`, `7 Mar 2014`.

use jiff::{
    Timestamp,
    civil::{Date, DateTime, Time},
    tz::{Offset, TimeZone},
};

use crate::{Error, Result};

const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

/// The order of the parts of a date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DateOrder {
    /// `2024-01-31` or `20240131`.
    YearFirst,
    /// `31.01.2024` or `31/01/2024`.
    DayFirst,
    /// `01/31/2024`.
    MonthFirst,
}

/// The time that a text states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParsedTime {
    /// A time with an offset.
    Instant(Timestamp),
    /// A time without an offset. A date alone is its midnight.
    Local(DateTime),
}

impl ParsedTime {
    /// Parses a date in `order`, with an optional time of day and offset.
    #[must_use]
    pub fn parse(text: &str, order: DateOrder) -> Option<Self> {
        if order == DateOrder::YearFirst {
            // Try a timestamp first, because parsing a civil time would ignore the offset.
            if let Ok(time) = text.parse().map(Self::Instant).or_else(|_| text.parse().map(Self::Local)) {
                return Some(time);
            }
        }
        let Some(colon) = text.find(':') else {
            let midnight = parse_date(text, order).map(|date| date.to_datetime(Time::midnight()));
            return midnight.or_else(|| parse_compact(text, order)).map(Self::Local);
        };
        let date = text.get(..colon)?.trim_end_matches(|symbol: char| symbol.is_ascii_digit());
        Self::on_date(parse_date(date.trim_end_matches(['T', '_']), order)?, text.get(date.len()..)?)
    }

    /// Parses `text` unless its meaning depends on the order, as that of `01/02/2024` does.
    #[must_use]
    pub fn detect(text: &str) -> Option<Self> {
        let orders = [DateOrder::YearFirst, DateOrder::DayFirst, DateOrder::MonthFirst];
        let mut times = orders.into_iter().filter_map(|order| Self::parse(text, order));
        let first = times.next()?;
        times.all(|time| time == first).then_some(first)
    }

    /// Parses a time of day on `date`, such as `08:30`, `2:05:10.5 PM` or `24:00 CET`.
    #[must_use]
    pub fn on_date(date: Date, clock: &str) -> Option<Self> {
        let rest = clock.trim_start_matches(|symbol: char| matches!(symbol, '0'..='9' | ':' | '.' | ','));
        let mut parts = clock.strip_suffix(rest)?.splitn(3, ':');
        let mut hour = parse_two_digits(parts.next()?)?;
        let minute = parse_two_digits(parts.next()?)?;
        let seconds = parts.next().unwrap_or("0");
        let (second, fraction) = seconds.split_once(['.', ',']).unwrap_or((seconds, ""));
        let nanos = format!("{fraction:0<9}").get(..9)?.parse().ok()?;
        let rest = rest.to_ascii_uppercase();
        let mut zone = rest.trim();
        if let Some((half @ ("AM" | "PM"), remainder)) = zone.split_at_checked(2) {
            if !(1..=12).contains(&hour) {
                return None;
            }
            hour = hour % 12 + if half == "PM" { 12 } else { 0 };
            zone = remainder.trim();
        }
        let time = local_time(date, [hour, minute, parse_two_digits(second)?], nanos)?;
        if zone.is_empty() {
            return Some(Self::Local(time));
        }
        // Go and JavaScript write the zone's name after its offset.
        let zone = zone.split(' ').find(|part| part.contains(['+', '-'])).unwrap_or(zone);
        let offset = parse_offset(zone).or_else(|| abbreviation_offset(zone))?;
        offset.to_timestamp(time).ok().map(Self::Instant)
    }

    /// Returns the instant, reading a local time in `zone`. Returns `None` if the clocks skip or repeat that time.
    #[must_use]
    pub fn in_zone(self, zone: &TimeZone) -> Option<Timestamp> {
        match self {
            Self::Instant(time) => Some(time),
            Self::Local(time) => zone.to_ambiguous_timestamp(time).unambiguous().ok(),
        }
    }
}

/// Returns the zone with an IANA name such as `Europe/Vienna`, or with a fixed offset such as `+02:00` or `UTC+2`.
///
/// # Errors
/// Code `time.zone`.
pub fn parse_zone(name: &str) -> Result<TimeZone> {
    parse_offset(name).map(TimeZone::fixed).or_else(|| TimeZone::get(name).ok()).ok_or_else(|| {
        Error::invalid("time.zone", format!("`{name}` is not a time zone"))
            .with_hint("use a name such as `Europe/Vienna`, or an offset such as `+01:00`")
    })
}

fn parse_offset(text: &str) -> Option<Offset> {
    let signed = text.strip_prefix("UTC").or_else(|| text.strip_prefix("GMT")).unwrap_or(text);
    let digits = signed.strip_prefix(['+', '-'])?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() == 4 => digits.split_at_checked(2)?,
        None => (digits, "0"),
    };
    let seconds = (i32::from(parse_two_digits(hours)?) * 60 + i32::from(parse_two_digits(minutes)?)) * 60;
    Offset::from_seconds(if signed.starts_with('-') { -seconds } else { seconds }).ok()
}

/// Leaves out abbreviations with several common meanings, such as CST and IST.
fn abbreviation_offset(name: &str) -> Option<Offset> {
    let hours = match name {
        "PST" => -8,
        "PDT" | "MST" => -7,
        "MDT" => -6,
        "EST" => -5,
        "EDT" => -4,
        "Z" | "UTC" | "GMT" | "WET" => 0,
        "CET" | "MEZ" | "WEST" => 1,
        "CEST" | "MESZ" | "EET" => 2,
        "EEST" => 3,
        "JST" | "KST" => 9,
        "AEST" => 10,
        "AEDT" => 11,
        _ => return None,
    };
    Offset::from_hours(hours).ok()
}

fn local_time(date: Date, clock: [i8; 3], nanos: i32) -> Option<DateTime> {
    match clock {
        [24, 0, 0] if nanos == 0 => Some(date.tomorrow().ok()?.to_datetime(Time::midnight())),
        [hour, minute, second] => Some(date.to_datetime(Time::new(hour, minute, second, nanos).ok()?)),
    }
}

/// Parses a date of eight digits with up to six for the time, such as `2024013112` or `20240131_123000`.
fn parse_compact(text: &str, order: DateOrder) -> Option<DateTime> {
    let (date, clock) = text.split_at_checked(8)?;
    let clock = clock.strip_prefix(['_', '-', ' ']).unwrap_or(clock);
    if !matches!(clock.len(), 0 | 2 | 4 | 6) || !clock.is_ascii() {
        return None;
    }
    let part = |start: usize| clock.get(start..start + 2).map_or(Some(0), parse_two_digits);
    local_time(parse_compact_date(date, order)?, [part(0)?, part(2)?, part(4)?], 0)
}

fn parse_compact_date(text: &str, order: DateOrder) -> Option<Date> {
    let [year, month, day] = match order {
        DateOrder::YearFirst => [0..4, 4..6, 6..8],
        DateOrder::DayFirst => [4..8, 2..4, 0..2],
        DateOrder::MonthFirst => [4..8, 0..2, 2..4],
    };
    // Other centuries are more likely plain numbers.
    let year = full_year(text.get(year)?).filter(|year| (1900..2100).contains(year))?;
    Date::new(year, parse_two_digits(text.get(month)?)?, parse_two_digits(text.get(day)?)?).ok()
}

fn parse_date(text: &str, order: DateOrder) -> Option<Date> {
    let mut parts = text
        .split(['-', '/', '.', ' ', ','])
        .filter(|part| !part.is_empty())
        .skip_while(|part| number_of_name(&WEEKDAYS, part).is_some());
    let [first, second, third] = match [parts.next(), parts.next(), parts.next(), parts.next()] {
        [Some(digits), None, ..] if digits.len() == 8 => return parse_compact_date(digits, order),
        [Some(first), Some(second), Some(third), None] => [first, second, third],
        _ => return None,
    };
    let [year, month, day] = match order {
        _ if number_of_name(&MONTHS, first).is_some() => [third, first, second],
        _ if number_of_name(&MONTHS, second).is_some() && first.len() < 4 => [third, second, first],
        // A two-digit year comes first only with hyphens: `13/02/24` starts with the day.
        DateOrder::YearFirst if first.len() == 4 || text.contains('-') => [first, second, third],
        DateOrder::DayFirst => [third, second, first],
        // Month-first dates are never written with dots.
        DateOrder::MonthFirst if !text.contains('.') => [third, first, second],
        _ => return None,
    };
    let month = parse_two_digits(month).or_else(|| number_of_name(&MONTHS, month))?;
    Date::new(full_year(year)?, month, parse_two_digits(day)?).ok()
}

/// Returns the 1-based position of the abbreviation with which `text` starts.
fn number_of_name(names: &[&str], text: &str) -> Option<i8> {
    let start = text.get(..3)?;
    i8::try_from(names.iter().position(|name| name.eq_ignore_ascii_case(start))? + 1).ok()
}

fn parse_two_digits(text: &str) -> Option<i8> {
    if text.len() <= 2 && !text.starts_with(['+', '-']) { text.parse().ok() } else { None }
}

/// Parses a year of four or two digits. Two-digit years from 70 are in the last century.
fn full_year(text: &str) -> Option<i16> {
    let year: i16 = text.parse().ok()?;
    match text.len() {
        4 => Some(year),
        2 if year < 70 => Some(2000 + year),
        2 => Some(1900 + year),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_instant_are_equal() {
        let zone = parse_zone("UTC+1").unwrap();
        for text in [
            "2026-03-13T23:00:00Z",
            "2026-03-13 24:00:00",
            "2026031324",
            "20260314_000000",
            "20260314 00:00",
            "14.03.2026 01:00 CEST",
            "3/13/2026 4:00 PM GMT-07:00",
            "Fri, 13 Mar 2026 23:00:00 GMT",
            "2026-03-14 00:00:00 +0100 CET",
        ] {
            let time = ParsedTime::detect(text).and_then(|time| time.in_zone(&zone));
            assert_eq!(time, "2026-03-13T23:00:00Z".parse().ok(), "{text}");
        }
    }

    #[test]
    fn ambiguous_and_invalid_times_are_rejected() {
        for text in ["01/02/2026", "2026-03-13 24:01", "2026-03-13 08:00 IST", "1773388800", "08:30", "ääää:"]
        {
            assert_eq!(ParsedTime::detect(text), None, "{text}");
        }
        assert_eq!(parse_zone("Vienna").unwrap_err().code(), "time.zone");
    }
}
