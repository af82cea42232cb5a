//! Determines the rows of a header by comparing them with the values below: group names, column names and units.

use kailash_core::Error;

use super::{
    cells::CellBuffer,
    column::is_missing,
    number::NumberFormatSet,
    time::{DateFormatSet, is_time_of_day},
    units::{is_clear_unit, is_unit},
};

/// Maximum number of header rows that are detected.
const MAX_ROWS: usize = 5;
/// Maximum length of each part of a joined name.
const MAX_PART_BYTES: usize = 256;
/// Number of rows that show what each column holds.
const SAMPLE_ROWS: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CellKind {
    Missing,
    Number,
    Time,
    Text,
}

impl CellKind {
    fn of(text: &str) -> Self {
        match () {
            () if is_missing(text) => Self::Missing,
            () if !NumberFormatSet::matching(text).is_empty() => Self::Number,
            () if !DateFormatSet::matching(text).is_empty() || is_time_of_day(text) => Self::Time,
            () => Self::Text,
        }
    }

    fn is_value(self) -> bool {
        matches!(self, Self::Number | Self::Time)
    }
}

/// The first rows of a table.
pub(super) struct HeaderSample<'a> {
    cells: &'a CellBuffer,
    /// The first row of the header.
    top: usize,
    /// The first row below it with a number or a time.
    body: usize,
    /// The usual kind of each column from there on.
    kinds: Vec<CellKind>,
}

impl<'a> HeaderSample<'a> {
    pub(super) fn new(cells: &'a CellBuffer, top: usize) -> Self {
        let mut sample = Self { cells, top, body: top + 1, kinds: Vec::new() };
        sample.body = (top + 1..=top + MAX_ROWS).find(|row| sample.has_values(*row)).unwrap_or(top + 1);
        let width = (top..=sample.body).map(|row| cells.row(row).len()).max().unwrap_or(0);
        sample.kinds = (0..width).map(|column| sample.usual_kind(column)).collect();
        sample
    }

    /// Returns the number of rows of the header.
    pub(super) fn rows(&self) -> usize {
        let names = self.name_rows();
        let is_description = |row: &usize| self.has_units(*row) || self.has_labels_only(*row);
        names + (self.top + names..self.body).take_while(is_description).count()
    }

    /// Returns how many rows of a header that is declared to have `rows` are needed for complete names.
    pub(super) fn name_rows_within(&self, rows: usize) -> usize {
        let is_needed = |row: &usize| {
            (1..self.kinds.len())
                .any(|column| self.continues_group(row - 1, column) && !self.text(*row, column).is_empty())
        };
        1 + (self.top + 1..self.top + rows.min(MAX_ROWS)).take_while(is_needed).count()
    }

    /// Returns the number of rows that the column names are made of.
    pub(super) fn name_rows(&self) -> usize {
        1 + (self.top + 1..self.top + MAX_ROWS).take_while(|row| self.divides_groups(*row)).count()
    }

    /// Returns the names that the first `rows` rows give, such as `Line A scrap`.
    pub(super) fn joined_names(&self, rows: usize, width: usize) -> Vec<String> {
        let mut parts = vec![""; rows];
        let mut names = Vec::with_capacity(width);
        for column in 0..width {
            let own = (self.top..self.top + rows).map(|row| self.text(row, column));
            // A group name continues to the right until the next one starts.
            let inherited = own.clone().position(|text| !text.is_empty()).unwrap_or(0);
            parts.truncate(inherited);
            parts.extend(own.skip(inherited));
            // A long group name would be copied for each of its columns.
            parts.iter_mut().for_each(|part| *part = &part[..part.floor_char_boundary(MAX_PART_BYTES)]);
            let mut words: Vec<&str> = parts.iter().copied().filter(|part| !part.is_empty()).collect();
            words.dedup();
            names.push(words.join(" "));
        }
        names
    }

