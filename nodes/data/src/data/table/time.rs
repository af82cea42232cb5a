//! Parses dates and timestamps: RFC 3339, `31.01.2024 12:30`, `1/31/2024 2:05 PM`, `7 Mar 2014` and Unix time.
//!
//! As with numbers, the whole column resolves ambiguous cells: `01/02/2024` alone is a day in January or in February.

use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The format of dates and timestamps. Values without an offset are in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DateFormat {
    /// `2024-01-31`, optionally with a time and an offset.
    YearFirst,
    /// `31.01.2024` or `31/01/2024`.
    DayFirst,
    /// `01/31/2024`.
    MonthFirst,
    /// Seconds since 1970.
    Seconds,
    /// Milliseconds since 1970.
    Milliseconds,
    /// Days since 1900, as spreadsheets store them.
    Spreadsheet,
}

/// A set of the year-first, day-first and month-first formats. An extra bit means that all yield the same date, as for
/// `7 Mar 2014`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DateFormatSet(u8);

const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];

/// Seconds per day, and the spreadsheet day number of 1970-01-01.
const SECONDS_PER_DAY: f64 = 86_400.0;
const SPREADSHEET_UNIX_EPOCH: f64 = 25_569.0;

impl DateFormatSet {
    pub(super) const ALL: Self = Self(0b1111);
    const FORMATS: [DateFormat; 3] = [DateFormat::YearFirst, DateFormat::DayFirst, DateFormat::MonthFirst];

    /// Returns the formats in which `text` is a valid date.
    pub(super) fn matching(text: &str) -> Self {
        if !text.contains(['-', '/', '.', ' ']) || !text.bytes().any(|byte| byte.is_ascii_digit()) {
            return Self(0);
        }
        let times = Self::FORMATS.map(|format| format.read(text));
        if times[0].is_some() && times.iter().all(|time| *time == times[0]) {
            return Self::ALL;
        }
        Self(times.iter().enumerate().map(|(bit, time)| u8::from(time.is_some()) << bit).sum())
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn intersect(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// Iterates over the formats in the set.
    pub(super) fn formats(self) -> impl Iterator<Item = DateFormat> {
        Self::FORMATS
            .into_iter()
            .enumerate()
            .filter(move |(bit, _)| self.0 >> bit & 1 == 1)
            .map(|(_, format)| format)
    }
}

impl DateFormat {
    /// Returns the name used in settings.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::YearFirst => "year_first",
            Self::DayFirst => "day_first",
            Self::MonthFirst => "month_first",
            Self::Seconds => "seconds",
            Self::Milliseconds => "milliseconds",
            Self::Spreadsheet => "spreadsheet",
        }
    }

    /// Parses `text` as microseconds since the Unix epoch.
    #[must_use]
    pub fn read(self, text: &str) -> Option<i64> {
        match self {
            Self::Seconds | Self::Milliseconds | Self::Spreadsheet => {
                self.number_to_micros(text.parse().ok()?)
            }
            // Try a timestamp first, because parsing a civil time would ignore the offset.
            Self::YearFirst => match text.parse::<Timestamp>() {
                Ok(time) => Some(time.as_microsecond()),
                Err(_) => match text.parse::<DateTime>() {
                    Ok(time) => utc_micros(time),
                    Err(_) => self.parse_parts(text),
                },
            },
            Self::DayFirst | Self::MonthFirst => self.parse_parts(text),
        }
    }

    /// Converts a number to microseconds since the Unix epoch. Returns `None` for non-numeric formats.
    pub(super) fn number_to_micros(self, number: f64) -> Option<i64> {
        match self {
            Self::Seconds => unix_seconds_to_micros(number),
            Self::Milliseconds => unix_seconds_to_micros(number / 1e3),
            // Round the fraction of a day to milliseconds.
            Self::Spreadsheet => unix_seconds_to_micros(
                ((number - SPREADSHEET_UNIX_EPOCH) * SECONDS_PER_DAY * 1e3).round() / 1e3,
            ),
            Self::YearFirst | Self::DayFirst | Self::MonthFirst => None,
        }
    }

