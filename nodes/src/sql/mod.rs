//! SQL nodes for SQLite and PostgreSQL: `SQLDatabase`, `AsyncSQLDatabase` and `SQLBulkUpsert`.

mod address;
mod async_database;
mod bulk_upsert;
mod confinement;
mod connection;
mod database;
mod dedicated_pool;
mod error;
mod lease;
mod pool;
mod pool_registry;
mod postgres;
mod query_executor;
mod row_batcher;
mod sdk_config;
mod sdk_rows;
mod session;
mod sqlite;
mod statement;
#[cfg(test)]
pub(crate) mod tests;
mod tokens;
#[cfg(feature = "edge")]
mod transaction;
mod upsert;
mod value_text;
mod verbs;

pub use address::Address;
pub use async_database::AsyncSqlDatabase;
pub use bulk_upsert::{SqlBulkUpsert, TransactionScope};
pub use database::SqlDatabase;
use kailash_core::{Registry, Result};
pub use pool_registry::SqlPools;
pub use row_batcher::ResultFormat;
pub use upsert::OnConflict;
#[doc(hidden)]
pub use {
    dedicated_pool::DedicatedPool,
    lease::{SqlLease, StatementOutput},
};
#[cfg(feature = "edge")]
pub(crate) use {
    tokens::SqlDialect,
    transaction::{PooledDatabase, SqlTransaction},
};

/// Registers the SQL node types.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<SqlDatabase>()?;
    registry.register::<AsyncSqlDatabase>()?;
    registry.register::<SqlBulkUpsert>()
}
