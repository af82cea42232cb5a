//! Transactions of several statements on the pools of the SQL nodes, for code that runs outside a node too.

use std::{fs::File, os::unix::fs::OpenOptionsExt, path::Path, sync::Arc, time::Duration};

use kailash_core::{Error, Result, Value, path_text};
use kailash_nodes_kit::{
    blocking::blocking,
    policy::{FileAccess, database::DatabaseLocation},
};

use crate::{
    Address, ResultFormat, SqlPools, connection::DatabaseTarget, database::default_pool_size,
    lease::SqlLease, pool::ConnectionPool, pool_registry::pool_key, statement::SqlStatement, tokens::Dialect,
};

/// The time allowed for getting a connection, and again for each statement.
const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESULT_BYTES: usize = 256 << 20;

/// The SQL dialect of a [`SqlTransaction`]. Its callers write their own statements for each, and have none for MySQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqlDialect {
    /// SQLite.
    Sqlite,
    /// PostgreSQL.
    Postgres,
}

/// A SQLite or PostgreSQL database, reached through the pool that SQL nodes with the default `pool_size` use for it.
#[derive(Clone, Debug)]
pub struct PooledDatabase {
    pools: SqlPools,
    source: DatabaseSource,
    files: FileAccess,
}

#[derive(Clone, Debug)]
enum DatabaseSource {
    Address(Address),
    /// A path is not parsed as an address, so it may contain any character.
    File(String),
}

impl PooledDatabase {
    /// Refers to the database at `address`, under the policy of `files`. Opens nothing.
    pub fn new(pools: SqlPools, address: Address, files: FileAccess) -> Self {
        Self { pools, source: DatabaseSource::Address(address), files }
    }

    /// Refers to a SQLite file of the host itself, to which no node policy applies. Opens nothing.
    pub fn host_file(pools: SqlPools, path: &Path) -> Self {
        let source = DatabaseSource::File(path_text::encode(path).to_string());
        Self { pools, source, files: FileAccess::default() }
    }

    /// Validates a literal `address` like [`Address::validate`], and checks that it has a [`SqlDialect`].
    ///
    /// # Errors
    /// Kind `Invalid`, code `sql.password` or `sql.address`.
    pub fn validate(address: &Address) -> Result<()> {
        address.validate()?;
        match address {
            Address::Plain(text) => check_dialect(&DatabaseLocation::parse(text)?),
            Address::Secret(_) => Ok(()),
        }
    }

    /// Returns whether the database is a file that does not exist yet.
    pub async fn is_absent(&self) -> Result<bool> {
        let Some(file) = self.pool().await?.target.file().map(Path::to_owned) else { return Ok(false) };
        blocking(move || Ok(!file.exists())).await
    }

    /// Begins a transaction. In SQLite, one that `writes` excludes other writers from its start.
    ///
    /// # Errors
    /// The errors of the address, the policy and the connection.
    pub async fn begin(&self, writes: bool) -> Result<SqlTransaction> {
        let pool = self.pool().await?;
        if let (DatabaseSource::File(_), Some(file)) = (&self.source, pool.target.file()) {
            // SQLite would create it readable by all. It gives its other files the same mode, and reports any failure.
            let file = file.to_owned();
            blocking(move || Ok(File::options().write(true).create_new(true).mode(0o600).open(file).is_ok()))
                .await?;
        }
        SqlLease::new(pool.acquire(TIMEOUT).await?, TIMEOUT).begin(writes).await.map(SqlTransaction)
    }

    async fn pool(&self) -> Result<Arc<ConnectionPool>> {
        let location = match &self.source {
            DatabaseSource::File(path) => DatabaseLocation::File(path.clone()),
            DatabaseSource::Address(Address::Plain(text)) => DatabaseLocation::parse(text)?,
            DatabaseSource::Address(Address::Secret(secret)) => {
                self.files.policy.check_secret(secret)?;
                let secret = secret.clone();
                DatabaseLocation::parse(&blocking(move || secret.read_address_blocking("sql.secret")).await?)?
            }
        };
        check_dialect(&location)?;

        let (key, path) = pool_key(&location, default_pool_size(), false, &self.files)?;
        if let Some(pool) = self.pools.find(key) {
            return Ok(pool);
        }
        let policy = self.files.policy.clone();
        let target = blocking(move || DatabaseTarget::new(&location, path, false, policy)).await?;
        self.pools.insert(key, target, default_pool_size())
    }
}

fn check_dialect(location: &DatabaseLocation) -> Result<()> {
    if matches!(location, DatabaseLocation::MySql(_)) {
        return Err(Error::invalid("sql.address", "MySQL and MariaDB cannot hold the tables of edge models")
            .with_hint("use sqlite:PATH or postgres://USER@HOST:PORT/DATABASE"));
    }
    Ok(())
}

/// An open transaction. Dropping it closes its connection, which rolls it back.
pub struct SqlTransaction(SqlLease);

impl SqlTransaction {
    /// Returns the dialect of the database.
    pub fn dialect(&self) -> SqlDialect {
        // `PooledDatabase` has refused MySQL.
        if self.0.dialect() == Dialect::Sqlite { SqlDialect::Sqlite } else { SqlDialect::Postgres }
    }

    /// Runs one statement with a value for each `?`, and returns its rows.
    ///
    /// # Errors
    /// The errors of the database. The transaction must then be finished with an error.
    pub async fn run(&mut self, sql: &str, values: Vec<Value>) -> Result<Vec<Vec<Value>>> {
        let statement = SqlStatement::new(sql.into(), values.into(), self.0.dialect())?;
        let output = self.0.run(&statement, ResultFormat::List, MAX_RESULT_BYTES).await?;
        Ok(output.rows.into_iter().filter_map(|row| row.into_list().ok()).collect())
    }

    /// Commits if `result` is a success, and rolls back otherwise.
    ///
    /// # Errors
    /// The error in `result`, or that of the commit.
    pub async fn finish<T>(self, result: Result<T>) -> Result<T> {
        if result.is_ok() {
            self.0.commit().await?;
        } else {
            self.0.rollback().await;
        }
        result
    }
}
