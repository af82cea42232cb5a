//! Fits text to the declared types of columns. SQLite stores any text in a numeric column, where it counts as 0 in a mean
//! and wins every maximum.

use kailash_core::{Error, Result, Value, node::Context};
use kailash_nodes_kit::output_form::OutputForm;

use super::InterruptibleSqlite;
use crate::{
    ResultFormat,
    assignments::ColumnRef,
    cell_reading::{CellReading, is_plain_number},
    error::{SqlFailure, SqlResult},
    row_batcher::{RowBatcher, RowCollector},
    statement::SqlStatement,
    tokens::Dialect,
    upsert::{RowGroup, UpsertTable},
    value_text::is_blank,
};

const TABLE_COLUMNS: &str = "SELECT name, upper(type) FROM pragma_table_info(?, ?) ORDER BY cid";

/// The most characters of a value that an error quotes.
const MAX_QUOTED_CHARS: usize = 40;

/// A column of a table.
struct TableColumn {
    name: String,
    /// `None` if it holds any text.
    reading: Option<CellReading>,
}

impl TableColumn {
    /// Reads a row of [`TABLE_COLUMNS`]. The name of a type is free text, which SQLite also judges by its parts.
    fn from_row(row: &Value) -> Option<Self> {
        let cells = row.as_list()?;
        let declared = cells.get(1)?.as_str()?;
        let has = |parts: &[&str]| parts.iter().any(|part| declared.contains(*part));
        let reading = if has(&["POINT", "INTERVAL"]) {
            None
        } else if has(&["INT"]) {
            Some(CellReading::NumberOrBoolean)
        } else if has(&["REAL", "FLOA", "DOUB", "NUMERIC", "NUMBER", "DEC", "MONEY"]) {
            Some(CellReading::Number)
        } else if has(&["BOOL"]) {
            Some(CellReading::Boolean)
        } else {
            has(&["DATE", "TIME"]).then_some(CellReading::Other)
        };
        Some(Self { name: cells.first()?.as_str()?.to_owned(), reading })
    }

    /// Checks that `value` does not stay text among numbers or booleans.
    fn check(&self, value: &Value) -> Result<()> {
        let expected = match self.reading {
            Some(CellReading::Number | CellReading::NumberOrBoolean) => "a number",
            Some(CellReading::Boolean) => "a boolean",
            Some(CellReading::Other) | None => return Ok(()),
        };
        if !stays_text(value) {
            return Ok(());
        }

        let text: String = value.as_str().unwrap_or_default().chars().take(MAX_QUOTED_CHARS).collect();
        let message = format!("`{text}` is not {expected}, and would distort the column `{}`", self.name);
        Err(Error::invalid("sql.value", message)
            .with_hint(format!("convert it to {expected} or to null first, or declare the column as `TEXT`")))
    }
}

fn rejection(error: Error) -> SqlFailure {
    SqlFailure { usable: true, ..error.into() }
}

/// Returns whether `value` is a text that SQLite does not convert to a number.
fn stays_text(value: &Value) -> bool {
    value.as_str().is_some_and(|text| !is_plain_number(text))
}

fn named<'a>(columns: &'a [TableColumn], name: &str) -> Option<&'a TableColumn> {
    columns.iter().find(|column| column.name.eq_ignore_ascii_case(name))
}

impl InterruptibleSqlite {
    /// Converts the texts of `group` for their columns, and refuses words among numbers.
    pub(super) async fn fit_group(&mut self, table: &UpsertTable, group: &mut RowGroup) -> SqlResult<()> {
        if !group.rows.iter().flatten().any(stays_text) {
            return Ok(());
        }
        let declared = self.table_columns(&table.path).await?;
        let columns: Vec<_> = group.columns.iter().map(|name| named(&declared, name)).collect();
        table.convert_cells(group, |index, cell| columns[index]?.reading?.convert(cell))?;

        for (number, row) in (group.first..).zip(&group.rows) {
            for (cell, column) in row.iter().zip(&columns) {
                if let Some(column) = column {
                    column.check(cell).map_err(|error| {
                        rejection(error.at(format!("row {number}, column {}", column.name)))
                    })?;
                }
            }
        }
        Ok(())
    }

    /// Returns `statement` with its texts converted for their columns, or `None` if none changes.
    pub(crate) async fn fit_statement(
        &mut self,
        statement: &SqlStatement,
        form: OutputForm,
        cx: &Context,
    ) -> SqlResult<Option<SqlStatement>> {
        let assignments = &statement.assignments;
        if !assignments.columns.iter().any(|assignment| stays_text(&statement.values[assignment.parameter])) {
            return Ok(None);
        }
        let declared = self.table_columns(&assignments.table).await?;
        let mut replacements = Vec::new();
        for assignment in &assignments.columns {
            let column = match &assignment.column {
                ColumnRef::Name(name) => named(&declared, name),
                ColumnRef::Position(position) => declared.get(*position),
            };
            let Some(column) = column else { continue };
            let value = &statement.values[assignment.parameter];
            // The Python SDK stores any text, and its documents keep their results.
            let reading = column.reading.filter(|_| !form.is_sdk() || is_blank(value));
            if let Some(converted) = reading.and_then(|reading| reading.convert(value)) {
                replacements.push((assignment.placeholder, converted));
            } else if let Err(error) = column.check(value) {
                let error = error.at(format!("parameter {}", assignment.parameter + 1));
                if !form.is_sdk() {
                    return Err(rejection(error));
                }
                cx.warn("sql.value", 1, || error);
            }
        }
        Ok((!replacements.is_empty()).then(|| statement.with_values(replacements)))
    }

    /// Returns the columns of the table at `path`, or none if it does not exist.
    async fn table_columns(&mut self, path: &[String]) -> SqlResult<Vec<TableColumn>> {
        let names = match path {
            [table] => vec![table.as_str().into(), Value::Null],
            [schema, table] => vec![table.as_str().into(), schema.as_str().into()],
            _ => return Ok(Vec::new()),
        };
        let statement = SqlStatement::internal(TABLE_COLUMNS.into(), names, Dialect::Sqlite)?;
        let mut sink = RowCollector::new(usize::MAX, usize::MAX);
        let mut batcher = RowBatcher::new(ResultFormat::List, usize::MAX, &mut sink);
        self.run(&statement, &mut batcher).await?;
        batcher.finish().await?;
        Ok(sink.rows.iter().filter_map(TableColumn::from_row).collect())
    }
}
