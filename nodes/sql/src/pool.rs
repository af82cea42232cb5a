//! A bounded connection pool for one database.
//!
//! Idle connections close after a minute by default, and a connection closes when its operation is cancelled.
//!
//! The driver's pool is not suitable. It retries a refused connection until its timeout and then hides the cause. It
//! reuses a connection whose statement still runs. It is also bound to one executor, while a host may use several.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use kailash_core::{Error, Result, locks::MutexExt, node::Context};
use tokio::{
    runtime::{Handle, Id},
    sync::{OnceCell, OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep_until, timeout, timeout_at},
};

use crate::{
    connection::{DatabaseTarget, SqlConnection},
    error::{SqlFailure, connect_timeout},
};

/// How long an unused connection stays open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum time for a ping over an idle connection.
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for opening a connection during warm-up.
const WARMUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The connections to one database.
pub(crate) struct ConnectionPool {
    /// The database.
    pub(crate) target: DatabaseTarget,
    size: usize,
    idle_timeout: Duration,
    permits: Arc<Semaphore>,
    idle: Mutex<Vec<IdleConnection>>,
    /// An extra connection that keeps an in-memory database alive.
    anchor: OnceCell<SqlConnection>,
    sweeping: AtomicBool,
}

struct IdleConnection {
    connection: SqlConnection,
    since: Instant,
    /// The executor that polls its socket.
    executor: Id,
}

impl ConnectionPool {
    /// Creates an empty pool of at most `size` connections.
    pub(crate) fn new(target: DatabaseTarget, size: usize) -> Self {
        // An in-memory database uses one connection, which avoids table lock conflicts.
        let size = if matches!(target, DatabaseTarget::Sqlite { memory: true, .. }) { 1 } else { size };
        Self {
            target,
            size,
            idle_timeout: IDLE_TIMEOUT,
            permits: Arc::new(Semaphore::new(size)),
            idle: Mutex::default(),
            anchor: OnceCell::new(),
            sweeping: AtomicBool::new(false),
        }
    }

    /// Sets how long an unused connection stays open.
    pub(crate) fn with_idle_timeout(self, idle_timeout: Duration) -> Self {
        Self { idle_timeout, ..self }
    }

