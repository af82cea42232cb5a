//! Rows as lines of delimited text.
//!
//! Cells are quoted where they must be, and where a reader that recognises how a file is laid out could be misled: spaces
//! at the ends of a cell, a row without any text, a row that repeats the header, other delimiters in names.

use std::borrow::Cow;

use kailash_core::{Error, Result, Text, columns::Cell};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How lines end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum LineEnding {
    /// A line feed.
    #[default]
    Lf,
    /// Carriage return and line feed, as RFC 4180 has it.
    Crlf,
}

/// How rows are written.
#[derive(Clone, Copy, Debug)]
pub(super) struct RowFormat {
    pub(super) delimiter: u8,
    pub(super) line_ending: LineEnding,
    pub(super) has_decimal_comma: bool,
    /// Whether text that a spreadsheet would take for a formula is marked as text.
    pub(super) for_spreadsheets: bool,
}

/// The text of one row under way, reused for the next one.
#[derive(Default)]
pub(super) struct RowText {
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

    /// The line that names the columns.
    pub(super) fn header(&self, columns: &[Text]) -> String {
        let mut line = String::new();
        for (index, name) in columns.iter().enumerate() {
            if index > 0 {
                line.push(char::from(self.delimiter));
            }
            line.push_str(&self.name(name));
        }
        line + self.line_end()
    }

    /// The name of a column as it stands in the header.
    pub(super) fn name(&self, name: &str) -> String {
        let could_mislead =
            name.is_empty() || name.starts_with(['`', '#']) || name.contains([',', ';', '\t', '|']);
        let mut cell = String::new();
        self.push(&mut cell, &self.marked(name), could_mislead);
        cell
    }

    /// Whether `text` gets an apostrophe, so that spreadsheets take it for text.
    pub(super) fn marks(&self, text: &str) -> bool {
        self.for_spreadsheets && is_formula(text)
    }

    fn marked<'a>(&self, text: &'a str) -> Cow<'a, str> {
        if self.marks(text) { format!("'{text}").into() } else { text.into() }
    }

    fn push(&self, line: &mut String, cell: &str, is_quoted: bool) {
        let special = |byte: u8| byte == self.delimiter || matches!(byte, b'"' | b'\n' | b'\r');
        let is_visible = |byte: Option<&u8>| byte.is_none_or(u8::is_ascii_graphic);
        let has_edge = !(is_visible(cell.as_bytes().first()) && is_visible(cell.as_bytes().last()))
            && (cell.starts_with(char::is_whitespace) || cell.ends_with(char::is_whitespace));
        if !is_quoted && !has_edge && !cell.bytes().any(special) {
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

    /// The text of a value in a cell; it is made in `buffer` unless the value has it.
    #[inline]
    fn text<'a>(&self, cell: Cell<'a>, buffer: &'a mut String) -> Result<&'a str> {
        buffer.clear();
        match cell {
            Cell::Null => {}
            Cell::Text(text) if !self.marks(text) => return Ok(text),
            Cell::Text(text) => buffer.push_str(&self.marked(text)),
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

/// Whether a spreadsheet would calculate with `text`; numbers such as `-5` are none. Some take full-width signs for the
/// usual ones, and pass over a tab or carriage return before them.
fn is_formula(text: &str) -> bool {
    let rest = text.trim_start();
    rest.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
        && rest.replace(',', ".").trim_end().parse::<f64>().is_err()
        || text.starts_with(['\t', '\r'])
}

impl RowText {
    /// The line of a row of `values`, under `header`.
    ///
    /// # Errors
    /// A value that has no form as text.
    pub(super) fn line<'a>(
        &mut self,
        format: &RowFormat,
        values: impl ExactSizeIterator<Item = Cell<'a>> + Clone,
        header: &[Text],
    ) -> Result<&str> {
        let count = values.len();
        // The first cell nearly always settles both.
        let (mut is_empty, mut is_header) = (true, count > 1 && count == header.len());
        for (index, value) in values.clone().enumerate() {
            let cell = format.text(value, &mut self.cell)?;
            is_empty = is_empty && cell.trim_start().is_empty();
            is_header = is_header && format.marked(&header[index]) == cell;
            if !is_empty && !is_header {
                break;
            }
        }
        self.text.clear();
        for (index, value) in values.enumerate() {
            if index > 0 {
                self.text.push(char::from(format.delimiter));
            }
            let cell = format.text(value, &mut self.cell)?;
            // In a table of one column nothing else shows the delimiter.
            let could_mislead = count == 1 && cell.contains([',', ';', '\t', '|']);
            format.push(&mut self.text, cell, is_header || could_mislead || (is_empty && index == 0));
        }
        self.text.push_str(format.line_end());
        Ok(&self.text)
    }
}

/// `error` with the number of its row.
#[expect(clippy::needless_pass_by_value, reason = "it is made for `map_err`")]
pub(super) fn in_row(error: Error, row: u64) -> Error {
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
        RowText::default().line(&FOR_SPREADSHEETS, values, header).unwrap().to_owned()
    }

    #[test]
    fn text_never_becomes_a_formula_and_numbers_stay_numbers() {
        let values = value!(["=1+1", "+41 79", "@x", "-cmd", " =1", "a=1", "-5", "-0,5", (-5), (-1.5)]);
        assert_eq!(line(&values, &[]), "'=1+1,'+41 79,'@x,'-cmd,' =1,a=1,-5,\"-0,5\",-5,-1.5\n");
        let values = value!(["＝1+1", "＋1", "－1", "＠x", "\t=1", "\rx"]);
        assert_eq!(line(&values, &[]), "'＝1+1,'＋1,'－1,'＠x,'\t=1,\"'\rx\"\n");
    }

    #[test]
    fn names_of_columns_never_become_formulas() {
        let names = ["=HYPERLINK(\"x\")", "＝1", "-5", "km"].map(Text::from);
        let header = "\"'=HYPERLINK(\"\"x\"\")\",'＝1,-5,km\n";
        assert_eq!(FOR_SPREADSHEETS.header(&names), header);
        // A row of the same texts is no second header.
        let names = ["=a", "km"].map(Text::from);
        assert_eq!(FOR_SPREADSHEETS.header(&names), "'=a,km\n");
        assert_eq!(line(&value!(["=a", "km"]), &names), "\"'=a\",\"km\"\n");
    }
}
