//! [`HubConnection`]: runs statements and transactions, and never returns to its pool in the middle of one.

use std::{fmt::Write as _, time::Duration};

use futures_util::FutureExt;
use kailash_core::{Result, SyncBox};
use kailash_runtime::task;
use sqlx::{AssertSqlSafe, Executor as _, Postgres, Sqlite, pool::PoolConnection};

use super::{SqlParam, SqlRow, failure::FailureReporter, stopped};

/// Ends the wait for a server that has vanished without closing its connections.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(60);

/// The most rows in one statement. Statements have a power of two, so that few need to be prepared.
const MAX_STATEMENT_ROWS: usize = 256;

pub(super) enum DriverConnection {
    Sqlite(PoolConnection<Sqlite>),
    Postgres(PoolConnection<Postgres>),
}

/// Binds `params` to `sql`, whose text never comes from outside the program.
macro_rules! bound {
    ($database:ty, $sql:expr, $params:expr) => {
        $params.into_iter().fold(sqlx::query::<$database>(AssertSqlSafe($sql)), |query, param| match param {
            SqlParam::Integer(number) => query.bind(number),
            SqlParam::Text(text) => query.bind(text),
            SqlParam::Bytes(bytes) => query.bind(bytes),
        })
    };
}

impl DriverConnection {
    pub(super) async fn execute(&mut self, sql: &str, params: Vec<SqlParam>) -> sqlx::Result<u64> {
        Ok(match self {
            Self::Sqlite(connection) => {
                let query = bound!(Sqlite, sql, params);
                query.execute(&mut **connection).await?.rows_affected()
            }
            Self::Postgres(connection) => {
                let query = bound!(Postgres, number_parameters(sql), params);
                query.execute(&mut **connection).await?.rows_affected()
            }
        })
    }

    async fn fetch(&mut self, sql: &str, params: Vec<SqlParam>) -> sqlx::Result<Vec<SqlRow>> {
        Ok(match self {
            Self::Sqlite(connection) => {
                let query = bound!(Sqlite, sql, params);
                query.fetch_all(&mut **connection).await?.into_iter().map(SqlRow::Sqlite).collect()
            }
            Self::Postgres(connection) => {
                let query = bound!(Postgres, number_parameters(sql), params);
                query.fetch_all(&mut **connection).await?.into_iter().map(SqlRow::Postgres).collect()
            }
        })
    }

    /// Runs statements without parameters.
    async fn run_script(&mut self, script: &str) -> sqlx::Result<()> {
        match self {
            Self::Sqlite(connection) => (&mut **connection).execute(AssertSqlSafe(script)).await.map(drop),
            Self::Postgres(connection) => (&mut **connection).execute(AssertSqlSafe(script)).await.map(drop),
        }
    }

    /// Closes the connection instead of returning it to the pool.
    fn close_on_drop(&mut self) {
        match self {
            Self::Sqlite(connection) => connection.close_on_drop(),
            Self::Postgres(connection) => connection.close_on_drop(),
        }
    }
}

/// A connection from a pool.
///
/// It tracks its transaction itself: SQLite rolls back on a full disk, which the driver's own tracking does not notice.
pub(in crate::host::hub) struct HubConnection {
    /// `None` only while it is dropped.
    driver: Option<SyncBox<DriverConnection>>,
    failures: FailureReporter,
    /// Whether a statement has started and not succeeded, so that the state of the connection is unknown.
    is_in_doubt: bool,
    is_in_transaction: bool,
}

/// Awaits a call of the driver within the time limit.
macro_rules! supervised {
    ($connection:ident.$method:ident($($argument:expr),*)) => {{
        $connection.is_in_doubt = true;
        let call = $connection.driver.as_mut().ok_or_else(stopped)?.$method($($argument),*).boxed();
        let result = tokio::time::timeout(STATEMENT_TIMEOUT, call).await;
        let result = result.map_err(|_| $connection.failures.of_timeout(STATEMENT_TIMEOUT))?;
        $connection.is_in_doubt = result.is_err();
        result.map_err(|error| $connection.failures.of_driver(&error))
    }};
}

impl HubConnection {
    pub(super) fn new(driver: SyncBox<DriverConnection>, failures: FailureReporter) -> Self {
        Self { driver: Some(driver), failures, is_in_doubt: false, is_in_transaction: false }
    }

    /// Runs a statement, and returns the number of rows that it has changed.
    pub(in crate::host::hub) async fn execute(&mut self, sql: &str, params: Vec<SqlParam>) -> Result<u64> {
        supervised!(self.execute(sql, params))
    }

