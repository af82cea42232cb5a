//! The hub's database: SQLite or PostgreSQL behind one set of SQL, with `?` for parameters.
//!
//! Reads run concurrently. Write transactions run one at a time, also across processes, so a transaction may read a row
//! and then change it, and generated numbers rise in the order of the commits.

mod backup;
mod connection;
mod failure;
mod schema;
mod value;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures_util::FutureExt;
use kailash_core::{Error, Result};
use kailash_host_base::{
    config::DevicesSection,
    files::{create_private, private_folder},
};
use kailash_nodes_sql::{Address, DedicatedPool, SqlLease};
use tokio::sync::{Mutex, OnceCell};

use self::failure::FailureReporter;
pub(super) use self::{
    connection::HubConnection,
    failure::{damaged, stopped, unavailable},
    value::{SqlParam, SqlRow, params, to_json, to_msgpack},
};
use crate::hub::HubMetrics;

const FILE: &str = "hub.db";

const READERS: usize = 8;
/// How long a read waits for a connection, which includes the attempt to reach a server.
const READ_WAIT: Duration = Duration::from_secs(4);
/// How long a transaction waits for those before it.
const WRITE_WAIT: Duration = Duration::from_secs(15);

/// Serializes the writers of all processes; the number is `kailash` in ASCII. The timeout frees the lock of a process
/// that hangs, or whose machine is gone. Lock and settings end with the transaction, so a pooler may pass the session on.
const LOCK: &str = "SELECT pg_advisory_xact_lock(30224927925826408), \
                    set_config('idle_in_transaction_session_timeout', '10s', true)";

/// Overrides a server that does not sync its commits.
const SYNCED_COMMIT: &str = "REPLACE(current_setting('synchronous_commit'), 'off', 'on')";

/// The connections to the hub's database.
pub(super) struct HubDatabase {
    readers: DedicatedPool,
    /// One connection, for which transactions queue.
    writer: DedicatedPool,
    folder: PathBuf,
    is_sqlite: bool,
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
        metrics: Arc<HubMetrics>,
    ) -> Result<Self> {
        let (readers, writer) = match &settings.database {
            Some(address) => postgres_pools(address).map_err(|error| error.at("devices.database"))?,
            None => sqlite_pools(&folder.join(FILE), settings.sync),
        };
        let is_sqlite = settings.database.is_none();
        let database = Self {
            readers,
            writer,
            folder,
            is_sqlite,
            is_synced: settings.sync,
            schema: OnceCell::new(),
            backup_lock: Mutex::new(()),
            failures: FailureReporter::new(metrics, is_sqlite),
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
        if self.is_sqlite { "sqlite" } else { "postgres" }
    }

    /// Returns a connection for reads.
    pub(super) async fn read(&self) -> Result<HubConnection> {
        self.prepare().await?;
        Ok(HubConnection::new(self.acquire(&self.readers, READ_WAIT).await?, self.failures.clone()))
    }

    /// Begins a write transaction, which is rolled back unless it is committed.
    pub(super) async fn write(&self) -> Result<HubConnection> {
        self.prepare().await?;
        self.begin().await
    }

    /// Closes all connections. SQLite then moves its write-ahead log into the one file.
    pub(super) async fn close(&self) {
        self.readers.close().await;
        self.writer.close().await;
    }

    async fn prepare(&self) -> Result<()> {
        if self.schema.initialized() {
            return Ok(());
        }
        // Boxed, because the future of every request would grow otherwise.
        async {
            if self.is_sqlite {
                self.create_file().map_err(|error| self.failures.of_file(&error))?;
            } else {
                // Requests find out together that the server is down, not one after the other in the cell below.
                self.acquire(&self.readers, READ_WAIT).await?.release();
            }
            let create = || async {
                let transaction = self.begin().await?;
                schema::create_or_check(transaction, self.is_sqlite).await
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

    async fn acquire(&self, pool: &DedicatedPool, wait: Duration) -> Result<SqlLease> {
        let lease = pool.acquire(wait).await;
        lease.map_err(|error| if pool.is_closed() { stopped() } else { self.failures.of_sql(&error) })
    }

    async fn begin(&self) -> Result<HubConnection> {
        let lease = self.acquire(&self.writer, WRITE_WAIT).await?;
        let lease = lease.begin(true).await.map_err(|error| self.failures.of_sql(&error))?;
        let mut transaction = HubConnection::new(lease, self.failures.clone());
        if !self.is_sqlite {
            let commit = if self.is_synced { SYNCED_COMMIT } else { "'off'" };
            let sql = format!("{LOCK}, set_config('synchronous_commit', {commit}, true)");
            transaction.execute(&sql, Vec::new()).await?;
        }
        Ok(transaction)
    }
}

fn sqlite_pools(file: &Path, is_synced: bool) -> (DedicatedPool, DedicatedPool) {
    let pragmas = [
        ("journal_mode", "WAL"),
        ("synchronous", if is_synced { "FULL" } else { "OFF" }),
        // In KiB. Each device appends at its own place in the indexes.
        ("cache_size", "-16384"),
        // In pages. Rarer checkpoints write a busy page less often.
        ("wal_autocheckpoint", "8192"),
        ("journal_size_limit", "67108864"),
    ];
    (DedicatedPool::sqlite(file, &[], READERS), DedicatedPool::sqlite(file, &pragmas, 1))
}

fn postgres_pools(address: &str) -> Result<(DedicatedPool, DedicatedPool)> {
    let address = match Address::from(address) {
        Address::Plain(text) => text,
        Address::Secret(secret) => secret.read_address_blocking("sql.secret")?,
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
    let pool = |size| DedicatedPool::postgres(&format!("postgres://{rest}"), size).map_err(|_| invalid());
    Ok((pool(READERS)?, pool(1)?))
}
