//! SQL nodes for SQLite, PostgreSQL, MySQL and MariaDB: `SQLDatabase`, `AsyncSQLDatabase` and `SQLBulkUpsert`.
//!
//! A node resolves its [`Address`] at each run, and borrows a connection from [`SqlPools`]. The modules `sqlite`,
//! `postgres` and `mysql` hold what differs between the databases.

mod address;
mod assignments;
mod async_database;
mod bulk_upsert;
mod cell_reading;
mod comparisons;
mod confinement;
mod connection;
mod database;
mod dedicated_pool;
mod error;
mod lease;
mod list_parameter;
mod mysql;
mod polled_query;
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
mod tests;
mod tokens;
mod transaction;
mod upsert;
mod value_text;
mod verbs;

pub use address::Address;
pub use async_database::AsyncSqlDatabase;
pub use bulk_upsert::{SqlBulkUpsert, TransactionScope};
pub use database::SqlDatabase;
use kailash_core::{Registry, Result, ServicesBuilder};
pub use pool_registry::SqlPools;
pub use row_batcher::ResultFormat;
pub use transaction::{PooledDatabase, SqlDialect, SqlTransaction};
pub use upsert::OnConflict;
#[doc(hidden)]
pub use {
    dedicated_pool::DedicatedPool,
    lease::{SqlLease, StatementOutput},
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

/// Adds the services that the node types of this family need. Starts nothing.
///
/// # Errors
/// Fails if `services` already has one of them.
pub fn add_services(services: ServicesBuilder) -> Result<ServicesBuilder> {
    services.with(SqlPools::default())
}
