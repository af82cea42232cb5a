//! Points in time as files spell them: RFC 3339, `31.01.2024 12:30`, `1/31/2024 2:05 PM`, `7 Mar 2014`, seconds since 1970.
//!
//! As with numbers, a column shows what a cell leaves open: `01/02/2024` is a day in January or in February.

use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How points in time are spelled. Without an offset they are in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DateFormat {
    /// `2024-01-31`, also with a time and an offset.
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

/// A set of formats that begin with a year, a day or a month. A further bit says that all of them give the same day, as
/// for `7 Mar 2014`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DateOrders(u8);

const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];

/// Seconds of a day, and the day 1970-01-01 in spreadsheets.
const DAY: f64 = 86_400.0;
const SPREADSHEET_1970: f64 = 25_569.0;

impl DateOrders {
    pub(super) const ALL: Self = Self(0b1111);
    const LISTED: [DateFormat; 3] = [DateFormat::YearFirst, DateFormat::DayFirst, DateFormat::MonthFirst];

    /// The orders in which `text` is a point in time.
    pub(super) fn of(text: &str) -> Self {
        if !text.contains(['-', '/', '.', ' ']) || !text.bytes().any(|byte| byte.is_ascii_digit()) {
            return Self(0);
        }
        let times = Self::LISTED.map(|format| format.read(text));
        if times[0].is_some() && times.iter().all(|time| *time == times[0]) {
            return Self::ALL;
        }
        Self(times.iter().enumerate().map(|(bit, time)| u8::from(time.is_some()) << bit).sum())
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// The formats of the set.
    pub(super) fn formats(self) -> impl Iterator<Item = DateFormat> {
        Self::LISTED
            .into_iter()
            .enumerate()
            .filter(move |(bit, _)| self.0 >> bit & 1 == 1)
            .map(|(_, format)| format)
    }
}

impl DateFormat {
    /// Its name in settings.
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

    /// The point in time that `text` names, in microseconds since 1970.
    #[must_use]
    pub fn read(self, text: &str) -> Option<i64> {
        match self {
            Self::Seconds | Self::Milliseconds | Self::Spreadsheet => self.count(text.parse().ok()?),
            // First, as a civil time would be read without its offset.
            Self::YearFirst => match text.parse::<Timestamp>() {
                Ok(time) => Some(time.as_microsecond()),
                Err(_) => match text.parse::<DateTime>() {
                    Ok(time) => in_utc(time),
                    Err(_) => self.read_parts(text),
                },
            },
            Self::DayFirst | Self::MonthFirst => self.read_parts(text),
        }
    }

    /// The point in time that a number names; `None` in formats that count nothing.
    pub(super) fn count(self, number: f64) -> Option<i64> {
        match self {
            Self::Seconds => since_1970(number),
            Self::Milliseconds => since_1970(number / 1e3),
            // To the millisecond: a part of a day is rounded.
            Self::Spreadsheet => since_1970(((number - SPREADSHEET_1970) * DAY * 1e3).round() / 1e3),
            Self::YearFirst | Self::DayFirst | Self::MonthFirst => None,
        }
    }

    /// Whether it counts from a first day on, so that its texts are numbers.
    pub(super) fn is_count(self) -> bool {
        matches!(self, Self::Seconds | Self::Milliseconds | Self::Spreadsheet)
    }

    fn read_parts(self, text: &str) -> Option<i64> {
        let (date, time) = match text.find(':') {
            None => (text, ""),
            Some(colon) => {
                let hour = text.get(..colon)?.rfind(|sign: char| !sign.is_ascii_digit())?;
                (text.get(..hour)?, text.get(hour + 1..)?)
            }
        };
        let (year, month, day) = self.date(date.trim_end_matches([' ', ',', 'T']))?;
        let (hour, minute, second, nanos, offset) =
            if time.is_empty() { (0, 0, 0, 0, 0) } else { clock(time)? };
        let time = DateTime::new(year, month, day, hour, minute, second, nanos).ok()?;
        Some(in_utc(time)? - offset * 1_000_000)
    }

