//! The use of one pooled connection for several statements, within a transaction or without one.

use std::{mem, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use kailash_core::{Result, Value};
use tokio::time::timeout;

use crate::{
    ResultFormat,
    connection::SqlConnection,
    error::{self, SqlResult},
    pool::PooledConnection,
    row_batcher::{RowBatcher, RowCollector},
    statement::SqlStatement,
    tokens::Dialect,
};

/// The result of a statement.
pub struct StatementOutput {
    /// The rows that it has returned.
    pub rows: Vec<Value>,
    /// The number of rows that an insert, update or delete has changed.
    pub changed: u64,
}

/// A connection from a pool. Dropping it closes the connection, which rolls back its transaction.
pub struct SqlLease {
    pooled: PooledConnection,
    /// The time allowed for each statement.
    limit: Duration,
    is_in_transaction: bool,
    /// False during a statement too, so that a cancelled one never returns to the pool.
    is_reusable: bool,
}

impl SqlLease {
    pub(crate) fn new(pooled: PooledConnection, limit: Duration) -> Self {
        Self { pooled, limit, is_in_transaction: false, is_reusable: true }
    }

    pub(crate) fn dialect(&self) -> Dialect {
        self.pooled.target().dialect()
    }

    /// Returns whether a transaction has begun.
    pub fn is_in_transaction(&self) -> bool {
        self.is_in_transaction
    }

    /// Begins a transaction. In SQLite, one that `writes` excludes other writers from its start.
    ///
    /// # Errors
    /// The errors of the database.
    pub async fn begin(mut self, writes: bool) -> Result<Self> {
        let begin = match &mut self.pooled.connection {
            SqlConnection::Sqlite(sqlite) => {
                sqlite.control(if writes { "BEGIN IMMEDIATE" } else { "BEGIN" }).boxed()
            }
            // Whatever the server's default is, a statement must see what was committed while it waited for a lock.
            SqlConnection::Postgres(postgres) => {
                postgres.begin_with("BEGIN ISOLATION LEVEL READ COMMITTED").boxed()
            }
            SqlConnection::MySql(mysql) => mysql.begin().boxed(),
        };
        let begun = limited(self.limit, begin).await;
        begun.map_err(|failure| self.pooled.target().locate(failure.error))?;
        self.is_in_transaction = true;
        Ok(self)
    }

    /// Runs a statement of the program, with an integer, a text or bytes for each `?`. Its rows are maps.
    ///
    /// # Errors
    /// The errors of the database. A transaction must then not be committed.
    pub async fn query(&mut self, sql: &str, values: Vec<Value>) -> Result<StatementOutput> {
        let statement = SqlStatement::internal(sql.into(), values, self.dialect())?;
        self.run(&statement, ResultFormat::Dict, usize::MAX).boxed().await
    }

    /// Runs `statement`, and collects up to `max_bytes` of rows.
    pub(crate) async fn run(
        &mut self,
        statement: &SqlStatement,
        format: ResultFormat,
        max_bytes: usize,
    ) -> Result<StatementOutput> {
        let mut sink = RowCollector::new(usize::MAX, max_bytes);
        let mut batcher = RowBatcher::new(format, max_bytes, &mut sink);
        let mut is_reusable = mem::replace(&mut self.is_reusable, false);
        let operation = match &mut self.pooled.connection {
            SqlConnection::Postgres(postgres) if self.is_in_transaction => {
                postgres.fetch(statement, &mut batcher).boxed()
            }
            connection => {
                is_reusable &= !statement.changes_session;
                connection.run(statement, false, &mut batcher).boxed()
            }
        };
        let outcome = limited(self.limit, operation).await;
        match outcome {
            Ok(changed) => {
                self.is_reusable = is_reusable;
                batcher.finish().await?;
                Ok(StatementOutput { rows: sink.rows, changed })
            }
            Err(failure) => {
                self.pooled.report_failure(&failure);
                // PostgreSQL's cached statements may be out of date.
                self.is_reusable = is_reusable && failure.usable && self.dialect() == Dialect::Sqlite;
                // The caller has generated the statement, so a position in it would not help the user.
                Err(failure.error.at(self.pooled.target().display_name()))
            }
        }
    }

    /// Commits the transaction, and releases the connection.
    ///
    /// # Errors
    /// The errors of the database. The transaction may or may not have taken effect.
    pub async fn commit(mut self) -> Result<()> {
        self.end("COMMIT")
            .await
            .map_err(|failure| self.pooled.target().locate(error::in_doubt(failure.error)))?;
        self.release();
        Ok(())
    }

    /// Rolls the transaction back, and releases the connection.
    pub async fn rollback(mut self) {
        if self.is_reusable && self.end("ROLLBACK").await.is_ok() {
            self.release();
        }
    }

    /// Returns the connection to its pool. Closes it instead if it is in a transaction or in an unknown state.
    pub fn release(self) {
        if self.is_reusable && !self.is_in_transaction {
            self.pooled.release();
        }
    }

    async fn end(&mut self, sql: &'static str) -> SqlResult<()> {
        limited(self.limit, self.pooled.connection.end(sql).boxed()).await?;
        self.is_in_transaction = false;
        Ok(())
    }
}

async fn limited<T>(limit: Duration, operation: BoxFuture<'_, SqlResult<T>>) -> SqlResult<T> {
    let expired = || error::timeout(limit).with_hint("check the load and the locks of the database").into();
    timeout(limit, operation).await.unwrap_or_else(|_| Err(expired()))
}
