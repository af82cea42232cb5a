//! The formats of time columns: written dates, and numbers that count from an epoch.
//!
//! As with numbers, the whole column resolves ambiguous cells: `01/02/2024` alone is a day in January or in February.

use jiff::{Timestamp, civil, tz::TimeZone};
use kailash_core::time_text::{DateOrder, ParsedTime};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::number::{NumberFormat, ParsedNumber};

/// The format of dates and timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DateFormat {
    /// `2024-01-31` or `20240131`, optionally with a time and an offset.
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
    /// Microseconds since 1970.
    Microseconds,
    /// Nanoseconds since 1970.
    Nanoseconds,
}

/// A set of the year-first, day-first and month-first formats. An extra bit means that all yield the same date, as for
/// `7 Mar 2014`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DateFormatSet(u8);

/// Seconds per day, and the spreadsheet day number of 1970-01-01.
const SECONDS_PER_DAY: f64 = 86_400.0;
const SPREADSHEET_UNIX_EPOCH: f64 = 25_569.0;

impl DateFormatSet {
    pub(super) const ALL: Self = Self(0b1111);
    const FORMATS: [DateFormat; 3] = [DateFormat::YearFirst, DateFormat::DayFirst, DateFormat::MonthFirst];

    /// Returns the formats in which `text` is a valid date.
    pub(super) fn matching(text: &str) -> Self {
        if !text.contains(['-', '/', '.', ' ', 'T', '_']) || !text.bytes().any(|byte| byte.is_ascii_digit()) {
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
            Self::Microseconds => "microseconds",
            Self::Nanoseconds => "nanoseconds",
        }
    }

    /// Parses `text` as microseconds since the Unix epoch. A time without an offset is in UTC.
    #[must_use]
    pub fn read(self, text: &str) -> Option<i64> {
        Some(self.parse(text, NumberFormat::default())?.in_zone(&TimeZone::UTC)?.as_microsecond())
    }

    pub(super) fn parse(self, text: &str, numbers: NumberFormat) -> Option<ParsedTime> {
        let count = |unit_nanos: i32| since_epoch(numbers.parse(text)?, unit_nanos).map(ParsedTime::Instant);
        match self {
            Self::YearFirst => ParsedTime::parse(text, DateOrder::YearFirst),
            Self::DayFirst => ParsedTime::parse(text, DateOrder::DayFirst),
            Self::MonthFirst => ParsedTime::parse(text, DateOrder::MonthFirst),
            Self::Seconds => count(1_000_000_000),
            Self::Milliseconds => count(1_000_000),
            Self::Microseconds => count(1000),
            Self::Nanoseconds => count(1),
            Self::Spreadsheet => {
                let millis = (numbers.parse(text)?.value() - SPREADSHEET_UNIX_EPOCH) * SECONDS_PER_DAY * 1e3;
                let time = since_epoch(ParsedNumber::Float(millis.round()), 1_000_000)?;
                Some(ParsedTime::Local(TimeZone::UTC.to_datetime(time)))
            }
        }
    }

    /// Returns whether values are numbers that count from an epoch.
    pub(super) fn is_numeric(self) -> bool {
        !DateFormatSet::FORMATS.contains(&self)
    }
}

/// Returns whether `text` is a time without a date, such as `08:30`.
pub(super) fn is_time_of_day(text: &str) -> bool {
    ParsedTime::on_date(civil::date(2000, 1, 1), text).is_some()
}

fn since_epoch(count: ParsedNumber, unit_nanos: i32) -> Option<Timestamp> {
    match count {
        ParsedNumber::Int(count) => {
            Timestamp::from_nanosecond(i128::from(count) * i128::from(unit_nanos)).ok()
        }
        // Digits beyond microseconds are rounding noise.
        ParsedNumber::Float(count) => {
            Timestamp::from_microsecond((count * (f64::from(unit_nanos) / 1e3)).round() as i64).ok()
        }
    }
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
