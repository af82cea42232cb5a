//! The hub's database: SQLite or PostgreSQL behind one set of SQL, with `?` for parameters.
//!
//! Reads run concurrently. Write transactions run one at a time, also across processes, so a transaction may read a row
//! and then change it, and generated numbers rise in the order of the commits.

mod backup;
mod connection;
mod failure;
mod schema;
mod value;

use std::{path::PathBuf, time::Duration};

use futures_util::FutureExt;
use kailash_core::{Error, Result, SyncBox};
use kailash_nodes::sql::Address;
use sqlx::{
    ConnectOptions as _, PgPool, SqlitePool,
    pool::PoolOptions,
    postgres::PgConnectOptions,
    sqlite::{SqliteConnectOptions, SqliteJournalMode, SqliteSynchronous},
};
use tokio::sync::{Mutex, OnceCell};

use self::{connection::DriverConnection, failure::FailureReporter};
pub(super) use self::{
    connection::HubConnection,
    failure::{damaged, stopped, unavailable},
    value::{SqlParam, SqlRow, params, to_json, to_msgpack},
};
use crate::host::{config::DevicesSection, files::create_private, metrics::HubMetrics, private_folder};

const FILE: &str = "hub.db";

const READERS: u32 = 8;
/// How long a read waits for a connection, which includes the attempts to reach a server.
const READ_WAIT: Duration = Duration::from_secs(4);
/// How long a transaction waits for those before it.
const WRITE_WAIT: Duration = Duration::from_secs(15);
/// Holds all statements, including each size of those with many rows.
const CACHED_STATEMENTS: usize = 200;

/// Serializes the writers of all processes, and overrides a server that does not sync its commits. The number is
/// `kailash` in ASCII.
const LOCK_SYNCED: &str = "SELECT pg_advisory_xact_lock(30224927925826408), set_config('synchronous_commit', \
     REPLACE(current_setting('synchronous_commit'), 'off', 'on'), true)";
const LOCK_UNSYNCED: &str =
    "SELECT pg_advisory_xact_lock(30224927925826408), set_config('synchronous_commit', 'off', true)";

enum DriverPool {
    Sqlite(SyncBox<SqlitePool>),
    Postgres(SyncBox<PgPool>),
}

/// The connections to the hub's database.
pub(super) struct HubDatabase {
    readers: DriverPool,
    /// One connection, for which transactions queue.
    writer: DriverPool,
    folder: PathBuf,
    is_synced: bool,
    /// Set once the tables exist and have a known version.
    schema: OnceCell<()>,
    /// Held during a backup.
    backup_lock: Mutex<()>,
    failures: FailureReporter,
}

impl HubDatabase {
    /// Opens the database and creates its tables. If it is down, the first request after its return does that.
    ///
    /// # Errors
    /// An unusable address; code `format.newer`.
    pub(super) async fn open(
        settings: &DevicesSection,
        folder: PathBuf,
        metrics: HubMetrics,
    ) -> Result<Self> {
        let (readers, writer) = match &settings.database {
            Some(address) => postgres_pools(address).map_err(|error| error.at("devices.database"))?,
            None => sqlite_pools(folder.join(FILE), settings.sync),
        };
        let database = Self {
            readers,
            writer,
            folder,
            is_synced: settings.sync,
            schema: OnceCell::new(),
            backup_lock: Mutex::new(()),
            failures: FailureReporter::new(metrics),
        };
        match database.prepare().await {
            Err(error) if error.code() != failure::CODE => {
                database.close().await;
                Err(error)
            }
            _ => Ok(database),
        }
    }

