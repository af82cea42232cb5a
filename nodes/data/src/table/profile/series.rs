//! The part of a column profile that recognizes times and row numbers.

use kailash_core::{Error, Result};

use super::ColumnProfile;
use crate::table::time::{DateFormat, DateFormatSet, is_time_of_day};

/// Minimum count of numbers whose common pattern is no coincidence.
const MIN_PATTERN_NUMBERS: u64 = 3;

#[derive(Clone, Debug, Default)]
pub(super) struct SeriesProfile {
    dates: u64,
    /// The formats that fit all dates.
    orders: Option<DateFormatSet>,
    /// The number of values such as 20240131 and 2024013112.
    compact_dates: u64,
    /// The number of values such as 2024, 240131 and 31012024.
    possible_dates: u64,
    /// Whether a date comes with a time other than midnight.
    has_hours: bool,
    times_of_day: u64,
    last_integer: Option<i64>,
    /// The number of steps of +1 between integers, less those of -1.
    unit_steps: i64,
    /// The first date, for messages.
    example: Option<String>,
}

impl SeriesProfile {
    pub(super) fn add(&mut self, text: &str, is_plain_number: bool) {
        if is_plain_number {
            self.add_number(text);
            return;
        }
        let orders = DateFormatSet::matching(text);
        if orders.is_empty() {
            self.times_of_day += u64::from(is_time_of_day(text));
            return;
        }
        self.dates += 1;
        self.orders = Some(self.orders.unwrap_or(orders).intersect(orders));
        self.has_hours |= text.contains(':') && !text.ends_with(" 00:00:00");
        self.example.get_or_insert_with(|| text.to_owned());
    }

    fn add_number(&mut self, text: &str) {
        let Ok(integer) = text.parse::<i64>() else { return };
        let step = self.last_integer.replace(integer).map(|last| integer.saturating_sub(last));
        self.unit_steps += step.filter(|step| step.unsigned_abs() == 1).unwrap_or(0);
        if is_compact_date(text) {
            self.compact_dates += 1;
            self.has_hours |= text.len() > 8;
        }
        self.possible_dates += u64::from(match text.len() {
            4 => is_compact_date(&format!("{text}0101")),
            6 => is_compact_date(&format!("{text}01")) || is_compact_date(&format!("20{text}")),
            // As seconds, ten digits from 22 on are after 2039.
            10 if integer < 2_200_000_000 => false,
            8 | 10 | 12 => {
                let is_date = |format: &DateFormat| format.read(text).is_some();
                is_compact_date(&format!("20{text}"))
                    || [DateFormat::DayFirst, DateFormat::MonthFirst].iter().any(is_date)
            }
            _ => false,
        });
    }
}

/// Returns whether `text` is a date such as 20240131 in the last or the current century, with an optional time.
fn is_compact_date(text: &str) -> bool {
    text.len() >= 8
        && (text.starts_with("19") || text.starts_with("20"))
        && DateFormat::YearFirst.read(text).is_some()
}

impl ColumnProfile {
    pub(super) fn has_dates(&self) -> bool {
        self.is_majority(self.series.dates) || self.has_compact_dates()
    }

    /// Tolerates a few typos, which then fail with their line.
    fn has_compact_dates(&self) -> bool {
        self.is_majority(self.numbers) && self.series.compact_dates * 3 >= self.numbers * 2
    }

    pub(in crate::table) fn has_dates_only(&self) -> bool {
        self.has_dates() && !self.series.has_hours
    }

    /// Digits alone do not count, because they may be an id.
    pub(in crate::table) fn has_dates_with_hours(&self) -> bool {
        self.is_majority(self.series.dates) && self.series.has_hours
    }

    pub(in crate::table) fn has_times_of_day(&self) -> bool {
        self.is_majority(self.series.times_of_day)
    }

    /// Returns whether the numbers count the rows up or down, apart from a few gaps and restarts.
    pub(in crate::table) fn is_row_number(&self) -> bool {
        self.numbers >= MIN_PATTERN_NUMBERS
            && self.series.unit_steps.unsigned_abs() * 5 >= (self.numbers - 1) * 4
    }

    pub(in crate::table) fn is_constant(&self) -> bool {
        self.min == self.max
    }

    /// Detects the date format of the column `name`.
    ///
    /// # Errors
    /// Code `table.ambiguous` if several formats match all cells.
    pub(in crate::table) fn detect_date_format(&self, name: &str) -> Result<DateFormat> {
        let example = self.series.example.clone().unwrap_or_else(|| self.min.to_string());
        let ambiguous = |first: DateFormat, other: DateFormat| {
            let message = format!(
                "`{example}` in column `{name}` fits `dates: {}` and `dates: {}`, and so do all others",
                first.name(),
                other.name(),
            );
            Err(Error::invalid("table.ambiguous", message).with_hint("set `dates` to the intended one"))
        };
        if let Some(orders) = self.series.orders.filter(|_| self.series.dates >= self.numbers) {
            let mut candidates = orders.formats();
            return match (candidates.next(), candidates.next()) {
                (Some(first), Some(other)) if orders != DateFormatSet::ALL => ambiguous(first, other),
                (first, _) => Ok(first.unwrap_or(DateFormat::YearFirst)),
            };
        }
        if self.has_compact_dates() && self.numbers < MIN_PATTERN_NUMBERS && (1e9..1e10).contains(&self.min) {
            return ambiguous(DateFormat::YearFirst, DateFormat::Seconds);
        }
        if self.numbers == 0 || self.has_compact_dates() {
            return Ok(DateFormat::YearFirst);
        }
        if self.series.possible_dates == self.numbers {
            let message = format!("`{example}` in column `{name}` may be a date or seconds since 1970");
            return Err(Error::invalid("table.ambiguous", message).with_hint(
                "set `dates`; a date without separators needs its day, its month and a year of four digits",
            ));
        }
        // Spreadsheet day numbers from 1970 to 2100 are also valid Unix seconds on 1 January 1970.
        match self.min >= 25_569.0 && self.max <= 73_050.0 {
            true if self.is_integer => ambiguous(DateFormat::Spreadsheet, DateFormat::Seconds),
            true => Ok(DateFormat::Spreadsheet),
            false => Ok(DateFormat::Seconds),
        }
    }
}
