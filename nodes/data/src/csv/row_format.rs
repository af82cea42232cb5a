//! Formatting of rows as lines of delimited text.
//!
//! Cells are quoted where CSV requires it, and where they could mislead format detection. The latter covers leading or
//! trailing spaces, blank rows, rows that repeat the header, and other delimiters in column names.

use std::borrow::Cow;

use kailash_core::{Error, Result, Text, columns::Cell};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::formula::needs_formula_escape;

/// The line ending to write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum LineEnding {
    /// A line feed.
    #[default]
    Lf,
    /// A carriage return and a line feed, as in RFC 4180.
    Crlf,
}

/// The output format of rows.
#[derive(Clone, Copy, Debug)]
pub(super) struct RowFormat {
    pub(super) delimiter: u8,
    pub(super) line_ending: LineEnding,
    pub(super) has_decimal_comma: bool,
    /// Whether to escape text that a spreadsheet would interpret as a formula.
    pub(super) for_spreadsheets: bool,
}

/// Reusable buffers for formatting one row.
#[derive(Default)]
pub(super) struct RowBuffer {
    cell: String,
    text: String,
}

impl RowFormat {
    pub(super) fn line_end(&self) -> &'static str {
        match self.line_ending {
            LineEnding::Lf => "\n",
            LineEnding::Crlf => "\r\n",
        }
    }

    /// Formats the header line.
    pub(super) fn format_header(&self, columns: &[Text]) -> String {
        let mut line = String::new();
        for (index, name) in columns.iter().enumerate() {
            if index > 0 {
                line.push(char::from(self.delimiter));
            }
            line.push_str(&self.format_name(name));
        }
        line + self.line_end()
    }

    /// Formats a column name for the header.
    pub(super) fn format_name(&self, format_name: &str) -> String {
        let could_mislead = format_name.is_empty()
            || format_name.starts_with(['`', '#'])
            || format_name.contains([',', ';', '\t', '|']);
        let mut cell = String::new();
        self.push(&mut cell, &self.escape(format_name), could_mislead);
        cell
    }

    /// Returns whether `text` needs a leading apostrophe so that spreadsheets treat it as text.
    fn needs_escape(&self, text: &str) -> bool {
        self.for_spreadsheets && needs_formula_escape(text)
    }

    fn escape<'a>(&self, text: &'a str) -> Cow<'a, str> {
        if self.needs_escape(text) { format!("'{text}").into() } else { text.into() }
    }

    fn push(&self, line: &mut String, cell: &str, is_quoted: bool) {
        let special = |byte: u8| byte == self.delimiter || matches!(byte, b'"' | b'\n' | b'\r');
        let is_visible = |byte: Option<&u8>| byte.is_none_or(u8::is_ascii_graphic);
        let has_outer_space = !(is_visible(cell.as_bytes().first()) && is_visible(cell.as_bytes().last()))
            && (cell.starts_with(char::is_whitespace) || cell.ends_with(char::is_whitespace));
        if !is_quoted && !has_outer_space && !cell.bytes().any(special) {
            line.push_str(cell);
            return;
        }
        line.push('"');
        for (index, part) in cell.split('"').enumerate() {
            line.push_str(if index > 0 { "\"\"" } else { "" });
            line.push_str(part);
        }
        line.push('"');
    }

    /// Returns the text of a cell. Uses `buffer` unless the text can be borrowed from the value.
    #[inline]
    fn format_cell<'a>(&self, cell: Cell<'a>, buffer: &'a mut String) -> Result<&'a str> {
        buffer.clear();
        match cell {
            Cell::Null => {}
            // NaN is how numpy and pandas say that a number is missing.
            Cell::Float(number) if number.is_nan() => {}
            Cell::Float(f64::INFINITY) => return Ok("inf"),
            Cell::Float(f64::NEG_INFINITY) => return Ok("-inf"),
            Cell::Text(text) if !self.needs_escape(text) => return Ok(text),
            Cell::Text(text) => buffer.push_str(&self.escape(text)),
            other => other.push_json(buffer)?,
        }
        if self.has_decimal_comma
            && matches!(cell, Cell::Float(_))
            && let Some(point) = buffer.find('.')
        {
            buffer.replace_range(point..=point, ",");
        }
        Ok(buffer)
    }
}

impl RowBuffer {
    /// Formats `values` as a line below `header`.
    ///
    /// # Errors
    /// Fails if a value cannot be represented as text.
    pub(super) fn format_line<'a>(
        &mut self,
        format: &RowFormat,
        values: impl ExactSizeIterator<Item = Cell<'a>> + Clone,
        header: &[Text],
    ) -> Result<&str> {
        let count = values.len();
        // The first cell nearly always decides both.
        let mut is_empty = true;
        let mut is_header = count > 1 && count == header.len();
        for (index, value) in values.clone().enumerate() {
            let cell = format.format_cell(value, &mut self.cell)?;
            is_empty = is_empty && cell.trim_start().is_empty();
            is_header = is_header && format.escape(&header[index]) == cell;
            if !is_empty && !is_header {
                break;
            }
        }
        self.text.clear();
        for (index, value) in values.enumerate() {
            if index > 0 {
                self.text.push(char::from(format.delimiter));
            }
            let cell = format.format_cell(value, &mut self.cell)?;
            // In a single-column table, nothing else indicates the delimiter.
            let could_mislead = count == 1 && cell.contains([',', ';', '\t', '|']);
            format.push(&mut self.text, cell, is_header || could_mislead || (is_empty && index == 0));
        }
        self.text.push_str(format.line_end());
        Ok(&self.text)
    }
}

/// Converts `error` to a `csv.row` error with the row number.
#[expect(clippy::needless_pass_by_value, reason = "used with `map_err`")]
pub(super) fn row_error(error: Error, row: u64) -> Error {
    Error::invalid("csv.row", error.message().to_owned()).at(format!("row {row}"))
}

#[cfg(test)]
mod tests {
    use kailash_core::{Value, value};

    use super::*;

    const FOR_SPREADSHEETS: RowFormat = RowFormat {
        delimiter: b',',
        line_ending: LineEnding::Lf,
        has_decimal_comma: false,
        for_spreadsheets: true,
    };

    fn line(values: &Value, header: &[Text]) -> String {
        let values = values.as_list().unwrap().iter().map(Cell::from);
        RowBuffer::default().format_line(&FOR_SPREADSHEETS, values, header).unwrap().to_owned()
    }

    #[test]
    fn formulas_are_escaped_and_numbers_are_not() {
        let values = value!(["=1+1", "+41 79", "'=1", " =1", "\r@x", "-0,5", (-5), (-1.5)]);
        assert_eq!(line(&values, &[]), "'=1+1,+41 79,''=1,' =1,\"'\r@x\",\"-0,5\",-5,-1.5\n");
    }

    #[test]
    fn formulas_in_column_names_are_escaped() {
        let names = ["=HYPERLINK(\"x\")", "＝1", "-5", "km"].map(Text::from);
        let header = "\"'=HYPERLINK(\"\"x\"\")\",'＝1,-5,km\n";
        assert_eq!(FOR_SPREADSHEETS.format_header(&names), header);
        // A row that equals the header must not look like a second header.
        let names = ["=a", "km"].map(Text::from);
        assert_eq!(FOR_SPREADSHEETS.format_header(&names), "'=a,km\n");
        assert_eq!(line(&value!(["=a", "km"]), &names), "\"'=a\",\"km\"\n");
    }
}
