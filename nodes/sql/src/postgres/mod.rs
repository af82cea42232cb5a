//! PostgreSQL connections: prepares statements, binds parameters, reads rows, and ends abandoned statements.

mod bind;
mod bulk;
mod date_settings;
mod decode;
mod error;
mod interval;
#[cfg(test)]
mod needs_openssl;
mod numeric;
mod parameter_types;
mod pooler;
mod rejected_row;
mod time;
mod transport;

use futures_util::{FutureExt, TryStreamExt};
use kailash_core::{Result, Text};
use sqlx::{
    AssertSqlSafe, Column, ConnectOptions, Connection as _, Either, Executor, PgConnection, Row, SqlSafeStr,
    Statement as _,
    postgres::{PgArguments, PgConnectOptions},
};

use self::{error::to_failure, parameter_types::append_types};
use crate::{
    error::{SqlFailure, SqlResult, from_connect, result_error},
    row_batcher::RowBatcher,
    statement::{RenderedSql, SqlStatement, write_dollar},
};

/// The first server version that can check during a statement whether its client is still connected.
const MIN_CLIENT_CHECK_VERSION: u32 = 140_000;

/// How many prepared statements a connection caches.
const CACHED_STATEMENTS: usize = 100;

/// Adds the settings that every connection needs to `options`.
pub(crate) fn configure(options: PgConnectOptions) -> PgConnectOptions {
    options
        .application_name("kailash")
        // PgBouncer refuses this startup parameter. Numbers are read in binary, so they lose no digits.
        .extra_float_digits(None)
        // Overrides the address: without a cache the driver never closes a prepared statement.
        .statement_cache_capacity(CACHED_STATEMENTS)
        .disable_statement_logging()
}

/// A connection to PostgreSQL.
pub(crate) struct PostgresConnection {
    connection: Box<PgConnection>,
    /// Whether the connection goes through a pooler.
    pooled: bool,
    /// Whether the server can check during a statement that its client is still connected.
    checks_client: bool,
}

impl PostgresConnection {
    /// Connects to a server, with the date style and the time zone that the server gives other clients.
    pub(crate) async fn open_with_date_settings(options: &PgConnectOptions) -> Result<Self> {
        let failed = |error| from_connect(error, error::translate_connect);
        // One login follows the other, so that they need one slot of the server. The driver has the better errors.
        let settings = date_settings::statements(options).boxed().await;
        let mut opened = Self::open(options).await?;
        let settings = match settings {
            Ok(settings) => settings,
            // The server has just become available.
            Err(_) => date_settings::statements(options).boxed().await.map_err(failed)?,
        };
        // PgBouncer tracks both settings for each client, so they follow this one from session to session.
        opened.connection.execute(AssertSqlSafe(settings)).await.map_err(failed)?;
        Ok(opened)
    }

    /// Connects to a server, with the time zone UTC.
    pub(crate) async fn open(options: &PgConnectOptions) -> Result<Self> {
        let failed = |error| from_connect(error, error::translate_connect);
        let mut connection = Box::new(PgConnection::connect_with(options).await.map_err(failed)?);
        let pooled = pooler::is_pooled(&mut connection).await.map_err(failed)?;
        // With this setting a statement ends within a second after its connection closes, instead of running to
        // completion. Through a pooler the session is shared: the setting is only tested here, and each transaction
        // sets it locally.
        let check = format!("SELECT set_config('client_connection_check_interval', '1s', {pooled})");
        let mut checks_client =
            connection.server_version_num().is_some_and(|version| version >= MIN_CLIENT_CHECK_VERSION);
        if checks_client && let Err(error) = connection.execute(AssertSqlSafe(check)).await {
            tracing::debug!(
                target: "kailash_nodes::sql::postgres",
                %error,
                "the server does not support client connection checks"
            );
            checks_client = false;
        }
        Ok(Self { connection, pooled, checks_client })
    }

    /// Returns whether the server still responds.
    pub(crate) async fn is_alive(&mut self) -> bool {
        self.connection.ping().await.is_ok()
    }

    /// Runs `statement`, passes its rows to `batcher`, and returns the number of changed rows.
    pub(crate) async fn run(
        &mut self,
        statement: &SqlStatement,
        read_only: bool,
        batcher: &mut RowBatcher<'_>,
    ) -> SqlResult<u64> {
        let outcome = match self.run_once(statement, read_only, batcher).await {
            Err(failure) if failure.usable && failure.stale => {
                self.run_once(statement, read_only, batcher).await
            }
            outcome => outcome,
        };
        if read_only { outcome.map_err(SqlFailure::for_read_only_node) } else { outcome }
    }

