//! The connection pools of a host, shared by all nodes that use the same database.

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex, MutexGuard},
};

use kailash_core::{
    Error, ErrorKind, Result,
    locks::MutexExt,
    node::{Body, Context},
};
use kailash_nodes_kit::policy::{
    FileAccess,
    database::{DatabaseLocation, database_file},
};
use tokio::time::Instant;

use crate::{address::Address, connection::DatabaseTarget, pool::ConnectionPool};

/// The maximum number of pools of a host.
const MAX_POOLS: usize = 64;

/// A handle to the connection pools of a host. A pool is created for the first statement on its database, or during
/// warm-up.
#[derive(Clone, Default)]
pub struct SqlPools(Arc<Mutex<HashMap<blake3::Hash, PoolEntry>>>);

struct PoolEntry {
    pool: Arc<ConnectionPool>,
    last_used: Instant,
}

impl fmt::Debug for SqlPools {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqlPools").field("databases", &self.entries().len()).finish()
    }
}

impl SqlPools {
    /// Returns the pool for `config`, and creates it if necessary.
    ///
    /// # Errors
    /// An invalid or unresolvable address; kind `Limit`, code `sql.pools`.
    pub(crate) async fn get(&self, config: &PoolConfig, cx: &Context) -> Result<Arc<ConnectionPool>> {
        if let Address::Secret(secret) = &config.address {
            config.files.policy.check_secret(secret)?;
        }
        let location = DatabaseLocation::parse(&config.address.resolve(cx).await?)?;
        let (key, path) = pool_key(&location, config.size, config.read_only, &config.files)?;
        if let Some(pool) = self.find(key) {
            return Ok(pool);
        }
        let read_only = config.read_only;
        let policy = config.files.policy.clone();
        let target = cx.blocking(move || DatabaseTarget::new(&location, path, read_only, policy)).await?;
        self.insert(key, target, config.size)
    }

    /// Returns the pool `key`, if it exists.
    pub(crate) fn find(&self, key: blake3::Hash) -> Option<Arc<ConnectionPool>> {
        let mut entries = self.entries();
        let entry = entries.get_mut(&key)?;
        entry.last_used = Instant::now();
        Some(Arc::clone(&entry.pool))
    }

    /// Creates the pool `key`, unless another task was faster, and returns it.
    ///
    /// # Errors
    /// Kind `Limit`, code `sql.pools`.
    pub(crate) fn insert(
        &self,
        key: blake3::Hash,
        target: DatabaseTarget,
        size: usize,
    ) -> Result<Arc<ConnectionPool>> {
        let mut entries = self.entries();
        if !entries.contains_key(&key) && entries.len() >= MAX_POOLS {
            evict_idle_pool(&mut entries)?;
        }
        let entry = entries.entry(key).or_insert_with(|| PoolEntry {
            pool: Arc::new(ConnectionPool::new(target, size)),
            last_used: Instant::now(),
        });
        Ok(Arc::clone(&entry.pool))
    }

    /// Adds a warm-up to `body` that opens a connection before the first statement.
    pub(crate) fn with_warmup(&self, config: &PoolConfig, body: Body) -> Body {
        let pools = self.clone();
        let config = config.clone();
        let body = self.with_server_check(&config, body);
        body.with_warmup(config.warmup_label(), move |cx| {
            let pools = pools.clone();
            let config = config.clone();
            async move { pools.get(&config, &cx).await?.warm(&cx).await }
        })
    }

    /// Lets a flow watch the server of `config`.
    fn with_server_check(&self, config: &PoolConfig, body: Body) -> Body {
        let pools = self.clone();
        let config = config.clone();
        body.with_peer_check(move |cx| {
            let pools = pools.clone();
            let config = config.clone();
            async move { pools.get(&config, &cx).await?.check().await }
        })
    }

    fn entries(&self) -> MutexGuard<'_, HashMap<blake3::Hash, PoolEntry>> {
        self.0.locked()
    }
}

/// Evicts the pool that has been idle longest.
fn evict_idle_pool(entries: &mut HashMap<blake3::Hash, PoolEntry>) -> Result<()> {
    let idle = entries
        .iter()
        .filter(|(_, entry)| Arc::strong_count(&entry.pool) == 1 && !entry.pool.holds_memory_database());
    let oldest = idle.min_by_key(|(_, entry)| entry.last_used).map(|(key, _)| *key);
    let oldest = oldest.ok_or_else(|| {
        Error::new(ErrorKind::Limit, "sql.pools", format!("{MAX_POOLS} databases are already in use"))
            .with_fixed_limit("use fewer databases at a time")
    })?;
    entries.remove(&oldest);
    Ok(())
}

/// The settings that identify a pool.
#[derive(Clone, Debug)]
pub(crate) struct PoolConfig {
    /// The database.
    pub(crate) address: Address,
    /// The base of relative paths, and the node policy.
    pub(crate) files: FileAccess,
    /// The maximum number of connections.
    pub(crate) size: usize,
    /// Whether a file is opened read-only.
    pub(crate) read_only: bool,
}

impl PoolConfig {
    /// Returns the name of one connection for warm-up. The name differs between pools.
    fn warmup_label(&self) -> String {
        let read_only = if self.read_only { "read-only " } else { "" };
        format!("1 of at most {} {read_only}connections to {}", self.size, self.address.display_name())
    }
}

/// Returns the key of a pool and the path of its file. The key is a hash, so that the map holds no password.
pub(crate) fn pool_key(
    location: &DatabaseLocation,
    size: usize,
    read_only: bool,
    files: &FileAccess,
) -> Result<(blake3::Hash, std::path::PathBuf)> {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&size.to_le_bytes());
    // The host's own pool has no policy, so a confined node must not get its connections.
    hasher.update(&[u8::from(files.policy.settings().is_some())]);
    let path = match location {
        DatabaseLocation::Memory => {
            hasher.update(b"memory");
            std::path::PathBuf::new()
        }
        DatabaseLocation::File(path) => {
            let path = database_file(path, read_only, files)?;
            hasher.update(if read_only { b"read" } else { b"file" });
            hasher.update(path.as_os_str().as_encoded_bytes());
            path
        }
        DatabaseLocation::Postgres(text) | DatabaseLocation::MySql(text) => {
            hasher.update(b"server");
            hasher.update(text.as_bytes());
            std::path::PathBuf::new()
        }
    };
    Ok((hasher.finalize(), path))
}
