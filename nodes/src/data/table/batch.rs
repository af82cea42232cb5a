//! Some rows of a table, as values or as typed columns.

use std::{ops::Range, path::Path, sync::Arc};

use kailash_core::{
    Error, Result, Value,
    columns::{self, Cell, Columns},
};

use super::{
    cells::Cells,
    number::Number,
    schema::{Column, Schema},
    settings::ColumnType,
};

/// Rows of a table.
#[derive(Clone, Debug)]
pub struct Batch {
    pub(super) text: String,
    pub(super) cells: Cells,
    pub(super) schema: Arc<Schema>,
    pub(super) path: Arc<Path>,
}

/// The values of a column; a missing one is `None`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum ColumnData<'a> {
    /// Texts.
    Text(Vec<&'a str>),
    /// Whole numbers.
    Integer(Vec<Option<i64>>),
    /// Numbers.
    Number(Vec<Option<f64>>),
    /// Truth values.
    Boolean(Vec<Option<bool>>),
    /// Points in time, in microseconds since 1970.
    Time(Vec<Option<i64>>),
}

impl Batch {
    /// How many rows there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.cells.len()
    }

    /// Whether there is no row.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The columns.
    #[must_use]
    pub fn columns(&self) -> &[Column] {
        &self.schema.columns
    }

    /// The line of the file on which a row begins.
    #[must_use]
    pub fn line(&self, row: usize) -> u64 {
        self.cells.line(row)
    }

    /// The text of a cell; that of one which is not there is empty.
    #[inline]
    #[must_use]
    pub fn text(&self, row: usize, column: usize) -> &str {
        self.text.get(self.cells.range(row, column)).unwrap_or_default()
    }

    /// A row: a map of column to value, or without headers a list.
    ///
    /// # Errors
    /// Code `table.value` for a cell that does not fit the type of its column, with file and line.
    pub fn row(&self, row: usize) -> Result<Value> {
        self.schema.row(&self.text, &self.cells, row).map_err(|error| self.place(row, error))
    }

    /// The number in a cell; `None` if it is missing.
    ///
    /// # Errors
    /// Code `table.value` for other text, with file and line.
    pub fn number(&self, row: usize, column: usize) -> Result<Option<f64>> {
        let number =
            self.schema.columns.get(column).map_or(Ok(None), |one| one.number(self.text(row, column)));
        number.map(|number| number.map(Number::value)).map_err(|error| self.place(row, error))
    }

    /// The values of the column at `index`, in the order of the rows.
    ///
    /// # Errors
    /// Code `table.value` for a cell that does not fit the type of its column, with file and line; `csv.column` if there is no
    /// such column.
    pub fn column(&self, index: usize) -> Result<ColumnData<'_>> {
        let Some(column) = self.schema.columns.get(index) else {
            return Err(Error::missing("csv.column", format!("there is no column {}", index + 1)));
        };
        Ok(match column.kind() {
            ColumnType::Text => ColumnData::Text((0..self.len()).map(|row| self.text(row, index)).collect()),
            ColumnType::Integer => {
                let whole = |number| match number {
                    Number::Int(number) => number,
                    Number::Float(number) => number as i64,
                };
                ColumnData::Integer(self.each(index, |text| Ok(column.number(text)?.map(whole)))?)
            }
            ColumnType::Number => {
                ColumnData::Number(self.each(index, |text| Ok(column.number(text)?.map(Number::value)))?)
            }
            ColumnType::Boolean => ColumnData::Boolean(self.each(index, |text| column.boolean(text))?),
            ColumnType::Time => ColumnData::Time(self.each(index, |text| column.time(text))?),
        })
    }

    /// The given rows, with the values that [`Batch::row`] gives. `None` if they are no maps with the same keys,
    /// or if a cell does not fit its type.
    pub(crate) fn to_columns(&self, rows: Range<usize>) -> Option<Columns> {
        let schema = &self.schema;
        let is_short = |row| self.cells.row(row).len() < schema.columns.len();
        if !schema.has_names() || (schema.omits_missing && rows.clone().any(is_short)) {
            return None;
        }
        let (mut named, mut cells) = (Vec::with_capacity(schema.columns.len()), vec![Cell::Null; rows.len()]);
        for (index, column) in schema.columns.iter().enumerate() {
            let data = if column.kind == ColumnType::Time {
                let times = rows.clone().map(|row| column.value(self.text(row, index)).ok());
                columns::Column::from_values(&times.collect::<Option<Vec<_>>>()?)
            } else {
                column.read_cells(rows.clone().map(|row| self.text(row, index)), &mut cells)?;
                columns::Column::new(&cells)
            };
            named.push((column.name.clone(), Arc::new(data)));
        }
        Columns::new(named).ok()
    }

    /// Its cells with their text again.
    pub(super) fn into_cells(mut self) -> Cells {
        self.cells.text = self.text.into_bytes();
        self.cells
    }

    fn each<T>(&self, index: usize, read: impl Fn(&str) -> Result<Option<T>>) -> Result<Vec<Option<T>>> {
        (0..self.len())
            .map(|row| read(self.text(row, index)).map_err(|error| self.place(row, error)))
            .collect()
    }

    /// `error` with the file and line of a row.
    pub(crate) fn place(&self, row: usize, error: Error) -> Error {
        error.at(format!("{} line {}", self.path.display(), self.line(row)))
    }
}
