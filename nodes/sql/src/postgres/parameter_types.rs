//! Asks the server for the types of a statement's parameters.
//!
//! The driver caches them with the statement. After a column has changed its type, most values fail with the former
//! one, and the statement is prepared again. But some types accept a value and drop a part of it.

use std::time::{Duration, Instant};

use sqlx::{
    AssertSqlSafe, Connection, Either, Executor, SqlSafeStr, Statement, TypeInfo, postgres::PgTypeInfo,
};

use super::{PostgresConnection, bind::base_type};

/// How long such a type is taken from the cache. Preparing a statement again takes three round trips.
const CACHE_LIFETIME: Duration = Duration::from_secs(1);

impl PostgresConnection {
    pub(super) async fn parameter_types(&mut self, sql: &str) -> sqlx::Result<Vec<PgTypeInfo>> {
        let types = self.cached_parameter_types(sql).await?;
        // Through a pooler, no statement outlives its transaction.
        if self.pooled || Instant::now() < self.types_expire_at || !types.iter().any(drops_detail) {
            return Ok(types);
        }

        self.connection.clear_cached_statements().await?;
        self.types_expire_at = Instant::now() + CACHE_LIFETIME;
        self.cached_parameter_types(sql).await
    }

    async fn cached_parameter_types(&mut self, sql: &str) -> sqlx::Result<Vec<PgTypeInfo>> {
        let prepared = self.connection.prepare(AssertSqlSafe(sql).into_sql_str()).await?;
        Ok(prepared.parameters().and_then(Either::left).unwrap_or_default().to_vec())
    }
}

/// Returns whether the type ignores the zone, the time of day or the last digits of a value.
fn drops_detail(type_info: &PgTypeInfo) -> bool {
    let name = base_type(type_info).name().trim_end_matches("[]");
    matches!(name, "DATE" | "TIME" | "TIMESTAMP" | "FLOAT4" | "MONEY")
}
