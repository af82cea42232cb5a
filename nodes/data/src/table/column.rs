//! A column of a table, and the conversion of its cells to values.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use kailash_core::{
    Error, Result, Text, Value,
    columns::Cell,
    reading::{is_missing_marker, parse_boolean},
};

use super::{
    number::{NumberFormat, ParsedNumber},
    settings::ColumnType,
    time_column::TimeReader,
};

const INFINITIES: [&str; 4] = ["inf", "-inf", "infinity", "-infinity"];

/// A column of a table.
#[derive(Clone, Debug)]
pub struct Column {
    pub(super) name: Text,
    pub(super) kind: ColumnType,
    pub(super) majority_kind: ColumnType,
    pub(super) number_format: NumberFormat,
    /// Set for the type `time`.
    pub(super) times: Option<Box<TimeReader>>,
    /// Whether an empty text cell is null.
    pub(super) has_nulls: bool,
    /// Whether the type was inferred from the rows instead of being set.
    pub(super) is_inferred: bool,
    /// Set when a marker such as `n/a` is read as null, so that only such batches are searched for them.
    pub(super) has_markers: Arc<AtomicBool>,
}

impl Column {
    /// Creates a text column.
    pub(super) fn new(name: Text, has_nulls: bool) -> Self {
        Self {
            name,
            kind: ColumnType::Text,
            majority_kind: ColumnType::Text,
            number_format: NumberFormat::default(),
            times: None,
            has_nulls,
            is_inferred: false,
            has_markers: Arc::default(),
        }
    }

    /// Returns the name from the header, or the 1-based column number without headers.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the type of the column's values.
    #[must_use]
    pub fn kind(&self) -> ColumnType {
        self.kind
    }

    /// Returns the type of more than half of the cells, if the table was read with [`Inference`](super::Inference).
    #[must_use]
    pub fn usual_type(&self) -> ColumnType {
        self.majority_kind
    }

    /// Converts the cell at `index` of the row on `line` to a value. `cell` returns the texts of that row.
    #[inline]
    pub(super) fn value_in_row<'a>(
        &self,
        index: usize,
        line: u64,
        cell: impl Fn(usize) -> &'a str + Copy,
    ) -> Result<Value> {
        let Some(times) = &self.times else { return self.value(cell(index)) };
        Ok(times.read(&self.name, line, cell)?.map_or(Value::Null, |time| Value::from(time.to_string())))
    }

    /// Converts the text of a cell to a value. A time stays text, because it depends on its row.
    fn value(&self, text: &str) -> Result<Value> {
        Ok(match self.kind {
            ColumnType::Text if text.is_empty() && self.has_nulls => Value::Null,
            ColumnType::Text | ColumnType::Time => Value::from(text),
            ColumnType::Integer | ColumnType::Number => match self.number(text)? {
                None => Value::Null,
                Some(ParsedNumber::Int(number)) => Value::Int(number),
                Some(ParsedNumber::Float(number)) => Value::Float(number),
            },
            ColumnType::Boolean => self.boolean(text)?.map_or(Value::Null, Value::Bool),
        })
    }

    /// Sets each of `cells` to the [value](Column::value) of its text. Returns `None` if that fails, and for text.
    pub(super) fn read_cells<'a>(
        &self,
        texts: impl Iterator<Item = &'a str>,
        cells: &mut [Cell<'a>],
    ) -> Option<()> {
        // Each arm stores its own cell. Returning a cell and then copying it causes a processor stall that dominates
        // the loop.
        for (cell, text) in cells.iter_mut().zip(texts) {
            match (self.kind, self.number_format.parse_decimal(text)) {
                (ColumnType::Integer | ColumnType::Number, Some(ParsedNumber::Int(n))) => {
                    *cell = Cell::Int(n);
                }
                (ColumnType::Number, Some(ParsedNumber::Float(x))) => *cell = Cell::Float(x),
                _ => match self.value(text).ok()? {
                    Value::Null => *cell = Cell::Null,
                    Value::Bool(b) => *cell = Cell::Bool(b),
                    Value::Int(n) => *cell = Cell::Int(n),
                    Value::Float(x) => *cell = Cell::Float(x),
                    _ => return None,
                },
            }
        }
        Some(())
    }

    pub(super) fn number(&self, text: &str) -> Result<Option<ParsedNumber>> {
        let number = self.number_format.parse(text.trim());
        match number {
            Some(ParsedNumber::Float(_)) if self.kind == ColumnType::Integer => Err(self.type_error(text)),
            None if !is_missing(text) => Err(self.type_error(text)),
            None if !text.is_empty() => {
                self.has_markers.store(true, Ordering::Relaxed);
                Ok(None)
            }
            number => Ok(number),
        }
    }

    pub(super) fn boolean(&self, text: &str) -> Result<Option<bool>> {
        match parse_boolean(text) {
            None if !is_missing(text) => Err(self.type_error(text)),
            value => Ok(value),
        }
    }

    fn type_error(&self, text: &str) -> Error {
        let problem = match self.kind {
            ColumnType::Integer => "not an integer",
            ColumnType::Number => "not a number",
            ColumnType::Boolean => "neither true nor false",
            ColumnType::Time => "not a time",
            ColumnType::Text => "not text",
        };
        let name = &self.name;
        let error = value_error(name, text, problem);
        match self.is_inferred {
            true => error.with_hint(format!(
                "the type was inferred from earlier rows; set `types: {{ {name}: text }}`"
            )),
            false if text.contains(['%', '$', '€', '£', '°']) && text.contains(char::is_numeric) => error.with_hint(
                "read the column as text, and remove the symbol with `Map`, as in `price|replace('$', '')|float`",
            ),
            false => error.with_hint("fix the cell; if its row holds units, set `header_rows`"),
        }
    }
}

/// Returns whether `text` represents a missing value.
pub(super) fn is_missing(text: &str) -> bool {
    let text = text.trim();
    // `#N/A` and `#DIV/0!` are spreadsheet errors.
    text.starts_with('#')
        || is_missing_marker(text)
        || INFINITIES.iter().any(|word| word.eq_ignore_ascii_case(text))
}

pub(super) fn value_error(column: &str, text: &str, problem: &str) -> Error {
    let preview: String = text.chars().take(60).collect();
    Error::invalid("table.value", format!("`{preview}` in column `{column}` is {problem}"))
}