    fn date(self, text: &str) -> Option<(i16, i8, i8)> {
        let mut parts = text.split(['-', '/', '.', ' ', ',']).filter(|part| !part.is_empty());
        let parts = [parts.next()?, parts.next()?, parts.next().filter(|_| parts.next().is_none())?];
        if let Some(named) = parts.iter().position(|part| part.starts_with(|sign: char| sign.is_alphabetic()))
        {
            let name = parts[named].get(..3)?.to_ascii_lowercase();
            let month = 1 + MONTHS.iter().position(|month| *month == name)?;
            let (day, year) = match named {
                0 => (parts[1], parts[2]),
                1 => (parts[0], parts[2]),
                _ => return None,
            };
            return Some((full_year(year)?, i8::try_from(month).ok()?, short(day)?));
        }
        let [first, second, third] = parts;
        match self {
            // Years of two digits come first only before hyphens: `13/02/24` is a day.
            Self::YearFirst if first.len() == 4 || text.contains('-') => {
                Some((full_year(first)?, short(second)?, short(third)?))
            }
            Self::DayFirst => Some((full_year(third)?, short(second)?, short(first)?)),
            // Nobody writes the month first and then dots.
            Self::MonthFirst if !text.contains('.') => {
                Some((full_year(third)?, short(first)?, short(second)?))
            }
            _ => None,
        }
    }
}

fn short(text: &str) -> Option<i8> {
    if text.len() <= 2 { text.parse().ok() } else { None }
}

/// A year of four digits, or of two: those from 70 are of the last century.
fn full_year(text: &str) -> Option<i16> {
    let year: i16 = text.parse().ok()?;
    match text.len() {
        4 => Some(year),
        2 if year < 70 => Some(2000 + year),
        2 => Some(1900 + year),
        _ => None,
    }
}

/// Hour, minute, second, nanosecond, and the offset from UTC in seconds.
fn clock(text: &str) -> Option<(i8, i8, i8, i32, i64)> {
    let end = text
        .find(|sign: char| !sign.is_ascii_digit() && !matches!(sign, ':' | '.' | ','))
        .unwrap_or(text.len());
    let (digits, rest) = text.split_at(end);
    let mut parts = digits.splitn(3, ':');
    let (mut hour, minute) = (short(parts.next()?)?, short(parts.next()?)?);
    let seconds = parts.next().unwrap_or("0").replace(',', ".");
    let (second, fraction) = seconds.split_once('.').unwrap_or((&seconds, ""));
    let nanos = format!("{fraction:0<9}").get(..9)?.parse().ok()?;
    let (mut rest, mut offset) = (rest.trim().to_ascii_uppercase(), 0);
    for (name, afternoon) in [("AM", 0), ("PM", 12)] {
        if let Some(behind) = rest.strip_prefix(name) {
            if !(1..=12).contains(&hour) {
                return None;
            }
            hour = hour % 12 + afternoon;
            rest = behind.trim().to_owned();
            break;
        }
    }
    if let Some(zone) = rest.strip_prefix(['+', '-']) {
        let digits = zone.replace(':', "");
        let (hours, minutes) = digits.split_at_checked(2)?;
        let minutes = if minutes.is_empty() { 0 } else { i64::from(short(minutes)?) };
        offset = (i64::from(short(hours)?) * 60 + minutes) * if rest.starts_with('-') { -60 } else { 60 };
    } else if !matches!(rest.as_str(), "" | "Z" | "UTC" | "GMT") {
        return None;
    }
    Some((hour, minute, short(second)?, nanos, offset))
}

fn in_utc(time: DateTime) -> Option<i64> {
    time.to_zoned_datetime(TimeZone::UTC).ok().map(|time| time.timestamp().as_microsecond())
}

fn since_1970(seconds: f64) -> Option<i64> {
    let micros = (seconds * 1e6).round();
    #[expect(clippy::cast_possible_truncation, reason = "within the range of an i64")]
    let micros = (micros.abs() < 9e18).then_some(micros as i64)?;
    // Milliseconds would be times as well, some fifty thousand years ahead.
    Timestamp::from_microsecond(micros).is_ok().then_some(micros)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MORNING: i64 = 1_394_163_660_000_000;

    #[test]
    fn a_time_is_the_same_in_every_spelling() {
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
            assert_eq!(DateOrders::of(text), DateOrders(0), "{text}");
        }
    }

    #[test]
    fn seconds_have_an_end_before_milliseconds_begin() {
        assert_eq!(DateFormat::Seconds.read("1404172800.5"), Some(1_404_172_800_500_000));
        assert_eq!(DateFormat::Seconds.read("1404172800500"), None);
        assert_eq!(DateFormat::Milliseconds.read("1404172800500"), Some(1_404_172_800_500_000));
        assert_eq!(DateFormat::Seconds.read("nan"), None);
    }

    #[test]
    fn a_column_shows_whether_days_or_months_come_first() {
        let column = |cells: &[&str]| {
            let set = cells.iter().fold(DateOrders::ALL, |all, cell| all.and(DateOrders::of(cell)));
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