    /// Returns whether the top row clearly names the values below it.
    pub(super) fn has_names(&self) -> bool {
        !self.has_values(self.top)
            && !self.has_units(self.top)
            && (self.rows() > 1 || self.words_above_values(self.top) > 1)
    }

    /// Returns whether the top row is data like the rows below. Years and positions can be names.
    pub(super) fn lacks_header(&self) -> bool {
        let is_name = |column: usize| {
            let number = self.text(self.top, column).parse::<usize>();
            number.is_ok_and(|number| (1900..2100).contains(&number) || number.abs_diff(column) <= 1)
        };
        let fits =
            |column: usize| [self.kinds[column], CellKind::Missing].contains(&self.kind(self.top, column));
        let is_value = |column: usize| self.kind(self.top, column).is_value() && !is_name(column);
        self.value_columns().all(fits) && self.value_columns().any(is_value)
    }

    /// Returns a warning and its row if the detected header may be wrong.
    pub(super) fn warning(&self) -> Option<(usize, Error)> {
        let warning = |row: usize, problem: &str, hint: &str| {
            let is_filled = |column: &usize| self.kind(row, *column) != CellKind::Missing;
            let example = self.text(row, self.value_columns().find(is_filled).unwrap_or(0));
            let error = Error::invalid("table.header", format!("the row with `{example:.60}` {problem}"));
            Some((row, error.with_hint(format!("{hint}; `header_rows` states the number of header rows"))))
        };
        let end = self.top + self.rows();
        let numbers = self.columns(CellKind::Number).count();
        if let Some(row) = self.header_below_pairs() {
            let hint = format!("set `skip_lines: {}` if the table starts there", self.cells.line(row) - 1);
            warning(row, "is read as data, but looks like the header", &hint)
        } else if self.lacks_header() {
            warning(
                self.top,
                "is read as the header, but looks like data",
                "set `headers: false` if there is none",
            )
        } else if self.has_spaced_values() {
            warning(
                self.top,
                "is read as the name of one column",
                "set `delimiter: \" \"` if spaces separate the columns",
            )
        } else if end < self.body && numbers > 1 && self.words_above_values(end) >= numbers {
            warning(
                end,
                "is read as data, but has words above all numbers",
                "it may hold units or a second header",
            )
        } else {
            let row = (self.top + self.name_rows()..end).find(|row| !self.has_units(*row))?;
            warning(row, "is skipped as a row of units", "it has neither a time nor a number")
        }
    }

    /// Returns a row of names that follows pairs such as `Serial,12345` and an empty line.
    fn header_below_pairs(&self) -> Option<usize> {
        let mut rows = (self.top + 1..self.cells.len()).take(SAMPLE_ROWS);
        let row = rows.find(|row| self.cells.line(*row) > self.cells.line(row - 1) + 1)?;
        let is_header = self.kinds.len() == 2
            && row >= self.top + self.rows()
            && self.text(row, 0) != self.text(self.top, 0)
            && !self.has_values(row)
            && Self::new(self.cells, row).words_above_values(row) > 0;
        is_header.then_some(row)
    }

    /// Returns whether a single column looks like several, with spaces between them.
    fn has_spaced_values(&self) -> bool {
        let is_spaced = |row: usize| {
            self.text(row, 0).rsplit_once(' ').is_some_and(|(_, last)| CellKind::of(last) == CellKind::Number)
        };
        self.kinds == [CellKind::Text]
            && self.text(self.top, 0).contains(' ')
            && (self.body..).filter(|row| !self.text(*row, 0).starts_with('#')).take(2).all(is_spaced)
    }

    /// Returns whether the name of `column` in `row` is left out or repeated, as under a name that spans columns.
    fn continues_group(&self, row: usize, column: usize) -> bool {
        let text = self.text(row, column);
        column > 0 && (text.is_empty() || text == self.text(row, column - 1))
    }