    async fn run_once(
        &mut self,
        statement: &SqlStatement,
        read_only: bool,
        batcher: &mut RowBatcher<'_>,
    ) -> SqlResult<u64> {
        if self.pooled {
            return self.run_pooled(statement, read_only, batcher).await;
        }
        if read_only {
            self.begin(true).await?;
        }
        match self.fetch(statement, batcher).await {
            Ok(changed) if read_only => self.end("COMMIT").await.map(|()| changed),
            Ok(changed) => Ok(changed),
            Err(mut failure) => {
                if read_only {
                    failure.usable = failure.usable && self.end("ROLLBACK").await.is_ok();
                }
                self.reset_statement_cache(&mut failure).await;
                Err(failure)
            }
        }
    }

    /// Clears the driver's statement cache after `failure`, because tables and types may have changed.
    async fn reset_statement_cache(&mut self, failure: &mut SqlFailure) {
        if failure.usable && failure.error.code() != "sql.constraint" {
            failure.usable = self.close_statements().await.is_ok();
        }
    }

    /// Begins a transaction.
    pub(crate) async fn begin(&mut self, read_only: bool) -> SqlResult<()> {
        self.begin_with(if read_only { "BEGIN READ ONLY" } else { "BEGIN" }).await
    }

    /// Begins a transaction with the statement `begin`.
    pub(crate) async fn begin_with(&mut self, begin: &str) -> SqlResult<()> {
        let mut sql = String::from(begin);
        if self.pooled && self.checks_client {
            sql.push_str("; SET LOCAL client_connection_check_interval = '1s'");
        }
        self.connection.execute(AssertSqlSafe(sql)).await.map(drop).map_err(|error| to_failure(&error, None))
    }

    /// Ends a transaction with `sql`.
    pub(crate) async fn end(&mut self, sql: &'static str) -> SqlResult<()> {
        if self.pooled {
            self.close_statements().await?;
        }
        self.connection.execute(sql).await.map(drop).map_err(|error| to_failure(&error, None))
    }

    /// Runs `statement` once, within the current transaction if there is one.
    pub(crate) async fn fetch(
        &mut self,
        statement: &SqlStatement,
        batcher: &mut RowBatcher<'_>,
    ) -> SqlResult<u64> {
        let (rendered, arguments) = self.prepare(statement).await?;
        let failed = |error: sqlx::Error| to_failure(&error, Some((statement, &rendered)));
        if statement.is_described {
            self.connection.clear_cached_statements().await.map_err(failed)?;
            let sql = AssertSqlSafe(rendered.sql.clone()).into_sql_str();
            let prepared = self.connection.prepare(sql).await.map_err(failed)?;
            batcher.describe(prepared.columns()).await?;
            return Ok(0);
        }

        let query = sqlx::query_with(AssertSqlSafe(rendered.sql.clone()), arguments);
        let mut changed = 0;
        let mut events = self.connection.fetch_many(query);
        while let Some(event) = events.try_next().await.map_err(failed)? {
            match event {
                Either::Left(result) if statement.changes_rows => changed += result.rows_affected(),
                Either::Left(_) => {}
                Either::Right(row) => {
                    if batcher.needs_columns() {
                        batcher.set_columns(row.columns().iter().map(|column| Text::from(column.name())));
                    }
                    let annotate = |error| result_error(error, statement.may_change);
                    batcher.push_row(decode::decode_row(&row).map_err(annotate)?).await.map_err(annotate)?;
                }
            }
        }
        drop(events);
        if batcher.needs_columns() {
            // The driver has cached the statement, so this needs no round trip.
            let sql = AssertSqlSafe(rendered.sql.clone()).into_sql_str();
            let prepared = self.connection.prepare(sql).await.map_err(failed)?;
            batcher.set_columns(prepared.columns().iter().map(|column| Text::from(column.name())));
        }
        Ok(changed)
    }

    /// Requests the parameter types from the server and encodes the values. A value without a binary encoding here is
    /// sent as text for the server to parse.
    async fn prepare(&mut self, statement: &SqlStatement) -> SqlResult<(RenderedSql, PgArguments)> {
        let uncast = statement.render(write_dollar);
        if statement.values.is_empty() {
            return Ok((uncast, PgArguments::default()));
        }
        if statement.is_internal {
            // The server would infer text for the parameters in a list of `VALUES`.
            let types: Vec<_> = statement.values.iter().map(bind::type_of).collect();
            return Ok((uncast, bind::arguments(bind::encode_parameters(&types, &statement.values)?)?));
        }

        let types = self.parameter_types(&uncast.sql).await;
        let types = types.map_err(|error| to_failure(&error, Some((statement, &uncast))))?;
        let mut values = statement.values.clone();
        for assignment in &statement.assignments.columns {
            let index = assignment.parameter;
            if let Some(converted) =
                types.get(index).and_then(|type_info| bind::convert_cell(type_info, &values[index]))
            {
                values[index] = converted;
            }
        }

        let parameters = bind::encode_parameters(&types, &values)?;
        let mut rendered = if parameters.iter().any(bind::BoundParameter::is_text) {
            statement.render(|index, sql| bind::write_placeholder(index, parameters.get(index), sql))
        } else {
            uncast
        };
        append_types(&mut rendered.sql, &types);
        Ok((rendered, bind::arguments(parameters)?))
    }
}
