//! Converts the cells of a sheet to comma-separated text, one line per row.

use std::{borrow::Cow, collections::BTreeMap};

use calamine::{Data, ExcelDateTime};
use jiff::{SignedDuration, Unit, civil::DateTime};
use kailash_core::Result;

use super::{damaged_error, limits};
use crate::table::number::NumberFormatSet;

/// Placeholders for line breaks within cells, so that line numbers equal row numbers. Neither byte occurs in UTF-8 or
/// in a byte order mark.
const LINE_FEED: u8 = 0xf8;
const CARRIAGE_RETURN: u8 = 0xf9;

/// Restores the line breaks within cells after the text is split into rows.
pub(in crate::table) fn restore_line_breaks(text: &mut [u8]) {
    for byte in text {
        *byte = match *byte {
            LINE_FEED => b'\n',
            CARRIAGE_RETURN => b'\r',
            other => other,
        };
    }
}

pub(super) struct SheetText {
    text: Vec<u8>,
    /// Row and column of the last cell.
    last: Option<(u32, u32)>,
    /// The last row with a cell, for each column that has one.
    last_rows: BTreeMap<u32, u32>,
    /// The first cell that repeats the number of a merged cell.
    pub(super) repeated_number: Option<(u32, u32)>,
    cells: u64,
    /// Whether a row has two cells, or a cell is not text.
    is_tabular: bool,
    decimal: char,
    has_ambiguous_numbers: bool,
    max_bytes: u64,
}

impl SheetText {
    pub(super) fn new(decimal: char, max_bytes: u64) -> Self {
        Self {
            text: Vec::new(),
            last: None,
            last_rows: BTreeMap::new(),
            repeated_number: None,
            cells: 0,
            is_tabular: false,
            decimal,
            has_ambiguous_numbers: false,
            max_bytes,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.cells == 0
    }

    /// Returns whether this is a cover sheet, with at most a title and a note below it.
    pub(super) fn is_cover(&self) -> bool {
        self.cells <= 2 && !self.is_tabular
    }

    pub(super) fn has_ambiguous_numbers(&self) -> bool {
        self.has_ambiguous_numbers
    }

    /// Returns the columns from `first` on that have a cell so far.
    pub(super) fn used_columns_from(&self, first: u32) -> impl Iterator<Item = u32> {
        self.last_rows.range(first..).map(|(column, _)| *column)
    }

    /// Returns the index in the text and the last line of each column that has a cell.
    pub(super) fn last_lines(&self) -> Vec<(usize, u64)> {
        let first = self.first_column();
        self.last_rows.iter().map(|(column, row)| ((column - first) as usize, u64::from(*row) + 1)).collect()
    }

    fn first_column(&self) -> u32 {
        self.used_columns_from(0).next().unwrap_or(0)
    }

    /// Adds a cell. Cells must arrive row by row, from left to right.
    pub(super) fn push(&mut self, (row, column): (u32, u32), value: &Data) -> Result<()> {
        let cell = self.format(value);
        if cell.is_empty() {
            return Ok(());
        }
        if self.last.is_some_and(|last| last >= (row, column)) {
            return Err(damaged_error(format!("cell {} is out of order", cell_name((row, column)))));
        }
        let (last_row, last_column) = self.last.unwrap_or_default();
        let lines = row - last_row;
        let commas = if row == last_row { column - last_column } else { column };
        if (self.text.len() + cell.len()) as u64 + u64::from(lines) + u64::from(commas) > self.max_bytes {
            return Err(limits::too_large_error());
        }
        self.text.extend(std::iter::repeat_n(b'\n', lines as usize));
        self.text.extend(std::iter::repeat_n(b',', commas as usize));
        let cell = match cell.contains([',', '"']) {
            true => Cow::Owned(format!("\"{}\"", cell.replace('"', "\"\""))),
            false => cell,
        };
        self.text.extend(cell.bytes().map(|byte| match byte {
            b'\n' => LINE_FEED,
            b'\r' => CARRIAGE_RETURN,
            other => other,
        }));
        self.is_tabular |= (self.cells > 0 && lines == 0) || !matches!(value, Data::String(_));
        self.cells += 1;
        self.last = Some((row, column));
        self.last_rows.insert(column, row);
        Ok(())
    }

    /// Returns the text without the empty columns to the left of the table.
    pub(super) fn finish(mut self) -> Vec<u8> {
        let first_column = self.first_column();
        let mut to_skip = first_column;
        self.text.retain(|byte| {
            let keep = *byte == b'\n' || to_skip == 0;
            to_skip = if *byte == b'\n' { first_column } else { to_skip.saturating_sub(1) };
            keep
        });
        self.text.push(b'\n');
        self.text
    }

    fn format<'a>(&mut self, value: &'a Data) -> Cow<'a, str> {
        match value {
            Data::Empty => "".into(),
            Data::String(text) => text.into(),
            Data::Int(number) => number.to_string().into(),
            Data::Float(number) => self.format_number(*number).into(),
            Data::Bool(flag) => flag.to_string().into(),
            Data::DateTime(time) => format_time(time).into(),
            Data::DateTimeIso(time) => format_iso_time(time).into(),
            Data::DurationIso(text) => text.parse::<SignedDuration>().map_or(text.into(), |duration| {
                format_clock(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)).into()
            }),
            Data::Error(error) => error.to_string().into(),
        }
    }

    fn format_number(&mut self, number: f64) -> String {
        // Spreadsheets display 15 digits, so their users see the stored sum of 0.1 and 0.2 as 0.3.
        let displayed =
            if number.fract() == 0.0 { number } else { format!("{number:.14e}").parse().unwrap_or(number) };
        let text = if displayed.abs() < 9e18 { displayed.to_string() } else { format!("{displayed:e}") };
        self.has_ambiguous_numbers |= matches!(NumberFormatSet::matching(&text).best(), Some((_, Some(_))));
        if self.decimal == ',' { text.replace('.', ",") } else { text }
    }
}

