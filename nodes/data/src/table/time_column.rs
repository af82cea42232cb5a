//! Converts the cells of a time column to instants, with a time zone and with the date of another column.

use jiff::{
    Timestamp,
    civil::Time,
    tz::{AmbiguousOffset, TimeZone},
};
use kailash_core::{
    Error, Result,
    time_text::{ParsedTime, parse_zone},
};

use super::{
    cells::CellBuffer,
    column::{is_missing, value_error},
    number::NumberFormat,
    repeated_hour::{HourPasses, RepeatedHour},
    settings::TableSettings,
    time::DateFormat,
};

/// How the times of one column are read.
#[derive(Clone, Debug)]
pub(super) struct TimeReader {
    column: usize,
    /// The column with the dates, if this one holds times of day.
    date_column: Option<usize>,
    format: DateFormat,
    numbers: NumberFormat,
    zone: TimeZone,
    passes: HourPasses,
    default_pass: Option<RepeatedHour>,
}

impl TimeReader {
    /// Creates the reader for the column `name` at the index `column`.
    pub(super) fn new(
        name: &str,
        column: usize,
        date_column: Option<usize>,
        format: DateFormat,
        numbers: NumberFormat,
        settings: &TableSettings,
    ) -> Result<Self> {
        let zone = offset_in_name(name).or(settings.zone()?).unwrap_or(TimeZone::UTC);
        let default_pass = settings.repeated_hour;
        Ok(Self { column, date_column, format, numbers, zone, passes: HourPasses::default(), default_pass })
    }

    /// Returns whether the clocks of the zone change.
    pub(super) fn has_transitions(&self) -> bool {
        self.zone.to_fixed_offset().is_err()
    }

    /// Returns whether the row with the texts `cell` has a time without an offset that is read as UTC.
    pub(super) fn assumes_utc<'a>(&self, cell: impl Fn(usize) -> &'a str) -> bool {
        self.zone == TimeZone::UTC && matches!(self.parse(cell), Some(ParsedTime::Local(_)))
    }

    /// Learns from the next rows of the table which pass of a repeated hour each belongs to.
    pub(super) fn find_passes(&mut self, cells: &CellBuffer) {
        for row in 0..cells.len() {
            let cell = |column: usize| std::str::from_utf8(cells.cell_bytes(row, column)).unwrap_or_default();
            if let Some(ParsedTime::Local(time)) = self.parse(cell) {
                let offset = self.zone.to_ambiguous_timestamp(time).offset();
                self.passes.add(cells.line(row), time, matches!(offset, AmbiguousOffset::Fold { .. }));
            }
        }
    }

    /// Decides the passes of the last rows that [`TimeReader::find_passes`] has seen.
    pub(super) fn close_passes(&mut self) {
        self.passes.close(None);
    }

    /// Reads the time in the column `name` from the row on `line`. `cell` returns the texts of that row.
    pub(super) fn read<'a>(
        &self,
        name: &str,
        line: u64,
        cell: impl Fn(usize) -> &'a str + Copy,
    ) -> Result<Option<Timestamp>> {
        let text = cell(self.column);
        let error = |problem: &str| match self.date_column {
            Some(date) => value_error(name, &format!("{} {text}", cell(date)), problem),
            None => value_error(name, text, problem),
        };
        let time = match self.parse(cell) {
            Some(ParsedTime::Instant(time)) => return Ok(Some(time)),
            Some(ParsedTime::Local(time)) => time,
            None if is_missing(text) => return Ok(None),
            None => return Err(self.with_format_hint(error("not a time"), text)),
        };
        let offset = match self.zone.to_ambiguous_timestamp(time).offset() {
            AmbiguousOffset::Unambiguous { offset } => offset,
            // Some zones skip midnight, but the date exists.
            AmbiguousOffset::Gap { before, .. } if time.time() == Time::midnight() => before,
            AmbiguousOffset::Gap { before, .. } => {
                let hint = format!("if the clock ignores summer time, set `timezone: \"{before}\"`");
                return Err(error("in the hour that is skipped when the clocks go forward").with_hint(hint));
            }
            AmbiguousOffset::Fold { before, after } => {
                match self.passes.of_line(line).or(self.default_pass) {
                    Some(RepeatedHour::Earlier) => before,
                    Some(RepeatedHour::Later) => after,
                    None => {
                        let problem = "ambiguous: that hour repeats, and the order of the rows does not show which is meant";
                        return Err(error(problem).with_hint("set `repeated_hour` to `earlier` or `later`"));
                    }
                }
            }
        };
        offset.to_timestamp(time).map(Some).map_err(|_| error("out of range"))
    }

    fn parse<'a>(&self, cell: impl Fn(usize) -> &'a str) -> Option<ParsedTime> {
        let text = cell(self.column).trim();
        let Some(date) = self.date_column else { return self.format.parse(text, self.numbers) };
        match self.format.parse(cell(date).trim(), self.numbers)? {
            ParsedTime::Local(day) => ParsedTime::on_date(day.date(), text),
            ParsedTime::Instant(_) => None,
        }
    }

    fn with_format_hint(&self, error: Error, text: &str) -> Error {
        let finer = [DateFormat::Milliseconds, DateFormat::Microseconds, DateFormat::Nanoseconds];
        let unit = finer.into_iter().find(|unit| unit.parse(text.trim(), self.numbers).is_some());
        match unit.filter(|_| self.format.is_numeric()).map(DateFormat::name) {
            Some(unit) => error.with_hint(format!("set `dates: {unit}` if the values are {unit} since 1970")),
            None => error.with_hint(format!(
                "the column is read with `dates: {}`; fix the cell, or set `dates`",
                self.format.name()
            )),
        }
    }
}

/// Returns the offset in a column name such as `Date Time, GMT-07:00`.
fn offset_in_name(name: &str) -> Option<TimeZone> {
    let name = name.to_uppercase();
    let start = name.find("GMT").or_else(|| name.find("UTC"))?;
    let is_utc = name.split([' ', '_', '(', ')']).any(|word| word == "UTC") && !name.contains(['+', '-']);
    parse_zone(&name.get(start..)?.replace([' ', ')', ']'], ""))
        .ok()
        .or_else(|| is_utc.then_some(TimeZone::UTC))
}