    /// Returns the trimmed text of a cell, which is empty if it is not UTF-8.
    fn text(&self, row: usize, column: usize) -> &'a str {
        std::str::from_utf8(self.cells.cell_bytes(row, column)).unwrap_or_default().trim()
    }

    /// Returns whether `row` names the columns within the groups of the row above.
    fn divides_groups(&self, row: usize) -> bool {
        let is_divided = |column: usize| {
            // `CSVWriter` quotes a name that is empty on purpose.
            let is_unnamed = self.cells.row(row - 1).get(column).is_some_and(|cell| cell.is_quoted)
                && self.text(row - 1, column).is_empty();
            !is_unnamed && self.continues_group(row - 1, column) && !self.continues_group(row, column)
        };
        let spans_rows = self.kind(row, 0) == CellKind::Text && self.text(row, 0) == self.text(row - 1, 0);
        if spans_rows {
            return (row == self.top + 1 || row < self.body) && (1..self.kinds.len()).any(is_divided);
        }
        row < self.body && self.words_above_values(row) > 1 && self.value_columns().any(is_divided)
    }

    fn has_units(&self, row: usize) -> bool {
        let words = || (0..self.kinds.len()).filter(move |column| self.kind(row, *column) == CellKind::Text);
        let units = words()
            .filter(|column| self.kinds[*column].is_value() && is_unit(self.text(row, *column)))
            .count();
        let has_text = self.has_text(row) || self.kinds.len() == 1;
        let is_clear = |column: usize| {
            let text = self.text(row, column);
            (self.kinds[column].is_value() && is_clear_unit(text))
                || ["unit", "units", "einheit"].iter().any(|label| label.eq_ignore_ascii_case(text))
        };
        (!has_text || words().any(is_clear))
            && units > usize::from(has_text)
            && units * 2 >= self.words_above_values(row)
    }

    /// Returns whether `row` of a time series has words for its numbers, but neither a time nor any other data.
    fn has_labels_only(&self, row: usize) -> bool {
        let has_no_time = |column: usize| {
            self.kind(self.body + 1, column) == CellKind::Time
                && !self.text(row, column).contains(char::is_numeric)
        };
        self.columns(CellKind::Time).any(has_no_time)
            && self.columns(CellKind::Number).any(|column| self.kind(row, column) == CellKind::Text)
            && !self.has_text(row)
    }

    /// Returns whether `row` has a text of its own in a column of texts.
    fn has_text(&self, row: usize) -> bool {
        let is_own = |column: usize| row == self.top || self.text(row, column) != self.text(self.top, column);
        self.columns(CellKind::Text).any(|column| self.kind(row, column) == CellKind::Text && is_own(column))
    }

    fn has_values(&self, row: usize) -> bool {
        (0..self.cells.row(row).len()).any(|column| self.kind(row, column).is_value())
    }

    fn words_above_values(&self, row: usize) -> usize {
        self.value_columns().filter(|column| self.kind(row, *column) == CellKind::Text).count()
    }

    fn value_columns(&self) -> impl Iterator<Item = usize> {
        self.columns(CellKind::Number).chain(self.columns(CellKind::Time))
    }

    fn columns(&self, kind: CellKind) -> impl Iterator<Item = usize> {
        (0..self.kinds.len()).filter(move |column| self.kinds[*column] == kind)
    }

    fn usual_kind(&self, column: usize) -> CellKind {
        let rows = (self.body..self.cells.len()).take(SAMPLE_ROWS);
        let kinds: Vec<CellKind> =
            rows.map(|row| self.kind(row, column)).filter(|kind| *kind != CellKind::Missing).collect();
        let is_usual =
            |usual: &CellKind| kinds.iter().filter(|kind| *kind == usual).count() * 2 > kinds.len();
        [CellKind::Number, CellKind::Time].into_iter().find(is_usual).unwrap_or(CellKind::Text)
    }

    fn kind(&self, row: usize, column: usize) -> CellKind {
        CellKind::of(self.text(row, column))
    }
}
