//! SQLite connections. Each runs on a dedicated thread and interrupts its statement when dropped.

mod bulk;
mod column_types;
mod value;

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use futures_util::TryStreamExt;
use kailash_core::{Error, ErrorKind, Retry, Text};
use sqlx::{
    AssertSqlSafe, Column, Connection as _, Either, Executor, Row, SqlSafeStr, SqliteConnection,
    Statement as _, error::DatabaseError, sqlite::SqliteConnectOptions,
};

use crate::{
    error::{self, SqlFailure, SqlResult},
    row_batcher::RowBatcher,
    statement::{SqlStatement, write_question},
};

/// SQLite VM instructions between two checks for an interrupt: some tens of microseconds.
const INTERRUPT_CHECK_STEPS: i32 = 1000;

/// A SQLite connection that interrupts its running statement when dropped.
pub(crate) struct InterruptibleSqlite {
    /// `None` once it is closed.
    connection: Option<SqliteConnection>,
    /// Whether a node policy forbids statements that open other files.
    confined: bool,
    _interrupt: InterruptOnDrop,
}

/// Interrupts the running statement when dropped.
struct InterruptOnDrop(Arc<AtomicBool>);

impl Drop for InterruptOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl InterruptibleSqlite {
    /// Opens a database.
    pub(crate) async fn open(options: &SqliteConnectOptions, confined: bool) -> kailash_core::Result<Self> {
        let failed =
            |error| error::from_connect(error, |error| translate_connect(error.as_database_error()?));
        let mut connection = SqliteConnection::connect_with(options).await.map_err(failed)?;
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let mut handle = connection.lock_handle().await.map_err(failed)?;
        handle.set_progress_handler(INTERRUPT_CHECK_STEPS, move || !stopped.load(Ordering::Relaxed));
        drop(handle);
        Ok(Self { connection: Some(connection), confined, _interrupt: InterruptOnDrop(stop) })
    }

    /// Runs `statement`, passes its rows to `batcher`, and returns the number of changed rows.
    pub(crate) async fn run(
        &mut self,
        statement: &SqlStatement,
        batcher: &mut RowBatcher<'_>,
    ) -> SqlResult<u64> {
        let sql = statement.render(write_question).sql;
        if self.confined {
            crate::confinement::check_statement(&sql).map_err(|error| SqlFailure {
                error,
                usable: true,
                stale: false,
                sqlstate: None,
            })?;
        }
        if statement.is_described {
            let failed = |error| to_failure(&error, Some(statement));
            self.driver()?.clear_cached_statements().await.map_err(failed)?;
            let prepared = self.driver()?.prepare(AssertSqlSafe(sql).into_sql_str()).await.map_err(failed)?;
            batcher.describe(prepared.columns()).await?;
            return Ok(0);
        }

        let arguments = value::arguments(&statement.values)?;
        let query = sqlx::query_with(AssertSqlSafe(sql.clone()), arguments).persistent(!statement.is_bulk);
        let mut changed = 0;
        let mut events = self.driver()?.fetch_many(query);
        while let Some(event) =
            events.try_next().await.map_err(|error| to_failure(&error, Some(statement)))?
        {
            match event {
                Either::Left(result) if statement.changes_rows => changed += result.rows_affected(),
                Either::Left(_) => {}
                Either::Right(row) => {
                    if batcher.needs_columns() {
                        batcher.set_columns(row.columns().iter().map(|column| Text::from(column.name())));
                    }
                    let annotate = |error| error::result_error(error, statement.may_change);
                    batcher.push_row(value::decode_row(&row).map_err(annotate)?).await.map_err(annotate)?;
                }
            }
        }
        drop(events);
        if batcher.needs_columns()
            && !statement.is_bulk
            && !statement.is_internal
            && let Ok(prepared) = self.driver()?.prepare(AssertSqlSafe(sql).into_sql_str()).await
        {
            batcher.set_columns(prepared.columns().iter().map(|column| Text::from(column.name())));
        }
        Ok(changed)
    }

    /// Closes the connection. Unlike dropping it, this waits until SQLite has finished with its files.
    pub(crate) async fn close(&mut self) {
        if let Some(connection) = self.connection.take()
            && let Err(error) = connection.close().await
        {
            tracing::debug!(target: "kailash_nodes::sql::sqlite", %error, "cannot close a SQLite connection");
        }
    }

    fn driver(&mut self) -> kailash_core::Result<&mut SqliteConnection> {
        self.connection.as_mut().ok_or_else(|| Error::internal("a SQLite connection was closed"))
    }

    /// Begins or ends a transaction.
    pub(crate) async fn control(&mut self, sql: &'static str) -> SqlResult<()> {
        self.driver()?.execute(sql).await.map(drop).map_err(|error| to_failure(&error, None))
    }
}

fn to_failure(error: &sqlx::Error, statement: Option<&SqlStatement>) -> SqlFailure {
    match error.as_database_error() {
        Some(database) => {
            SqlFailure { error: translate(database, statement), usable: true, stale: false, sqlstate: None }
        }
        None => error::from_driver(error).into(),
    }
}

/// Converts an error from opening a database.
fn translate_connect(error: &dyn DatabaseError) -> Option<Error> {
    let message = error.message();
    Some(match primary_code(error) {
        14 => Error::new(ErrorKind::Unavailable, "sql.connect", message).with_retry(Retry::Never).with_hint(
            "check that the folder exists; three slashes start a relative path, four an absolute one",
        ),
        _ => translate(error, None),
    })
}

/// Converts a SQLite error by its primary result code.
fn translate(error: &dyn DatabaseError, statement: Option<&SqlStatement>) -> Error {
    let message = error.message().to_owned();
    let starts = |part| message.starts_with(part);
    let translated = match primary_code(error) {
        5 | 6 => return error::busy(message).with_hint("another connection is writing to the database"),
        19 => return error::constraint(message),
        8 => error::denied("sql.read_only", message),
        3 | 23 => error::denied("sql.denied", message),
        9 => Error::new(ErrorKind::Cancelled, "sql.interrupted", message),
        7 | 13 | 18 => Error::new(ErrorKind::Limit, "sql.limit", message).with_retry(Retry::Never),
        10 | 14 => Error::new(ErrorKind::Unavailable, "sql.io", message),
        11 => Error::invalid("sql.corrupt", message),
        20 => Error::invalid("sql.value", message),
        26 => Error::invalid("sql.not_a_database", message),
        1 if starts("no such") || message.contains("has no column named") => {
            Error::missing("sql.missing", message)
        }
        1 if message.contains("syntax error") || starts("incomplete") || starts("unrecognized") => {
            Error::invalid("sql.syntax", message)
        }
        _ => Error::invalid("sql.statement", message),
    };
    match statement
        .and_then(|statement| offending_text(translated.message()).and_then(|part| statement.locate(part)))
    {
        Some(location) => translated.at(location),
        None => translated,
    }
}

fn primary_code(error: &dyn DatabaseError) -> u32 {
    error.code().and_then(|code| code.parse::<u32>().ok()).unwrap_or(1) & 0xff
}

/// Extracts the text that a SQLite message refers to: `near "frm": ...`, `no such table: t`.
fn offending_text(message: &str) -> Option<&str> {
    match message.strip_prefix("near \"") {
        Some(rest) => rest.split('"').next(),
        None => message.split(": ").nth(1),
    }
    .filter(|part| !part.is_empty())
}
