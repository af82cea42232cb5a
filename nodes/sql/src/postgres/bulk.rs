//! Bulk inserts into PostgreSQL with one text array parameter for each column.
//!
//! The server casts each array to the type of its column, so the statement is the same for any number of rows.

use kailash_core::Value;
use sqlx::{
    Arguments, AssertSqlSafe, Postgres, Type,
    postgres::{PgArguments, PgTypeInfo},
};

use super::{PostgresConnection, bind, error::to_failure, rejected_row};
use crate::{
    error::SqlResult,
    statement::{write, write_dollar},
    upsert::{RowGroup, UpsertTable},
};

/// The OID of the type TEXT.
const TEXT_OID: u32 = 25;

impl PostgresConnection {
    /// Writes the rows of `group`, and returns the number of changed rows.
    pub(crate) async fn insert(&mut self, table: &UpsertTable, group: RowGroup) -> SqlResult<u64> {
        let mut written = self.write(table, group).await;
        if let Err(failure) = &mut written {
            self.reset_statement_cache(failure).await;
        }
        written
    }

    async fn write(&mut self, table: &UpsertTable, mut group: RowGroup) -> SqlResult<u64> {
        let failed = |error: sqlx::Error| to_failure(&error, None);
        let mut values = String::from("VALUES (");
        for column in 0..group.columns.len() {
            values.push_str(if column == 0 { "" } else { ", " });
            write_dollar(column, &mut values);
        }
        values.push(')');
        // Prepared only to get the column types.
        let probe = table.insert_sql(&group.columns, &values)?;
        let types = &self.parameter_types(&probe).await.map_err(failed)?;
        table.convert_cells(&mut group, |column, cell| bind::convert_cell(types.get(column)?, cell))?;
        let sql = table.insert_sql(&group.columns, &unnest_source(types))?;
        let mut arguments = PgArguments::default();
        for (column, type_info) in types.iter().enumerate() {
            let bytes = encode_text_array(type_info, group.rows.iter().filter_map(|row| row.get(column)))?;
            let raw =
                bind::RawValue { type_info: <[String] as Type<Postgres>>::type_info(), bytes: Some(bytes) };
            arguments
                .add(raw)
                .map_err(|error| kailash_core::Error::invalid("sql.rows", error.to_string()))?;
        }
        let query = sqlx::query_with(AssertSqlSafe(sql), arguments);
        let written = query.execute(&mut *self.connection).await.map(|result| result.rows_affected());
        written.map_err(|error| {
            let location = rejected_row::locate(&error, &group, types);
            let mut failure = failed(error);
            if let Some(location) = location {
                failure.error = failure.error.at(location);
            }
            failure
        })
    }
}

/// Returns the row source of the statement: `SELECT CAST(r.c1 AS INT4), .. FROM unnest($1::text[], ..) AS r(c1, ..)`.
fn unnest_source(types: &[PgTypeInfo]) -> String {
    let mut casts = String::new();
    let mut lists = String::new();
    let mut names = String::new();
    for (index, type_info) in types.iter().enumerate() {
        let comma = if index == 0 { "" } else { ", " };
        let number = index + 1;
        write(&mut casts, format_args!("{comma}CAST(r.c{number} AS {})", bind::type_name(type_info)));
        write(&mut lists, format_args!("{comma}${number}::text[]"));
        write(&mut names, format_args!("{comma}c{number}"));
    }
    format!("SELECT {casts} FROM unnest({lists}) AS r({names})")
}

/// Encodes a text array in binary wire format: dimensions, null flag, type, length, lower bound, items.
fn encode_text_array<'a>(
    type_info: &PgTypeInfo,
    values: impl Iterator<Item = &'a Value>,
) -> kailash_core::Result<Vec<u8>> {
    let mut count = 0_i32;
    let mut has_nulls = 0_i32;
    let mut items = Vec::new();
    for value in values {
        count += 1;
        if value.is_null() {
            has_nulls = 1;
            items.extend((-1_i32).to_be_bytes());
            continue;
        }
        let text = bind::encode_text(type_info, value)?;
        let too_long = |_| kailash_core::Error::invalid("sql.rows", "a value is longer than 2 GiB");
        items.extend(i32::try_from(text.len()).map_err(too_long)?.to_be_bytes());
        items.extend(text.as_bytes());
    }
    let mut bytes = Vec::with_capacity(20 + items.len());
    bytes.extend(1_i32.to_be_bytes());
    bytes.extend(has_nulls.to_be_bytes());
    bytes.extend(TEXT_OID.to_be_bytes());
    bytes.extend(count.to_be_bytes());
    bytes.extend(1_i32.to_be_bytes());
    bytes.extend(items);
    Ok(bytes)
}
