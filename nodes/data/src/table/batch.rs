//! A batch of table rows, accessible as values or as typed columns.

use std::{
    ops::Range,
    path::Path,
    sync::{Arc, atomic::Ordering},
};

use kailash_core::{
    Error, Result, Value,
    columns::{self, Cell, Columns},
};

use super::{
    cells::CellBuffer,
    column::{Column, is_missing},
    number::ParsedNumber,
    schema::TableSchema,
    settings::ColumnType,
};

/// A batch of rows of a table.
#[derive(Clone, Debug)]
pub struct Batch {
    pub(super) text: Arc<String>,
    pub(super) cells: CellBuffer,
    pub(super) schema: Arc<TableSchema>,
    pub(super) path: Arc<Path>,
}

/// The values of a column. A missing value is `None`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum ColumnData<'a> {
    /// Text values.
    Text(Vec<&'a str>),
    /// Integers.
    Integer(Vec<Option<i64>>),
    /// Floating-point numbers.
    Number(Vec<Option<f64>>),
    /// Booleans.
    Boolean(Vec<Option<bool>>),
    /// Timestamps in microseconds since the Unix epoch.
    Time(Vec<Option<i64>>),
}

impl Batch {
    /// Returns the number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.cells.len()
    }

    /// Returns whether the batch has no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the columns.
    #[must_use]
    pub fn columns(&self) -> &[Column] {
        &self.schema.columns
    }

    /// Returns the number of the line on which `row` starts.
    #[must_use]
    pub fn line(&self, row: usize) -> u64 {
        self.cells.line(row)
    }

    /// Returns the text of a cell, which is empty if the cell does not exist.
    #[inline]
    #[must_use]
    pub fn text(&self, row: usize, column: usize) -> &str {
        self.text.get(self.cells.range(row, column)).unwrap_or_default()
    }

    /// Returns a row as a map from column name to value, or as a list without headers.
    ///
    /// # Errors
    /// Code `table.value`, with file and line, for a cell that does not match its column type.
    pub fn row(&self, row: usize) -> Result<Value> {
        self.schema.row(&self.text, &self.cells, row).map_err(|error| self.locate(row, error))
    }

    /// Returns the number in a cell, or `None` if the value is missing.
    ///
    /// # Errors
    /// Code `table.value`, with file and line, if the cell is not a number.
    pub fn number(&self, row: usize, column: usize) -> Result<Option<f64>> {
        let number = self
            .schema
            .columns
            .get(column)
            .map_or(Ok(None), |column_def| column_def.number(self.text(row, column)));
        number.map(|number| number.map(ParsedNumber::value)).map_err(|error| self.locate(row, error))
    }

    /// Returns the time in a cell as microseconds since the Unix epoch. Returns `None` if the value is missing, or if
    /// the column has another type.
    ///
    /// # Errors
    /// Code `table.value`, with file and line, if the cell is not a time.
    pub fn time(&self, row: usize, column: usize) -> Result<Option<i64>> {
        let Some(Column { name, times: Some(times), .. }) = self.schema.columns.get(column) else {
            return Ok(None);
        };
        let time = times.read(name, self.line(row), |index| self.text(row, index));
        Ok(time.map_err(|error| self.locate(row, error))?.map(|time| time.as_microsecond()))
    }

    /// Returns the count and the first of the markers such as `n/a` among numbers, once the rows are converted.
    #[must_use]
    pub fn missing_markers(&self) -> Option<(u64, Error)> {
        let columns = self.columns();
        let mut markers = (0..columns.len())
            .filter(|column| columns[*column].has_markers.swap(false, Ordering::Relaxed))
            .flat_map(|column| (0..self.len()).map(move |row| (row, column, self.text(row, column).trim())))
            .filter(|(.., text)| !text.is_empty() && is_missing(text));
        let (row, column, text) = markers.next()?;
        let name = columns[column].name();
        let warning =
            Error::invalid("table.missing", format!("`{text:.60}` in column `{name}` is read as null"))
                .with_hint(format!("set `types: {{ {name}: text }}` to keep it"));
        Some((1 + markers.count() as u64, self.locate(row, warning)))
    }

    /// Returns the values of the column at `index`, in row order.
    ///
    /// # Errors
    /// Code `table.value`, with file and line, for a cell that does not match its column type. Code `csv.column` if the
    /// column does not exist.
    pub fn column(&self, index: usize) -> Result<ColumnData<'_>> {
        let Some(column) = self.schema.columns.get(index) else {
            return Err(Error::missing("csv.column", format!("there is no column {}", index + 1)));
        };
        Ok(match column.kind() {
            ColumnType::Text => ColumnData::Text((0..self.len()).map(|row| self.text(row, index)).collect()),
            ColumnType::Integer => {
                let to_integer = |number| match number {
                    ParsedNumber::Int(number) => number,
                    ParsedNumber::Float(number) => number as i64,
                };
                ColumnData::Integer(
                    self.parse_column(index, |text| Ok(column.number(text)?.map(to_integer)))?,
                )
            }
            ColumnType::Number => ColumnData::Number(
                self.parse_column(index, |text| Ok(column.number(text)?.map(ParsedNumber::value)))?,
            ),
            ColumnType::Boolean => {
                ColumnData::Boolean(self.parse_column(index, |text| column.boolean(text))?)
            }
            ColumnType::Time => {
                ColumnData::Time((0..self.len()).map(|row| self.time(row, index)).collect::<Result<_>>()?)
            }
        })
    }

    /// Converts `rows` to columns with the same values as [`Batch::row`]. Returns `None` if the rows are not maps with
    /// the same keys, or if a cell does not match its type.
    pub(crate) fn to_columns(&self, rows: Range<usize>) -> Option<Columns> {
        let schema = &self.schema;
        let is_short = |row| self.cells.row(row).len() < schema.columns.len();
        if !schema.has_names() || (schema.omits_missing && rows.clone().any(is_short)) {
            return None;
        }
        let mut named = Vec::with_capacity(schema.columns.len());
        let mut cells = Vec::new();
        for (index, column) in schema.columns.iter().enumerate() {
            let data = if column.kind == ColumnType::Text {
                let ranges = self.cells.column_ranges(rows.clone(), index);
                columns::Column::from_slices(Arc::clone(&self.text), ranges, column.has_nulls)
            } else if column.kind == ColumnType::Time {
                let times = rows.clone().map(|row| {
                    column.value_in_row(index, self.line(row), |other| self.text(row, other)).ok()
                });
                columns::Column::from_values(&times.collect::<Option<Vec<_>>>()?)
            } else {
                cells.resize(rows.len(), Cell::Null);
                column.read_cells(rows.clone().map(|row| self.text(row, index)), &mut cells)?;
                columns::Column::new(&cells)
            };
            named.push((column.name.clone(), Arc::new(data)));
        }
        Columns::new(named).ok()
    }

    /// Converts the batch back into its cell buffer, including the text.
    pub(super) fn into_cells(self) -> CellBuffer {
        self.cells
    }

    fn parse_column<T>(
        &self,
        index: usize,
        read: impl Fn(&str) -> Result<Option<T>>,
    ) -> Result<Vec<Option<T>>> {
        (0..self.len())
            .map(|row| read(self.text(row, index)).map_err(|error| self.locate(row, error)))
            .collect()
    }

    /// Adds the file and line of `row` to `error`.
    pub(crate) fn locate(&self, row: usize, error: Error) -> Error {
        error.at(format!("{} line {}", self.path.display(), self.line(row)))
    }
}
