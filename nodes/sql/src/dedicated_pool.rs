//! A pool that a service of the host has to itself. No node policy applies to it.

use std::{path::Path, sync::Arc, time::Duration};

use futures_util::FutureExt;
use kailash_core::Result;
use kailash_nodes_kit::policy::{NodePolicy, database};
use sqlx::{ConnectOptions as _, sqlite::SqliteConnectOptions};

use crate::{connection::DatabaseTarget, lease::SqlLease, pool::ConnectionPool, postgres};

/// Holds all statements of a service, including each size of those with many rows.
const CACHED_STATEMENTS: usize = 200;
/// Outlasts the pauses of periodic work. On a full disk, SQLite could not open its write-ahead log again.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// Ends the wait for a server that has vanished without closing its connections.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(60);

/// The connections of one service. They are opened on demand.
pub struct DedicatedPool(Arc<ConnectionPool>);

impl DedicatedPool {
    /// Creates a pool for an existing SQLite `file`. Each connection sets `pragmas`, given as names and values.
    pub fn sqlite(file: &Path, pragmas: &[(&'static str, &'static str)], size: usize) -> Self {
        let options = SqliteConnectOptions::new()
            .filename(file)
            .statement_cache_capacity(CACHED_STATEMENTS)
            .disable_statement_logging();
        let options = pragmas.iter().fold(options, |options, &(name, value)| options.pragma(name, value));
        Self::new(DatabaseTarget::Sqlite { options, memory: false, confined: false }, size)
    }

    /// Creates a pool for a PostgreSQL server, or for a pooler in front of one. Blocks.
    ///
    /// # Errors
    /// Kind `Invalid`, code `sql.address`.
    pub fn postgres(url: &str, size: usize) -> Result<Self> {
        let policy = NodePolicy::default();
        let given = database::postgres::options(url, &policy)?;
        let mut options = postgres::configure(given.clone()).statement_cache_capacity(CACHED_STATEMENTS);
        if let Some(name) = given.get_application_name() {
            options = options.application_name(name);
        }
        Ok(Self::new(DatabaseTarget::Postgres { options, policy, uses_dates: false }, size))
    }

    fn new(target: DatabaseTarget, size: usize) -> Self {
        Self(Arc::new(ConnectionPool::new(target, size).with_idle_timeout(IDLE_TIMEOUT)))
    }

    /// Returns a connection, waiting at most `limit`. Callers are served in order.
    ///
    /// # Errors
    /// Code `sql.connect`, among others; the pool is closed.
    pub async fn acquire(&self, limit: Duration) -> Result<SqlLease> {
        Ok(SqlLease::new(self.0.acquire(limit).boxed().await?, STATEMENT_TIMEOUT))
    }

    /// Waits for the connections in use, and closes all.
    pub async fn close(&self) {
        self.0.close().boxed().await;
    }

    /// Returns whether the pool was closed.
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}
