//! Takes the invalid rows out of a table, and holds them until the rows above them are read.

use std::{collections::BTreeMap, path::Path};

use kailash_core::{Error, Result};

use super::{cells::CellBuffer, column::Column, settings::TableSettings};
use crate::invalid_line::{InvalidLine, LinePart, SkipPolicy};

/// Bounds the memory for a file that is hardly a table.
const MAX_HELD_ROWS: usize = 100_000;

/// The invalid rows that were found and not yet taken.
#[derive(Default)]
pub(crate) struct InvalidRows {
    /// The rows after which reading continues.
    pub(super) skip: SkipPolicy,
    /// The line of the last row, once that is known to lack its line break.
    pub(super) incomplete_line: Option<u64>,
    rows: BTreeMap<(u64, LinePart), InvalidLine>,
}

impl InvalidRows {
    /// Adds the row on `line`. Fails with `error` if reading does not continue.
    pub(super) fn add(&mut self, line: u64, text: &[u8], error: Error, path: &Path) -> Result<()> {
        let is_last = self.incomplete_line.is_some_and(|last| line >= last);
        self.add_part(line, if is_last { LinePart::Incomplete } else { LinePart::Whole }, text, error, path)
    }

    pub(super) fn add_part(
        &mut self,
        line: u64,
        part: LinePart,
        text: &[u8],
        error: Error,
        path: &Path,
    ) -> Result<()> {
        let row = InvalidLine::new(part, text, error.at(format!("{} line {line}", path.display())));
        if !self.skip.allows(part) {
            return Err(row.error);
        }
        if self.rows.len() >= MAX_HELD_ROWS {
            let hint = format!("over {MAX_HELD_ROWS} rows are invalid: set `delimiter` and `skip_lines`");
            return Err(self.take_up_to(line).unwrap_or(row).error.with_hint(hint));
        }
        self.rows.insert((line, part), row);
        Ok(())
    }

    /// Returns the line of the first row.
    pub(crate) fn first_line(&self) -> Option<u64> {
        self.rows.first_key_value().map(|((line, _), _)| *line)
    }

    /// Takes the first row, unless it is below `line`.
    pub(crate) fn take_up_to(&mut self, line: u64) -> Option<InvalidLine> {
        self.rows.first_entry().filter(|first| first.key().0 <= line).map(|first| first.remove())
    }

    /// Moves the rows that are too wide or not UTF-8 here, and returns a copy of the text of `cells`.
    pub(super) fn valid_text(
        &mut self,
        cells: &mut CellBuffer,
        columns: &[Column],
        settings: &TableSettings,
        path: &Path,
    ) -> Result<String> {
        if !settings.is_plain && (0..cells.len()).any(|row| cells.row(row).len() > columns.len()) {
            self.extract(cells, path, |cells, row| width_error(cells, row, columns.len(), settings.headers))?;
        }
        if let Ok(text) = simdutf8::basic::from_utf8(&cells.text) {
            return Ok(text.to_owned());
        }
        self.extract(cells, path, |cells, row| utf8_error(cells, row, columns))?;
        // The remaining cells must keep their offsets.
        let mut text = String::with_capacity(cells.text.len());
        for chunk in cells.text.utf8_chunks() {
            text.push_str(chunk.valid());
            text.extend(chunk.invalid().iter().map(|_| '?'));
        }
        Ok(text)
    }

    fn extract(
        &mut self,
        cells: &mut CellBuffer,
        path: &Path,
        find_error: impl Fn(&CellBuffer, usize) -> Option<Error>,
    ) -> Result<()> {
        let mut invalid = Vec::new();
        for row in 0..cells.len() {
            if let Some(error) = find_error(cells, row) {
                let text = cells.text.get(cells.row_range(row)).unwrap_or_default();
                self.add(cells.line(row), text, error, path)?;
                invalid.push(row);
            }
        }
        cells.retain(|_, row| invalid.binary_search(&row).is_err());
        Ok(())
    }
}

fn width_error(cells: &CellBuffer, row: usize, columns: usize, has_header: bool) -> Option<Error> {
    let fields = cells.row(row).len();
    let mut extras = (columns..fields).map(|column| String::from_utf8_lossy(cells.cell_bytes(row, column)));
    let extra = extras.find(|text| !text.trim().is_empty())?;
    let first = if has_header { "header" } else { "first row" };
    let message =
        format!("the row has {fields} fields, but the {first} has {columns}: `{extra}` has no column");
    let hint = "check for an unquoted delimiter, or set `delimiter` and `skip_lines` to match the file";
    Some(Error::invalid("csv.row", message).with_hint(hint))
}

fn utf8_error(cells: &CellBuffer, row: usize, columns: &[Column]) -> Option<Error> {
    let index = cells.row(row).iter().position(|cell| std::str::from_utf8(cells.bytes(*cell)).is_err())?;
    let name =
        columns.get(index).map_or_else(|| (index + 1).to_string(), |column| format!("`{}`", column.name()));
    let hint = "set `encoding` to the encoding of the file, such as `windows-1252`";
    Some(Error::invalid("csv.utf8", format!("column {name} is not UTF-8")).with_hint(hint))
}
