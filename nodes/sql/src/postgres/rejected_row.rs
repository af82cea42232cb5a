//! Finds the row of a bulk insert that the server rejected. The server sees all rows at once and only quotes their
//! values.

use kailash_core::Value;
use sqlx::{
    TypeInfo,
    postgres::{PgDatabaseError, PgTypeInfo},
};

use crate::{upsert::RowGroup, value_text::to_text};

/// Returns the row and column of `group` that `error` refers to, if the server's message identifies them.
pub(super) fn locate(error: &sqlx::Error, group: &RowGroup, types: &[PgTypeInfo]) -> Option<String> {
    let database: &PgDatabaseError = error.as_database_error()?.try_downcast_ref()?;
    match database.code() {
        "23502" => locate_null(database.column()?, group),
        "23503" | "23505" => locate_key(database.detail()?, group),
        _ => locate_value(database.message(), group, types),
    }
}

/// Handles `null value in column "born"`; the server reports the column in a separate field.
fn locate_null(column: &str, group: &RowGroup) -> Option<String> {
    let Some(index) = group.columns.iter().position(|name| name == column) else {
        return Some(format!("column {column}"));
    };
    find_last_row(group, |row| row.get(index).is_some_and(Value::is_null))
        .map(|row| format!("row {row}, column {column}"))
}

/// Handles `Key (id, day)=(7, 2026-01-02) already exists.`
fn locate_key(detail: &str, group: &RowGroup) -> Option<String> {
    let (names, values) = detail.strip_prefix("Key (")?.split_once(")=(")?;
    let (values, _) = values.rsplit_once(')')?;
    let column_index =
        |name: &str| group.columns.iter().position(|column| **column == *name.trim_matches('"'));
    let columns: Vec<usize> = names.split(", ").map(column_index).collect::<Option<_>>()?;
    let text = |row: &[Value]| {
        let cells = columns.iter().map(|index| to_text(row.get(*index)?).ok());
        cells.collect::<Option<Vec<_>>>().map(|cells| cells.join(", "))
    };
    find_last_row(group, |row| text(row).as_deref() == Some(values))
        .map(|row| format!("row {row}, column {names}"))
}

/// Handles `invalid input syntax for type integer: "x"`.
fn locate_value(message: &str, group: &RowGroup, types: &[PgTypeInfo]) -> Option<String> {
    let quoted = message.split_once('"')?.1.rsplit_once('"')?.0;
    let accepts_any_text = |type_info: &PgTypeInfo| matches!(type_info.name(), "TEXT" | "VARCHAR");
    let rejected_column = |row: &[Value]| {
        let mut cells = row.iter().zip(types);
        cells.position(|(cell, type_info)| {
            !accepts_any_text(type_info) && to_text(cell).is_ok_and(|text| text == quoted)
        })
    };
    let row = find_last_row(group, |row| rejected_column(row).is_some())?;
    let column = rejected_column(group.rows.get(usize::try_from(row - group.first).ok()?)?)?;
    Some(format!("row {row}, column {}", group.columns.get(column)?))
}

/// Returns the number of the last row that matches `predicate`: of two rows with the same key, the server rejects the
/// later one.
fn find_last_row(group: &RowGroup, predicate: impl Fn(&[Value]) -> bool) -> Option<u64> {
    let numbered = (group.first..).zip(&group.rows);
    numbered.filter(|(_, row)| predicate(row)).map(|(number, _)| number).last()
}
