//! [`HubConnection`]: runs the hub's statements, also for many rows, and reports their failures.

use kailash_core::Result;
use kailash_nodes_sql::{SqlLease, StatementOutput};
use kailash_runtime::task;

use super::{SqlParam, SqlRow, failure::FailureReporter, stopped};

/// The most rows in one statement. Statements have a power of two, so that few need to be prepared.
const MAX_STATEMENT_ROWS: usize = 256;

/// A connection from a pool. Dropping it rolls back its transaction, and returns it to the pool.
pub(in crate::hub) struct HubConnection {
    /// `None` after a statement has failed or was cancelled, which closes the connection.
    lease: Option<SqlLease>,
    failures: FailureReporter,
}

impl HubConnection {
    pub(super) fn new(lease: SqlLease, failures: FailureReporter) -> Self {
        Self { lease: Some(lease), failures }
    }

    /// Runs a statement, and returns the number of rows that it has changed.
    pub(in crate::hub) async fn execute(&mut self, sql: &str, params: Vec<SqlParam>) -> Result<u64> {
        Ok(self.query(sql, params).await?.changed)
    }

    /// Runs a statement, and returns its rows.
    pub(in crate::hub) async fn fetch(&mut self, sql: &str, params: Vec<SqlParam>) -> Result<Vec<SqlRow>> {
        Ok(self.query(sql, params).await?.rows.into_iter().map(SqlRow).collect())
    }

    /// Runs a statement that returns at most one row.
    pub(in crate::hub) async fn fetch_optional(
        &mut self,
        sql: &str,
        params: Vec<SqlParam>,
    ) -> Result<Option<SqlRow>> {
        Ok(self.fetch(sql, params).await?.pop())
    }

    /// Runs a statement that returns exactly one row.
    pub(in crate::hub) async fn fetch_one(&mut self, sql: &str, params: Vec<SqlParam>) -> Result<SqlRow> {
        self.fetch_optional(sql, params).await?.ok_or_else(|| super::damaged(&format!("no row for `{sql}`")))
    }

    /// Like [`Self::execute`], with `rows` in place of the `{rows}` in `sql`. They have equal lengths.
    pub(in crate::hub) async fn execute_for(&mut self, sql: &str, rows: Vec<Vec<SqlParam>>) -> Result<u64> {
        let mut changed = 0;
        for (sql, params) in statements(sql, rows) {
            changed += self.execute(&sql, params).await?;
        }
        Ok(changed)
    }

    /// Like [`Self::execute_for`], and returns the rows of the result.
    pub(in crate::hub) async fn fetch_for(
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
    pub(in crate::hub) async fn commit(mut self) -> Result<()> {
        let lease = self.lease.take().ok_or_else(stopped)?;
        lease.commit().await.map_err(|error| self.failures.of_sql(&error))?;
        self.failures.metrics.commits.inc();
        Ok(())
    }

    async fn query(&mut self, sql: &str, params: Vec<SqlParam>) -> Result<StatementOutput> {
        let mut lease = self.lease.take().ok_or_else(stopped)?;
        let values = params.into_iter().map(|param| param.0).collect();
        let output = lease.query(sql, values).await.map_err(|error| self.failures.of_sql(&error))?;
        self.lease = Some(lease);
        Ok(output)
    }
}

impl Drop for HubConnection {
    fn drop(&mut self) {
        let Some(lease) = self.lease.take() else { return };
        if lease.is_in_transaction() {
            task::spawn(lease.rollback());
        } else {
            lease.release();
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hub::database::params;

    #[test]
    fn rows_are_split_into_powers_of_two_in_order() {
        let rows = (0..519_i64).map(|number| params![number, "x"]).collect();
        let statements = statements("INSERT INTO t {rows}", rows);
        let sizes: Vec<_> = statements.iter().map(|(_, params)| params.len() / 2).collect();
        assert_eq!(sizes, [256, 256, 4, 2, 1]);
        assert_eq!(statements[3].0, "INSERT INTO t VALUES (?,?),(?,?)");
        assert_eq!(statements[4].1[0].0.as_i64(), Some(518));
    }
}
