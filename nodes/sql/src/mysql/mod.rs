//! MySQL and MariaDB connections: sets up a session, runs statements and reads their rows.

mod bind;
mod bulk;
mod cancel;
mod column_kind;
mod decode;
mod error;
mod tables;

use std::panic::AssertUnwindSafe;

use futures_util::{FutureExt, TryStreamExt};
use jiff::tz::TimeZone;
use kailash_core::{Error, Result, Text};
use sqlx::{
    AssertSqlSafe, Column, ConnectOptions, Connection as _, Either, Executor, MySqlConnection, Row,
    SqlSafeStr, Statement as _,
    mysql::{MySqlColumn, MySqlConnectOptions},
};

pub(crate) use self::tables::quote;
use self::{cancel::SessionHandle, decode::RowDecoder, error::to_failure, tables::TableCache};
use crate::{
    error::{SqlResult, denied, result_error},
    row_batcher::RowBatcher,
    statement::SqlStatement,
};

/// Overrides the settings of a server that would lose data without an error.
///
/// Without `autocommit`, or with chained transactions, a write is never committed. Without the strict mode, a value that
/// does not fit is cut or replaced by 0. After `net_write_timeout`, the server ends a stream whose reader has paused.
///
/// MySQL 8 would round a fraction of a second, even into the next day. MariaDB drops it, and skips that comment.
const SESSION_SETTINGS: &str = "SET SESSION autocommit = 1, completion_type = 0, net_write_timeout = 86400, \
                                sql_mode = CONCAT_WS(',', NULLIF(@@sql_mode, ''), 'STRICT_ALL_TABLES' \
                                /*!80000 , 'TIME_TRUNCATE_FRACTIONAL' */)";

/// Returns a row if the session would read rows that are not committed. MySQL and MariaDB name the setting differently.
/// Other levels stay, because they decide which locks a write takes, and whether the binary log accepts it.
const FIND_DIRTY_READS: &str = "SHOW SESSION VARIABLES WHERE Value = 'READ-UNCOMMITTED' \
                                AND Variable_name IN ('transaction_isolation', 'tx_isolation')";

/// The first words of statements after which the cached descriptions of results may be wrong.
const SCHEMA_VERBS: [&str; 4] = ["create", "alter", "drop", "rename"];

/// A connection to MySQL or MariaDB. Dropping it ends its running statement on the server.
pub(crate) struct MySqlSession {
    /// `None` only while it is dropped.
    connection: Option<MySqlConnection>,
    handle: SessionHandle,
    time_zone: TimeZone,
    /// The server's `max_allowed_packet`, which limits a statement with its values.
    max_packet_bytes: usize,
    tables: TableCache,
    is_read_only: bool,
    /// Whether the server may still be working on a statement.
    is_running: bool,
}

impl MySqlSession {
    /// Connects to a server. `options` must give the session `time_zone`.
    pub(crate) async fn open(options: MySqlConnectOptions, time_zone: TimeZone) -> Result<Self> {
        // The driver's additions to `sql_mode` would make a statement differ from the same in the `mysql` client.
        let options =
            options.pipes_as_concat(false).no_engine_substitution(false).disable_statement_logging();
        // Version 0.9.0 of the driver panics on a short greeting, such as that of MySQL's X protocol.
        let login = AssertUnwindSafe(options.connect()).catch_unwind().await;
        let mut connection = login.map_err(|_| error::foreign_protocol())?.map_err(error::from_login)?;

        connection.execute(SESSION_SETTINGS).await.map_err(error::from_login)?;
        if !connection.fetch_all(FIND_DIRTY_READS).await.map_err(error::from_login)?.is_empty() {
            let isolation = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
            connection.execute(isolation).await.map_err(error::from_login)?;
        }

        let row =
            connection.fetch_one("SELECT @@max_allowed_packet, UUID()").await.map_err(error::from_login)?;
        let max_packet_bytes: u64 = row.try_get_unchecked(0).map_err(error::from_login)?;
        let unique_name: String = row.try_get_unchecked(1).map_err(error::from_login)?;
        let handle = SessionHandle::register(&mut connection, options, &unique_name).await;

        Ok(Self {
            connection: Some(connection),
            handle,
            time_zone,
            max_packet_bytes: usize::try_from(max_packet_bytes).unwrap_or(usize::MAX),
            tables: TableCache::default(),
            is_read_only: false,
            is_running: false,
        })
    }

    /// Returns whether the server still responds. It closes a connection that was idle for its `wait_timeout`.
    pub(crate) async fn is_alive(&mut self) -> bool {
        match &mut self.connection {
            Some(connection) => connection.ping().await.is_ok(),
            None => false,
        }
    }