    /// Waits for the connections in use, closes all, and refuses further operations.
    pub(crate) async fn close(&self) {
        let _all = self.permits.acquire_many(u32::try_from(self.size).unwrap_or(u32::MAX)).await;
        self.permits.close();
        let connections = std::mem::take(&mut *self.idle());
        for idle in connections {
            if let SqlConnection::Sqlite(mut sqlite) = idle.connection {
                sqlite.close().await;
            }
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.permits.is_closed()
    }

    /// Returns a connection for one operation, waiting at most `limit`.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `sql.connect`, among others.
    pub(crate) async fn acquire(self: &Arc<Self>, limit: Duration) -> Result<PooledConnection> {
        let deadline = Instant::now() + limit;
        let locate = |error: Error| self.target.locate(error);
        let permit = timeout_at(deadline, Arc::clone(&self.permits).acquire_owned()).await;
        let permit = permit.map_err(|_| locate(connect_timeout(limit, true)))?;
        let permit = permit.map_err(|_| Error::internal("a connection pool was closed"))?;
        let connection = timeout_at(deadline, self.connection(PING_TIMEOUT.min(limit / 4))).await;
        let connection = connection.map_err(|_| locate(connect_timeout(limit, false)))??;
        Ok(PooledConnection { connection, pool: Arc::clone(self), _permit: permit })
    }

    /// Opens a connection ahead of the next operation. It does not create a missing file; the first statement does.
    ///
    /// # Errors
    /// The same as [`ConnectionPool::acquire`]; also fails for a missing file.
    pub(crate) async fn warm(self: &Arc<Self>, cx: &Context) -> Result<()> {
        if let Some(file) = self.target.file() {
            let file = file.to_owned();
            let check_exists = move || file.metadata().map(drop).map_err(|error| Error::io(&file, error));
            cx.blocking(check_exists).await?;
        }
        // If all connections are in use, they are already open.
        if self.permits.available_permits() > 0 {
            self.acquire(WARMUP_TIMEOUT).await?.release();
        }
        Ok(())
    }

    /// Checks that a database server answers. A file has no connection that could be lost.
    ///
    /// # Errors
    /// The same as [`ConnectionPool::acquire`].
    pub(crate) async fn check(self: &Arc<Self>) -> Result<()> {
        // If all connections are in use, their statements find out.
        if !matches!(self.target, DatabaseTarget::Sqlite { .. }) && self.permits.available_permits() > 0 {
            self.acquire(WARMUP_TIMEOUT).await?.release();
        }
        Ok(())
    }

    /// Returns whether dropping the pool would lose an in-memory database.
    pub(crate) fn holds_memory_database(&self) -> bool {
        self.anchor.initialized()
    }

    async fn connection(&self, ping: Duration) -> Result<SqlConnection> {
        if matches!(self.target, DatabaseTarget::Sqlite { memory: true, .. }) {
            self.anchor.get_or_try_init(|| self.target.connect()).await?;
        }
        while let Some(mut connection) = self.pop() {
            let alive = timeout(ping, connection.is_alive()).await;
            match alive {
                Ok(true) => return Ok(connection),
                Ok(false) => {}
                // Whatever blocks this connection blocks the other idle ones too.
                Err(_) => self.idle().clear(),
            }
        }
        self.target.connect().await
    }

    /// Removes and returns the most recently used connection that this executor can use.
    fn pop(&self) -> Option<SqlConnection> {
        let current = Handle::current().id();
        let mut idle = self.idle();
        idle.retain(|idle| idle.since.elapsed() < self.idle_timeout);
        let index = idle.iter().rposition(|idle| {
            idle.executor == current || matches!(idle.connection, SqlConnection::Sqlite(_))
        })?;
        Some(idle.remove(index).connection)
    }

    fn put(self: &Arc<Self>, connection: SqlConnection) {
        let executor = Handle::current().id();
        self.idle().push(IdleConnection { connection, since: Instant::now(), executor });
        if !self.sweeping.swap(true, Ordering::AcqRel) {
            tokio::spawn(IdleSweeper(Arc::downgrade(self)).run());
        }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<IdleConnection>> {
        self.idle.locked()
    }
}

/// A task that closes expired idle connections, and ends when no idle connection remains.
struct IdleSweeper(Weak<ConnectionPool>);

impl IdleSweeper {
    async fn run(self) {
        while let Some(next) = self.sweep() {
            sleep_until(next).await;
        }
    }

    /// Closes the expired connections, and returns when the next one expires.
    fn sweep(&self) -> Option<Instant> {
        let pool = self.0.upgrade()?;
        let mut idle = pool.idle();
        idle.retain(|idle| idle.since.elapsed() < pool.idle_timeout);
        let next = idle.iter().map(|idle| idle.since + pool.idle_timeout).min();
        if next.is_none() {
            pool.sweeping.store(false, Ordering::Release);
        }
        next
    }
}

impl Drop for IdleSweeper {
    /// The executor may shut down before the task finishes.
    fn drop(&mut self) {
        if let Some(pool) = self.0.upgrade() {
            pool.sweeping.store(false, Ordering::Release);
        }
    }
}

/// A connection for one operation. Dropping it without `release` closes it and cancels its running statement.
pub(crate) struct PooledConnection {
    /// The connection.
    pub(crate) connection: SqlConnection,
    pool: Arc<ConnectionPool>,
    _permit: OwnedSemaphorePermit,
}

impl PooledConnection {
    /// Returns the database.
    pub(crate) fn target(&self) -> &DatabaseTarget {
        &self.pool.target
    }

    /// Returns the connection to the pool.
    pub(crate) fn release(self) {
        self.pool.put(self.connection);
    }

    /// Closes the idle connections of the pool if `failure` shows that they lead to a read-only server.
    pub(crate) fn report_failure(&self, failure: &SqlFailure) {
        if failure.is_from_read_only_server() {
            self.pool.idle().clear();
        }
    }
}
