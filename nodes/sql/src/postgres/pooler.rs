//! Runs statements through a pooler such as PgBouncer, which may assign each transaction a different server session.
//!
//! ```text
//! BEGIN ─> prepare ─> execute ─> close the prepared statements ─> COMMIT
//! ```
//! Nothing outlives the transaction, so other clients of the session find it unchanged. A client cannot distinguish
//! session pooling from transaction pooling, so both are treated alike.

use sqlx::{AssertSqlSafe, Connection as _, Executor, PgConnection};

use super::{
    PostgresConnection,
    error::{INVALID_TRANSACTION_END, NO_TRANSACTION_ALLOWED, to_failure},
};
use crate::{
    error::{SqlFailure, SqlResult},
    row_batcher::RowBatcher,
    statement::{SqlStatement, write_dollar},
};

/// Returns a row unless the server got these settings from the client's startup message. A pooler opens its sessions
/// itself, and applies the settings of each client with `SET`.
const DETECT_POOLER: &str = "SELECT 1 FROM pg_catalog.pg_settings \
                      WHERE name IN ('application_name', 'TimeZone') AND source <> 'client'";

/// Commits and stays in a transaction. When the connection then closes, the pooler closes the session instead of reusing it.
/// Deferred constraints are checked first, because a failed `COMMIT` would release the session.
const COMMIT_AND_HOLD: &str = "SET CONSTRAINTS ALL IMMEDIATE; COMMIT; BEGIN";

/// Returns whether `connection` goes through a pooler.
pub(super) async fn is_pooled(connection: &mut PgConnection) -> Result<bool, sqlx::Error> {
    match connection.fetch_all(DETECT_POOLER).await {
        Ok(rows) => Ok(!rows.is_empty()),
        // Some servers implement the protocol but have no such view.
        Err(sqlx::Error::Database(_)) => Ok(false),
        Err(error) => Err(error),
    }
}

impl PostgresConnection {
    /// Runs `statement` in a transaction, so that all steps of the protocol reach the same session.
    pub(super) async fn run_pooled(
        &mut self,
        statement: &SqlStatement,
        read_only: bool,
        batcher: &mut RowBatcher<'_>,
    ) -> SqlResult<u64> {
        self.begin(read_only).await?;
        let mut failure = match self.fetch(statement, batcher).await {
            Ok(changed) => {
                let commit = if statement.changes_session { COMMIT_AND_HOLD } else { "COMMIT" };
                return self.end(commit).await.map(|()| changed);
            }
            Err(failure) => failure,
        };
        match failure.sqlstate.as_deref().filter(|_| !read_only) {
            Some(NO_TRANSACTION_ALLOWED) if statement.values.is_empty() => {
                self.end("ROLLBACK").await?;
                self.run_unprepared(statement).await
            }
            // A procedure that commits. It may have parameters and a result, so it needs session pooling.
            Some(INVALID_TRANSACTION_END) => {
                self.end("ROLLBACK").await?;
                let outcome = self.fetch(statement, batcher).await;
                let closed = outcome.as_ref().err().is_none_or(|failure| failure.usable)
                    && self.close_statements().await.is_ok();
                outcome.map_err(|failure| SqlFailure { usable: closed, ..failure })
            }
            _ => {
                // Session locks survive a rollback, so such a statement ends with its open transaction, too.
                failure.usable =
                    failure.usable && !statement.changes_session && self.end("ROLLBACK").await.is_ok();
                Err(failure)
            }
        }
    }

    /// Runs a statement that cannot run in a transaction, such as `VACUUM`, in a single step. Such statements return no
    /// rows.
    async fn run_unprepared(&mut self, statement: &SqlStatement) -> SqlResult<u64> {
        let rendered = statement.render(write_dollar);
        let result = self.connection.execute(AssertSqlSafe(rendered.sql.clone())).await;
        result.map(|_| 0).map_err(|error| to_failure(&error, Some((statement, &rendered))))
    }

    /// Closes the prepared statements. The driver numbers them from 1, so their names collide with those of other clients.
    pub(super) async fn close_statements(&mut self) -> SqlResult<()> {
        self.connection.clear_cached_statements().await.map_err(|error| to_failure(&error, None))
    }
}