    /// Returns whether values are numbers that count from an epoch.
    pub(super) fn is_numeric(self) -> bool {
        matches!(self, Self::Seconds | Self::Milliseconds | Self::Spreadsheet)
    }

    fn parse_parts(self, text: &str) -> Option<i64> {
        let (date, time) = match text.find(':') {
            None => (text, ""),
            Some(colon) => {
                let hour = text.get(..colon)?.rfind(|symbol: char| !symbol.is_ascii_digit())?;
                (text.get(..hour)?, text.get(hour + 1..)?)
            }
        };
        let (year, month, day) = self.parse_date(date.trim_end_matches([' ', ',', 'T']))?;
        let (hour, minute, second, nanos, offset) =
            if time.is_empty() { (0, 0, 0, 0, 0) } else { parse_clock(time)? };
        let time = DateTime::new(year, month, day, hour, minute, second, nanos).ok()?;
        Some(utc_micros(time)? - offset * 1_000_000)
    }

    fn parse_date(self, text: &str) -> Option<(i16, i8, i8)> {
        let mut parts = text.split(['-', '/', '.', ' ', ',']).filter(|part| !part.is_empty());
        let parts = [parts.next()?, parts.next()?, parts.next().filter(|_| parts.next().is_none())?];
        if let Some(month_index) =
            parts.iter().position(|part| part.starts_with(|symbol: char| symbol.is_alphabetic()))
        {
            let name = parts[month_index].get(..3)?.to_ascii_lowercase();
            let month = 1 + MONTHS.iter().position(|month| *month == name)?;
            let (day, year) = match month_index {
                0 => (parts[1], parts[2]),
                1 => (parts[0], parts[2]),
                _ => return None,
            };
            return Some((full_year(year)?, i8::try_from(month).ok()?, parse_two_digits(day)?));
        }
        let [first, second, third] = parts;
        match self {
            // A two-digit year comes first only with hyphens: `13/02/24` starts with the day.
            Self::YearFirst if first.len() == 4 || text.contains('-') => {
                Some((full_year(first)?, parse_two_digits(second)?, parse_two_digits(third)?))
            }
            Self::DayFirst => Some((full_year(third)?, parse_two_digits(second)?, parse_two_digits(first)?)),
            // Month-first dates are never written with dots.
            Self::MonthFirst if !text.contains('.') => {
                Some((full_year(third)?, parse_two_digits(first)?, parse_two_digits(second)?))
            }
            _ => None,
        }
    }
}