    /// Returns `sqlite` or `postgres`.
    pub(super) fn name(&self) -> &'static str {
        if self.is_sqlite() { "sqlite" } else { "postgres" }
    }

    /// Returns a connection for reads.
    pub(super) async fn read(&self) -> Result<HubConnection> {
        self.prepare().await?;
        self.connect(&self.readers).await
    }

    /// Begins a write transaction, which is rolled back unless it is committed.
    pub(super) async fn write(&self) -> Result<HubConnection> {
        self.prepare().await?;
        self.begin(self.connect(&self.writer).await?).await
    }

    /// Closes all connections. SQLite then moves its write-ahead log into the one file.
    pub(super) async fn close(&self) {
        for pool in [&self.readers, &self.writer] {
            match pool {
                DriverPool::Sqlite(pool) => pool.close().await,
                DriverPool::Postgres(pool) => pool.close().await,
            }
        }
    }

    fn is_sqlite(&self) -> bool {
        matches!(self.writer, DriverPool::Sqlite(_))
    }

    async fn prepare(&self) -> Result<()> {
        if self.schema.initialized() {
            return Ok(());
        }
        // Boxed, because the future of every request would grow otherwise.
        async {
            if self.is_sqlite() {
                self.create_file().map_err(|error| self.failures.of_file(&error))?;
            } else {
                // Requests find out together that the server is down, not one after the other in the cell below.
                self.connect(&self.readers).await?;
            }
            let create = || async {
                let transaction = self.begin(self.connect(&self.writer).await?).await?;
                schema::create_or_check(transaction, self.is_sqlite()).await
            };
            self.schema.get_or_try_init(create).await.copied()
        }
        .boxed()
        .await
    }

    /// Creates the file for its owner only. SQLite gives its other files the same permissions.
    fn create_file(&self) -> Result<()> {
        private_folder(&self.folder)?;
        let path = self.folder.join(FILE);
        match create_private(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => Err(Error::io(&path, error)),
            _ => Ok(()),
        }
    }

    async fn connect(&self, pool: &DriverPool) -> Result<HubConnection> {
        let connection = match pool {
            DriverPool::Sqlite(pool) => pool.acquire().boxed().await.map(DriverConnection::Sqlite),
            DriverPool::Postgres(pool) => pool.acquire().boxed().await.map(DriverConnection::Postgres),
        };
        let connection = connection.map_err(|error| self.failures.of_driver(&error))?;
        Ok(HubConnection::new(SyncBox::new(connection), self.failures.clone()))
    }

    async fn begin(&self, mut connection: HubConnection) -> Result<HubConnection> {
        if self.is_sqlite() {
            connection.begin("BEGIN IMMEDIATE").await?;
        } else {
            // At a stricter level, the snapshot would be older than the lock.
            connection.begin("BEGIN ISOLATION LEVEL READ COMMITTED").await?;
            connection.execute(if self.is_synced { LOCK_SYNCED } else { LOCK_UNSYNCED }, Vec::new()).await?;
        }
        Ok(connection)
    }
}

fn sqlite_pools(file: PathBuf, is_synced: bool) -> (DriverPool, DriverPool) {
    let reader = SqliteConnectOptions::new()
        .filename(file)
        .statement_cache_capacity(CACHED_STATEMENTS)
        .disable_statement_logging();
    let writer = reader
        .clone()
        .journal_mode(SqliteJournalMode::Wal)
        .synchronous(if is_synced { SqliteSynchronous::Full } else { SqliteSynchronous::Off })
        // In KiB. Each device appends at its own place in the indexes.
        .pragma("cache_size", "-16384")
        // In pages. Rarer checkpoints write a busy page less often.
        .pragma("wal_autocheckpoint", "8192")
        .pragma("journal_size_limit", "67108864");
    let pool = |size, wait, options| {
        let pool = PoolOptions::<sqlx::Sqlite>::new().max_connections(size).acquire_timeout(wait);
        DriverPool::Sqlite(SyncBox::new(pool.test_before_acquire(false).connect_lazy_with(options)))
    };
    (pool(READERS, READ_WAIT, reader), pool(1, WRITE_WAIT, writer))
}

fn postgres_pools(address: &str) -> Result<(DriverPool, DriverPool)> {
    let address = match Address::from(address) {
        Address::Plain(text) => text,
        Address::Secret(secret) => secret.read_blocking("sql.secret")?,
    };
    // The messages omit the address and the driver's reason, which may contain the password.
    let invalid = || {
        Error::invalid("sql.address", "the hub needs the address of a PostgreSQL database")
            .with_hint("use postgres://USER@HOST:PORT/DATABASE, or remove the key to use SQLite")
    };
    let (_, rest) = address
        .trim()
        .split_once("://")
        .filter(|(scheme, _)| scheme.starts_with("postgres"))
        .ok_or_else(invalid)?;
    let options: PgConnectOptions = format!("postgres://{rest}").parse().map_err(|_| invalid())?;
    let options = options.statement_cache_capacity(CACHED_STATEMENTS).disable_statement_logging();
    let pool = |size, wait| {
        let pool = PoolOptions::<sqlx::Postgres>::new().max_connections(size).acquire_timeout(wait);
        DriverPool::Postgres(SyncBox::new(pool.connect_lazy_with(options.clone())))
    };
    Ok((pool(READERS, READ_WAIT), pool(1, WRITE_WAIT)))
}
