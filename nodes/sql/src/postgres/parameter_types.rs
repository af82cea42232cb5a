//! Keeps the parameters of a statement at the present types of their columns.
//!
//! A prepared statement keeps the types with which it was parsed. After a column has changed, the server would convert
//! a value to the former type first, and drop its zone or its last digits. So the server is asked before each statement,
//! which takes one round trip. The driver caches statements by their text, so a comment decides whether one is reused.

use std::hash::{BuildHasher, RandomState};

use sqlx::{AssertSqlSafe, Connection, Either, Executor, SqlSafeStr, Statement, postgres::PgTypeInfo};

use super::PostgresConnection;
use crate::statement::write;

/// Each question leaves a prepared statement on the server. Closing takes a round trip, so it waits for this many.
const MAX_OPEN_STATEMENTS: usize = 32;

impl PostgresConnection {
    /// Returns the types that the server infers now for the parameters of `sql`.
    pub(super) async fn parameter_types(&mut self, sql: &str) -> sqlx::Result<Vec<PgTypeInfo>> {
        if self.connection.cached_statements_size() >= MAX_OPEN_STATEMENTS {
            self.connection.clear_cached_statements().await?;
        }

        // A counter would repeat in other clients, with which a pooler shares its statements.
        let unique = format!("{sql}\n-- {:x}", RandomState::new().hash_one(0));
        let prepared = self.connection.prepare(AssertSqlSafe(unique).into_sql_str()).await?;
        Ok(prepared.parameters().and_then(Either::left).unwrap_or_default().to_vec())
    }
}

/// Adds `types` to the text of a statement, so that it is prepared again when they change.
pub(super) fn append_types(sql: &mut String, types: &[PgTypeInfo]) {
    sql.push_str("\n--");
    for oid in types.iter().filter_map(PgTypeInfo::oid) {
        write(sql, format_args!(" {}", oid.0));
    }
}