    /// Runs `statement`, passes its rows to `batcher`, and returns the number of changed rows.
    pub(crate) async fn run(
        &mut self,
        statement: &SqlStatement,
        read_only: bool,
        batcher: &mut RowBatcher<'_>,
    ) -> SqlResult<u64> {
        // MariaDB's `SET STATEMENT .. FOR` lifts the read-only mode, and `EXECUTE IMMEDIATE` can hide that.
        if read_only && matches!(statement.first_word.as_str(), "set" | "execute") {
            let message = format!("a node with `read_only` cannot run `{}`", statement.first_word);
            return Err(error::rejection(denied("sql.read_only", message).with_hint("remove `read_only`")));
        }

        self.set_read_only(read_only).await?;
        self.is_running = true;
        let outcome = self.fetch(statement, batcher).await;
        let changed = self.conclude(outcome)?;

        if SCHEMA_VERBS.contains(&statement.first_word.as_str()) {
            self.driver()?.clear_cached_statements().await.map_err(|error| to_failure(&error))?;
        }
        Ok(changed)
    }

    /// Begins a write transaction.
    pub(crate) async fn begin(&mut self) -> SqlResult<()> {
        self.set_read_only(false).await?;
        self.control("START TRANSACTION").await
    }

    /// Ends a transaction with `sql`.
    pub(crate) async fn end(&mut self, sql: &'static str) -> SqlResult<()> {
        self.control(sql).await
    }

    /// Sets the mode of the whole session, because a change of the schema ends a read-only transaction and then runs.
    async fn set_read_only(&mut self, read_only: bool) -> SqlResult<()> {
        // It is set again for each statement, in case a stored function has changed it.
        if read_only {
            self.control("SET SESSION TRANSACTION READ ONLY").await?;
        } else if self.is_read_only {
            self.control("SET SESSION TRANSACTION READ WRITE").await?;
        }
        self.is_read_only = read_only;
        Ok(())
    }

    async fn control(&mut self, sql: &'static str) -> SqlResult<()> {
        self.driver()?.execute(sql).await.map(drop).map_err(|error| to_failure(&error))
    }

    /// Records the end of a statement. After a failure that leaves the connection unusable, it may still run.
    fn conclude<T>(&mut self, outcome: SqlResult<T>) -> SqlResult<T> {
        match outcome {
            Ok(value) => {
                self.is_running = false;
                Ok(value)
            }
            Err(failure) => {
                self.is_running = !failure.usable;
                Err(if self.is_read_only { failure.for_read_only_node() } else { failure })
            }
        }
    }

    async fn fetch(&mut self, statement: &SqlStatement, batcher: &mut RowBatcher<'_>) -> SqlResult<u64> {
        let (rendered, values) = self.bind(statement).await?;
        let failed = |error: sqlx::Error| error::located_failure(&error, statement, &rendered);
        let sql = AssertSqlSafe(rendered.sql.clone()).into_sql_str();
        if statement.is_described {
            self.driver()?.clear_cached_statements().await.map_err(failed)?;
            let prepared = self.driver()?.prepare(sql).await.map_err(failed)?;
            batcher.describe(prepared.columns()).await?;
            return Ok(0);
        }

        let prepared = match self.driver()?.prepare(sql.clone()).await {
            Ok(prepared) => Some(prepared),
            // The server has parsed it as one statement, so it is safe to send as text.
            Err(error) if values.is_empty() && error::is_unpreparable(&error) => None,
            Err(error) => return Err(failed(error)),
        };

        let decoder = RowDecoder { time_zone: self.time_zone.clone(), is_text: prepared.is_none() };
        let mut events = match &prepared {
            Some(prepared) => {
                bind::check_count(prepared, values.len())?;
                self.driver()?.fetch_many(sqlx::query_with(sql, bind::arguments(&values)?))
            }
            None => self.driver()?.fetch_many(sql),
        };

        let annotate = |error| result_error(error, statement.may_change);
        let mut columns: Option<Vec<Text>> = None;
        let mut starts_result = true;
        let mut changed = 0;
        while let Some(event) = events.try_next().await.map_err(failed)? {
            let row = match event {
                Either::Left(result) => {
                    starts_result = true;
                    if columns.is_none() {
                        changed += result.rows_affected();
                    }
                    continue;
                }
                Either::Right(row) => row,
            };

            if std::mem::take(&mut starts_result) {
                let names = names(row.columns());
                if *columns.get_or_insert_with(|| names.clone()) != names {
                    return Err(error::different_results().into());
                }
                batcher.set_columns(names.into_iter());
            }
            // With `RETURNING`, the server reports no count.
            changed += 1;
            batcher.push_row(decoder.decode(&row).map_err(annotate)?).await.map_err(annotate)?;
        }

        if batcher.needs_columns()
            && let Some(prepared) = &prepared
        {
            batcher.set_columns(names(prepared.columns()).into_iter());
        }
        Ok(if statement.changes_rows { changed } else { 0 })
    }

    fn driver(&mut self) -> Result<&mut MySqlConnection> {
        self.connection.as_mut().ok_or_else(|| Error::internal("a MySQL connection was closed"))
    }
}

impl Drop for MySqlSession {
    fn drop(&mut self) {
        let Some(connection) = self.connection.take() else { return };
        if self.is_running {
            drop(connection);
            self.handle.kill_in_background();
        } else {
            cancel::close_in_background(connection);
        }
    }
}

fn names(columns: &[MySqlColumn]) -> Vec<Text> {
    columns.iter().map(|column| Text::from(column.name())).collect()
}
