//! Bulk inserts into MySQL, with `ON DUPLICATE KEY UPDATE`.
//!
//! That clause names no key: it applies to every unique index, and to none if there is none. So the keys are checked
//! first, and the statement fails if a row meets a row with another key: through a different index, or because the
//! default collations equate `Tür` and `tur`. `INSERT IGNORE` is not used, because it also ignores values that do not fit.

use kailash_core::{Error, Text, Value};
use sqlx::{AssertSqlSafe, Executor, Row};

use super::{
    MySqlSession, bind,
    column_kind::ColumnKind,
    error::{self, rejection, to_failure},
    tables::{named, quote, quote_path},
};
use crate::{
    error::{SqlFailure, SqlResult, constraint},
    upsert::{OnConflict, RowGroup, UpsertTable},
};

/// The most values in a statement with several rows. The server keeps hundreds of bytes for each while it is cached.
const MAX_STATEMENT_VALUES: usize = 4096;

/// The error of a subquery that returns two rows, which is how a statement raises an error.
const SUBQUERY_HAS_TWO_ROWS: u16 = 1242;
/// The error of a null in a column with `NOT NULL`.
const NULL_IS_FORBIDDEN: u16 = 1048;

impl MySqlSession {
    /// Writes the rows of `group`, and returns the number of inserted or updated rows.
    pub(crate) async fn insert(&mut self, table: &UpsertTable, group: RowGroup) -> SqlResult<u64> {
        self.is_running = true;
        let outcome = self.write(table, group).await;
        self.conclude(outcome)
    }

    async fn write(&mut self, table: &UpsertTable, mut group: RowGroup) -> SqlResult<u64> {
        self.check_keys(table).await?;
        self.fit_group(table, &mut group).await?;

        // The server reports a skipped row like an inserted one, so the statement counts them.
        let skips_rows =
            table.on_conflict != OnConflict::Error && table.updated_columns(&group.columns).is_empty();
        if skips_rows {
            self.control("SET @kailash_skipped = 0").await?;
        }

        let mut first = group.first;
        let mut rest = group.rows.as_slice();
        while !rest.is_empty() {
            let (rows, later) = rest.split_at(self.statement_rows(rest));
            let sql = AssertSqlSafe(insert_sql(table, &group.columns, rows.len()));
            let query = sqlx::query_with(sql, bind::arguments(rows.iter().flatten())?);
            let written = self.driver()?.execute(query).await;
            written.map_err(|error| rejected_rows(&error, &group.columns, rows, first))?;

            first += rows.len() as u64;
            rest = later;
        }

        let skipped = if skips_rows { self.skipped_rows().await? } else { 0 };
        Ok((group.rows.len() as u64).saturating_sub(skipped))
    }

    async fn check_keys(&mut self, table: &UpsertTable) -> SqlResult<()> {
        let needs_index = table.on_conflict != OnConflict::Error && !table.keys.is_empty();
        if !needs_index || self.has_unique_key(&table.path, &table.keys).await? {
            return Ok(());
        }

        let message = format!("the table has no unique index of exactly ({})", table.keys.join(", "));
        Err(rejection(
            Error::invalid("sql.keys", message)
                .at("key_columns")
                .with_hint("name the columns of the primary key or of a unique index, or create one"),
        ))
    }

    /// Converts the cells of `group` for their columns, and checks that each row fits in a packet.
    async fn fit_group(&mut self, table: &UpsertTable, group: &mut RowGroup) -> SqlResult<()> {
        let described = self.columns_of(&table.path).await?;
        let mut kinds = Vec::new();
        let mut generated_key = None;
        for (index, name) in group.columns.iter().enumerate() {
            let column = named(&described, name);
            kinds.push(column.map_or(ColumnKind::Other, |column| column.kind));
            if column.is_some_and(|column| column.is_auto_increment) && table.keys.contains(&name.to_string())
            {
                generated_key = Some(index);
            }
        }
        table.convert_cells(group, |index, cell| kinds[index].convert(cell))?;

        for (number, row) in (group.first..).zip(&mut group.rows) {
            for ((cell, kind), name) in row.iter_mut().zip(&kinds).zip(&group.columns) {
                let fitted = kind.stored(cell, &self.time_zone).and_then(bind::sendable);
                *cell =
                    fitted.map_err(|error| rejection(error.at(format!("row {number}, column {name}"))))?;
            }

            let reject = |error: Error| rejection(error.at(format!("row {number}")));
            if generated_key.is_some_and(|index| row[index].as_i64() == Some(0)) {
                let message = "the key is 0, for which `AUTO_INCREMENT` would insert a new row each time";
                return Err(reject(Error::invalid("sql.rows", message).with_hint("number the rows from 1")));
            }
            self.check_size(bind::encoded_size(row)).map_err(reject)?;
        }
        Ok(())
    }

