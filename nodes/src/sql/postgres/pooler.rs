//! Connections through a pooler such as PgBouncer, which may give each transaction another session of the server.
//!
//! ```text
//! BEGIN ─> prepare ─> execute ─> close the prepared statements ─> COMMIT
//! ```
//! Nothing outlives the transaction, so other clients of the session find it unchanged. A client cannot tell session pooling
//! from transaction pooling, so both are treated alike.

use sqlx::{AssertSqlSafe, Connection as _, Executor, PgConnection};

use super::{
    Link,
    error::{INVALID_TRANSACTION_END, NO_TRANSACTION_ALLOWED, failure},
};
use crate::sql::{
    error::{Attempt, Failure},
    flow::Flow,
    statement::{Statement, dollar},
};

/// Gives a row unless the server got these settings from the client's startup message. A pooler opens its sessions itself,
/// and applies the settings of each client with `SET`.
const DETECT: &str = "SELECT 1 FROM pg_catalog.pg_settings \
                      WHERE name IN ('application_name', 'TimeZone') AND source <> 'client'";

/// Commits and stays in a transaction. When the connection then closes, the pooler closes the session instead of reusing it.
/// Deferred constraints are checked first, because a failed `COMMIT` would release the session.
const COMMIT_AND_HOLD: &str = "SET CONSTRAINTS ALL IMMEDIATE; COMMIT; BEGIN";

/// Whether `connection` leads through a pooler.
pub(super) async fn is_pooled(connection: &mut PgConnection) -> Result<bool, sqlx::Error> {
    match connection.fetch_all(DETECT).await {
        Ok(rows) => Ok(!rows.is_empty()),
        // Some servers speak the protocol and have no such view.
        Err(sqlx::Error::Database(_)) => Ok(false),
        Err(error) => Err(error),
    }
}

impl Link {
    /// Runs `statement` in a transaction, so that all steps of the protocol reach the same session.
    pub(super) async fn run_pooled(
        &mut self,
        statement: &Statement,
        read_only: bool,
        flow: &mut Flow<'_>,
    ) -> Attempt<u64> {
        self.begin(read_only).await?;
        let mut failure = match self.fetch(statement, flow).await {
            Ok(changed) => {
                let commit = if statement.changes_session { COMMIT_AND_HOLD } else { "COMMIT" };
                return self.end(commit).await.map(|()| changed);
            }
            Err(failure) => failure,
        };
        match failure.state.as_deref().filter(|_| !read_only) {
            Some(NO_TRANSACTION_ALLOWED) if statement.values.is_empty() => {
                self.end("ROLLBACK").await?;
                self.run_unprepared(statement).await
            }
            // A procedure that commits. It may have parameters and a result, so it needs session pooling.
            Some(INVALID_TRANSACTION_END) => {
                self.end("ROLLBACK").await?;
                let outcome = self.fetch(statement, flow).await;
                let closed = outcome.as_ref().err().is_none_or(|failure| failure.usable)
                    && self.close_statements().await.is_ok();
                outcome.map_err(|failure| Failure { usable: closed, ..failure })
            }
            _ => {
                // Session locks survive a rollback, so such a statement ends with its open transaction, too.
                failure.usable =
                    failure.usable && !statement.changes_session && self.end("ROLLBACK").await.is_ok();
                Err(failure)
            }
        }
    }

    /// Runs a statement that refuses transactions, such as `VACUUM`, in a single step. These give no rows.
    async fn run_unprepared(&mut self, statement: &Statement) -> Attempt<u64> {
        let rendered = statement.render(dollar);
        let done = self.connection.execute(AssertSqlSafe(rendered.sql.clone())).await;
        done.map(|_| 0).map_err(|error| failure(&error, Some((statement, &rendered))))
    }

    /// Closes the prepared statements. The driver numbers them from 1, so their names collide with those of other clients.
    pub(super) async fn close_statements(&mut self) -> Attempt<()> {
        self.connection.clear_cached_statements().await.map_err(|error| failure(&error, None))
    }
}