fn parse_two_digits(text: &str) -> Option<i8> {
    if text.len() <= 2 { text.parse().ok() } else { None }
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

/// Parses a time of day into hour, minute, second, nanosecond and the UTC offset in seconds.
fn parse_clock(text: &str) -> Option<(i8, i8, i8, i32, i64)> {
    let end = text
        .find(|symbol: char| !symbol.is_ascii_digit() && !matches!(symbol, ':' | '.' | ','))
        .unwrap_or(text.len());
    let (digits, rest) = text.split_at(end);
    let mut parts = digits.splitn(3, ':');
    let mut hour = parse_two_digits(parts.next()?)?;
    let minute = parse_two_digits(parts.next()?)?;
    let seconds = parts.next().unwrap_or("0").replace(',', ".");
    let (second, fraction) = seconds.split_once('.').unwrap_or((&seconds, ""));
    let nanos = format!("{fraction:0<9}").get(..9)?.parse().ok()?;
    let mut rest = rest.trim().to_ascii_uppercase();
    let mut offset = 0;
    for (name, afternoon) in [("AM", 0), ("PM", 12)] {
        if let Some(remainder) = rest.strip_prefix(name) {
            if !(1..=12).contains(&hour) {
                return None;
            }
            hour = hour % 12 + afternoon;
            rest = remainder.trim().to_owned();
            break;
        }
    }
    if let Some(zone) = rest.strip_prefix(['+', '-']) {
        let digits = zone.replace(':', "");
        let (hours, minutes) = digits.split_at_checked(2)?;
        let minutes = if minutes.is_empty() { 0 } else { i64::from(parse_two_digits(minutes)?) };
        offset = (i64::from(parse_two_digits(hours)?) * 60 + minutes)
            * if rest.starts_with('-') { -60 } else { 60 };
    } else if !matches!(rest.as_str(), "" | "Z" | "UTC" | "GMT") {
        return None;
    }
    Some((hour, minute, parse_two_digits(second)?, nanos, offset))
}

fn utc_micros(time: DateTime) -> Option<i64> {
    time.to_zoned_datetime(TimeZone::UTC).ok().map(|time| time.timestamp().as_microsecond())
}

fn unix_seconds_to_micros(seconds: f64) -> Option<i64> {
    let micros = (seconds * 1e6).round();
    #[expect(clippy::cast_possible_truncation, reason = "within the range of an i64")]
    let micros = (micros.abs() < 9e18).then_some(micros as i64)?;
    // Reject milliseconds, which as seconds would be some fifty thousand years ahead.
    Timestamp::from_microsecond(micros).is_ok().then_some(micros)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MORNING: i64 = 1_394_163_660_000_000;

    #[test]
    fn all_formats_parse_to_the_same_time() {
        use DateFormat::{DayFirst, MonthFirst, Spreadsheet, YearFirst};
        for (format, text) in [
            (YearFirst, "2014-03-07 03:41:00"),
            (YearFirst, "2014-03-07T04:41:00+01:00"),
            (YearFirst, "2014/03/07 03:41"),
            (DayFirst, "07.03.2014 03:41:00"),
            (DayFirst, "7/3/2014 3:41"),
            (DayFirst, "7.3.14, 03:41"),
            (DayFirst, "7 Mar 2014 03:41:00"),
            (MonthFirst, "3/7/2014 3:41:00 AM"),
            (MonthFirst, "March 7, 2014 3:41 am"),
            (MonthFirst, "03/07/2014 04:41:00 +0100"),
            (Spreadsheet, "41705.1534722222"),
        ] {
            assert_eq!(format.read(text), Some(MORNING), "{text}");
        }
        assert_eq!(MonthFirst.read("03/07/2014 12:00 AM"), DayFirst.read("07/03/2014"));
        for text in ["", "soon", "31.02.2014", "07.03.2014 25:00", "1.2.3.4", "07.03.2014 03:41 XYZ", "3-2"] {
            assert_eq!(DateFormatSet::matching(text), DateFormatSet(0), "{text}");
        }
    }

    #[test]
    fn seconds_reject_values_in_the_millisecond_range() {
        assert_eq!(DateFormat::Seconds.read("1404172800.5"), Some(1_404_172_800_500_000));
        assert_eq!(DateFormat::Seconds.read("1404172800500"), None);
        assert_eq!(DateFormat::Milliseconds.read("1404172800500"), Some(1_404_172_800_500_000));
        assert_eq!(DateFormat::Seconds.read("nan"), None);
    }

    #[test]
    fn day_month_order_is_detected_from_a_column() {
        let column = |cells: &[&str]| {
            let set = cells
                .iter()
                .fold(DateFormatSet::ALL, |all, cell| all.intersect(DateFormatSet::matching(cell)));
            set.formats().collect::<Vec<_>>()
        };
        assert_eq!(column(&["01/02/2024", "13/02/2024"]), [DateFormat::DayFirst]);
        assert_eq!(column(&["01/02/2024", "01/31/2024"]), [DateFormat::MonthFirst]);
        assert_eq!(column(&["01/02/2024"]), [DateFormat::DayFirst, DateFormat::MonthFirst]);
        assert_eq!(column(&["01.02.2024"]), [DateFormat::DayFirst]);
        assert_eq!(column(&["2024-02-01"]), [DateFormat::YearFirst]);
        assert_eq!(column(&["24-01-30"]), [DateFormat::YearFirst, DateFormat::DayFirst]);
        assert_eq!(column(&["24-01-30", "24-01-31", "32-01-05"]), [DateFormat::YearFirst]);
        assert_eq!(column(&["30-01-24", "30-01-99"]), [DateFormat::DayFirst]);
        assert_eq!(column(&["13/02/24"]), [DateFormat::DayFirst]);
    }
}