    /// Returns how many of `rows` the next statement writes. It is a power of two, so that few statements are prepared.
    fn statement_rows(&self, rows: &[Vec<Value>]) -> usize {
        let mut count = 0_usize;
        let mut bytes = 0;
        for row in rows {
            bytes += bind::encoded_size(row);
            if (count + 1) * row.len() > MAX_STATEMENT_VALUES || !self.fits_packet(bytes) {
                break;
            }
            count += 1;
        }
        1 << count.max(1).ilog2()
    }

    async fn skipped_rows(&mut self) -> SqlResult<u64> {
        let row = self.driver()?.fetch_one("SELECT CAST(@kailash_skipped AS UNSIGNED)").await;
        row.and_then(|row| row.try_get_unchecked(0)).map_err(|error| to_failure(&error))
    }
}

/// Returns the statement that writes `rows` rows of `columns`.
fn insert_sql(table: &UpsertTable, columns: &[Text], rows: usize) -> String {
    let names: Vec<String> = columns.iter().map(|name| quote(name)).collect();
    let row = format!("({})", bind::placeholder_list(columns.len()));
    let values = vec![row; rows].join(", ");
    let insert = format!("INSERT INTO {} ({}) VALUES {values}", quote_path(&table.path), names.join(", "));
    if table.on_conflict == OnConflict::Error {
        return insert;
    }

    // An assignment that changes nothing carries the check of the keys and the count of skipped rows.
    let carrier = quote(table.keys.first().map_or(columns[0].as_str(), String::as_str));
    let updated = table.updated_columns(columns);
    let mut conditions = Vec::new();
    for name in &table.keys {
        let key = quote(name);
        let mut is_same = format!("{key} <=> VALUES({key})");
        if !updated.contains(&name.as_str()) {
            is_same = format!("{is_same} AND CAST({key} AS BINARY) <=> CAST(VALUES({key}) AS BINARY)");
        }
        // It names the column, so that the server does not evaluate it in advance.
        let two_rows = format!("(SELECT {key} IS NULL UNION ALL SELECT TRUE)");
        conditions.push(format!("({is_same} OR {two_rows})"));
    }
    if updated.is_empty() {
        conditions.push("(@kailash_skipped := @kailash_skipped + 1)".into());
    }

    let mut assignments = vec![format!("{carrier} = IF({}, {carrier}, {carrier})", conditions.join(" AND "))];
    assignments.extend(updated.into_iter().map(quote).map(|name| format!("{name} = VALUES({name})")));
    format!("{insert} ON DUPLICATE KEY UPDATE {}", assignments.join(", "))
}

/// Converts the error of a statement that wrote `rows`, numbered from `first`. It names the row if the server does.
fn rejected_rows(error: &sqlx::Error, columns: &[Text], rows: &[Vec<Value>], first: u64) -> SqlFailure {
    let mut failure = to_failure(error);
    let Some(server) = error::server_error(error) else { return failure };
    let location = match server.number() {
        SUBQUERY_HAS_TWO_ROWS => {
            let message = "a row has the same value in a unique index as a row with another key, or with another \
                           spelling of its key";
            failure.error = constraint(message.into()).with_hint(
                "check the row and `key_columns`; to keep `Pump` and `pump` apart, give the column \
                 `COLLATE utf8mb4_bin`, and to merge them, list it in `update_columns`",
            );
            None
        }
        NULL_IS_FORBIDDEN => locate_null(server.message(), columns, rows, first),
        _ => locate_value(server.message(), first),
    };

    if let Some(location) = location {
        failure.error = failure.error.at(location);
    }
    failure
}

/// Handles `Column 'born' cannot be null`.
fn locate_null(message: &str, columns: &[Text], rows: &[Vec<Value>], first: u64) -> Option<String> {
    let column = message.split('\'').nth(1)?;
    let index = columns.iter().position(|name| name.eq_ignore_ascii_case(column))?;
    let (number, _) = (first..).zip(rows).find(|(_, row)| row[index].is_null())?;
    Some(format!("row {number}, column {column}"))
}

/// Handles `Out of range value for column 'born' at row 2`. MariaDB may put the database and the table before the column.
fn locate_value(message: &str, first: u64) -> Option<String> {
    let (before, row) = message.rsplit_once(" at row ")?;
    let column = before.rsplit(['\'', '`']).nth(1)?;
    let offset = row.parse::<u64>().ok()?.checked_sub(1)?;
    Some(format!("row {}, column {column}", first + offset))
}