    /// Runs a statement, and returns its rows.
    pub(in crate::host::hub) async fn fetch(
        &mut self,
        sql: &str,
        params: Vec<SqlParam>,
    ) -> Result<Vec<SqlRow>> {
        supervised!(self.fetch(sql, params))
    }

    /// Runs a statement that returns at most one row.
    pub(in crate::host::hub) async fn fetch_optional(
        &mut self,
        sql: &str,
        params: Vec<SqlParam>,
    ) -> Result<Option<SqlRow>> {
        Ok(self.fetch(sql, params).await?.pop())
    }

    /// Runs a statement that returns exactly one row.
    pub(in crate::host::hub) async fn fetch_one(
        &mut self,
        sql: &str,
        params: Vec<SqlParam>,
    ) -> Result<SqlRow> {
        self.fetch_optional(sql, params).await?.ok_or_else(|| super::damaged(&format!("no row for `{sql}`")))
    }

    /// Like [`Self::execute`], with `rows` in place of the `{rows}` in `sql`. They have equal lengths.
    pub(in crate::host::hub) async fn execute_for(
        &mut self,
        sql: &str,
        rows: Vec<Vec<SqlParam>>,
    ) -> Result<u64> {
        let mut changed = 0;
        for (sql, params) in statements(sql, rows) {
            changed += self.execute(&sql, params).await?;
        }
        Ok(changed)
    }

    /// Like [`Self::execute_for`], and returns the rows of the result.
    pub(in crate::host::hub) async fn fetch_for(
        &mut self,
        sql: &str,
        rows: Vec<Vec<SqlParam>>,
    ) -> Result<Vec<SqlRow>> {
        let mut fetched = Vec::new();
        for (sql, params) in statements(sql, rows) {
            fetched.extend(self.fetch(&sql, params).await?);
        }
        Ok(fetched)
    }

    /// Commits the transaction. After an error, it may or may not have taken effect.
    pub(in crate::host::hub) async fn commit(mut self) -> Result<()> {
        self.run_script("COMMIT").await?;
        self.is_in_transaction = false;
        self.failures.metrics().commits.inc();
        Ok(())
    }

    pub(super) async fn begin(&mut self, statement: &str) -> Result<()> {
        self.is_in_transaction = true;
        self.run_script(statement).await
    }

    pub(super) async fn run_script(&mut self, script: &str) -> Result<()> {
        supervised!(self.run_script(script))
    }
}

impl Drop for HubConnection {
    fn drop(&mut self) {
        let Some(mut driver) = self.driver.take() else { return };
        if self.is_in_doubt {
            // Closing it also rolls back.
            driver.close_on_drop();
        } else if self.is_in_transaction {
            let mut connection = Self::new(driver, self.failures.clone());
            connection.is_in_doubt = true;
            task::spawn(async move { connection.run_script("ROLLBACK").await.is_ok() });
        }
    }
}

/// Splits `rows` into statements, each with its parameters.
fn statements(sql: &str, rows: Vec<Vec<SqlParam>>) -> Vec<(String, Vec<SqlParam>)> {
    let tuple = format!("({})", vec!["?"; rows.first().map_or(0, Vec::len)].join(","));
    let mut rows = rows.into_iter();
    let mut statements = Vec::new();
    while let Some(exponent) = rows.len().min(MAX_STATEMENT_ROWS).checked_ilog2() {
        let values = format!("VALUES {}", vec![tuple.as_str(); 1 << exponent].join(","));
        statements
            .push((sql.replace("{rows}", &values), rows.by_ref().take(1 << exponent).flatten().collect()));
    }
    statements
}

/// Replaces each `?` with PostgreSQL's `$1`, `$2` and so on.
fn number_parameters(sql: &str) -> String {
    let mut numbered = String::with_capacity(3 * sql.len());
    for (index, part) in sql.split('?').enumerate() {
        if index > 0 {
            // Writing to a string cannot fail.
            write!(numbered, "${index}").unwrap_or_default();
        }
        numbered.push_str(part);
    }
    numbered
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::hub::database::params;

    #[test]
    fn rows_are_split_into_powers_of_two_in_order() {
        let rows = (0..519_i64).map(|number| params![number, "x"]).collect();
        let statements = statements("INSERT INTO t {rows}", rows);
        let sizes: Vec<_> = statements.iter().map(|(_, params)| params.len() / 2).collect();
        assert_eq!(sizes, [256, 256, 4, 2, 1]);
        assert_eq!(number_parameters(&statements[3].0), "INSERT INTO t VALUES ($1,$2),($3,$4)");
        assert!(matches!(statements[4].1[0], SqlParam::Integer(518)));
    }
}