/// Formats as `2026-03-02` or `2026-03-02 12:30:00`, or as `12:30:00` for a time of day or a duration.
fn format_time(time: &ExcelDateTime) -> String {
    if time.is_duration() || time.as_f64() < 1.0 {
        return format_clock((time.as_f64() * 86_400_000.0).round() as i64);
    }
    let (year, month, day, hour, minute, second, milli) = time.to_ymd_hms_milli();
    let seconds = (i64::from(hour) * 60 + i64::from(minute)) * 60 + i64::from(second);
    match seconds * 1000 + i64::from(milli) {
        0 => format!("{year:04}-{month:02}-{day:02}"),
        millis => format!("{year:04}-{month:02}-{day:02} {}", format_clock(millis)),
    }
}

fn format_iso_time(text: &str) -> String {
    // LibreOffice truncates a computed time, so that the displayed 09:00 is stored as 08:59:59.99.
    let truncated = text.parse::<DateTime>().ok().filter(|_| text.ends_with(":59.99"));
    let rounded = truncated.and_then(|time| time.round(Unit::Second).ok()).map(|time| time.to_string());
    rounded.as_deref().unwrap_or(text).trim_end_matches("T00:00:00").replacen('T', " ", 1)
}

fn format_clock(millis: i64) -> String {
    let sign = if millis < 0 { "-" } else { "" };
    let seconds = millis.unsigned_abs() / 1000;
    let clock = format!("{sign}{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
    match millis.unsigned_abs() % 1000 {
        0 => clock,
        fraction => format!("{clock}.{fraction:03}"),
    }
}

/// Returns the spreadsheet name of a cell, such as `AB12`.
pub(super) fn cell_name((row, column): (u32, u32)) -> String {
    let mut letters = String::new();
    let mut remaining = u64::from(column) + 1;
    while remaining > 0 {
        letters.insert(0, char::from(b'A' + ((remaining - 1) % 26) as u8));
        remaining = (remaining - 1) / 26;
    }
    format!("{letters}{}", u64::from(row) + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::Encoding;

    fn sheet(cells: &[((u32, u32), Data)]) -> SheetText {
        let mut text = SheetText::new('.', u64::MAX);
        cells.iter().for_each(|(position, value)| text.push(*position, value).unwrap());
        text
    }

    #[test]
    fn header_only_and_single_value_sheets_are_not_covers() {
        let text = || Data::String("a".to_owned());
        assert!(sheet(&[((0, 0), text()), ((2, 0), text())]).is_cover());
        assert!(!sheet(&[((0, 0), text()), ((0, 1), text())]).is_cover());
        assert!(!sheet(&[((0, 0), text()), ((1, 0), Data::Float(7.0))]).is_cover());
    }

    #[test]
    fn line_breaks_in_the_first_cell_are_not_a_byte_order_mark() {
        for cell in ["\r\nid", "\n\rid"] {
            assert!(
                Encoding::from_bom(&sheet(&[((0, 0), Data::String(cell.to_owned()))]).finish()).is_none()
            );
        }
    }
}
