//! The Redis client of the distributed runtime: connections, key names and commands.

mod blobs;
mod connection;
mod entries;
mod error;
mod follower;
mod info;
mod scripts;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kailash_core::{Error, ErrorKind, Result, Retry, exec::Priority};
use redis::{IntoConnectionInfo, Pipeline, ProtocolVersion, Value as Reply, aio::MultiplexedConnection};
use tokio::sync::Mutex;

pub(super) use self::{
    blobs::RedisBlobStore,
    connection::{COMMAND_TIMEOUT, DedicatedConnection},
    entries::entries,
    error::{server_error, unavailable},
    follower::StreamFollower,
    info::is_replica,
    scripts::{
        ADD_ONCE, COMPLETE_TASKS, FETCH_TASKS, RECLAIM_TASKS, RELEASE_TASKS, REMOVE_CONSUMERS, RENEW_LEASES,
        START_ONCE, WITHDRAW_TASK,
    },
};
pub(crate) use self::{
    connection::send,
    entries::{StreamEntry, streams, text},
    error::{check_replies, redis_error},
};

/// The oldest Redis release that drops pending entries of deleted messages when they are claimed.
const MIN_REDIS_MAJOR: u32 = 7;

/// The delay before retrying an unreachable or full broker.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The shortest time between two warnings that the server cannot act as the primary.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// The consumer group of every queue.
pub(super) const GROUP: &str = "workers";
/// The consumer that owns released tasks. No worker uses this name.
pub(super) const RELEASED_CONSUMER: &str = "nobody";

/// A Redis server and the prefix of all keys there. Clones share a connection.
#[derive(Clone)]
pub(crate) struct Broker(Arc<Inner>);

struct Inner {
    client: redis::Client,
    prefix: String,
    /// The connection for all non-blocking commands.
    shared: Mutex<Option<MultiplexedConnection>>,
    /// The time of the last warning that the server cannot act as the primary.
    last_warning: Mutex<Option<Instant>>,
}

impl Broker {
    fn new(client: redis::Client, prefix: &str) -> Self {
        let shared = Mutex::default();
        let last_warning = Mutex::default();
        Self(Arc::new(Inner { client, prefix: prefix.into(), shared, last_warning }))
    }

    /// Connects to the server at `url` and checks its version and eviction policy.
    ///
    /// # Errors
    /// Kind `Invalid`, code `broker.url`; kind `Denied`, code `broker.denied`; kind `Unavailable`, codes
    /// `broker.unreachable` and `broker.too_old`.
    pub(crate) async fn connect(url: &str, prefix: &str) -> Result<Self> {
        let broker = Self::new(client(url)?, prefix);
        let mut sections = redis::pipe();
        sections.cmd("INFO").arg("server").cmd("INFO").arg("memory");
        let replies = broker.query(&sections).await?;
        if let Some(error) = replies.first().and_then(server_error) {
            return Err(error);
        }
        if let Some(policy) = replies.last().and_then(info::eviction_policy) {
            tracing::warn!(
                policy,
                "Redis evicts keys when it is full, which loses tasks and results: set `maxmemory-policy noeviction`"
            );
        }
        let version = replies.first().and_then(|server| info::field(server, "redis_version"));
        let version = version.ok_or_else(|| Error::internal("Redis did not report its version"))?;
        let major = version.split('.').next().and_then(|major| major.parse::<u32>().ok());
        if major.is_some_and(|major| major >= MIN_REDIS_MAJOR) {
            return Ok(broker);
        }
        let message = format!("Redis {version} is too old: {MIN_REDIS_MAJOR}.0 or Valkey is needed");
        Err(Error::new(ErrorKind::Unavailable, "broker.too_old", message).with_retry(Retry::Never))
    }

    /// Returns a broker for the same server and prefix that has a separate shared connection.
    pub(crate) fn with_separate_connection(&self) -> Self {
        Self::new(self.0.client.clone(), &self.0.prefix)
    }

    /// Returns a broker for the same server and prefix whose connection sets `TCP_NODELAY`.
    ///
    /// # Errors
    /// As [`Broker::connect`].
    pub(crate) fn with_nodelay(&self) -> Result<Self> {
        let address = self.0.client.get_connection_info();
        let settings = address.tcp_settings().clone().set_nodelay(true);
        let client = redis::Client::open(address.clone().set_tcp_settings(settings));
        let client = client.map_err(|error| redis_error(&error))?;
        Ok(Self::new(client, &self.0.prefix))
    }

    /// Returns the full Redis key for `name`.
    pub(crate) fn key(&self, kind: &str, name: &str) -> String {
        format!("{}:{kind}:{name}", self.0.prefix)
    }

    /// Returns the task streams of a queue, by priority.
    pub(super) fn streams(&self, queue: &str) -> [String; 3] {
        Priority::ALL.map(|priority| match priority {
            // Queue names cannot contain a colon.
            Priority::High | Priority::Low => self.key("queue", &format!("{queue}:{priority}")),
            Priority::Normal => self.key("queue", queue),
        })
    }

    /// Returns the queue and the priority that a stream belongs to.
    pub(super) fn queue_of<'s>(&self, stream: &'s str) -> (&'s str, Priority) {
        let queue = stream.strip_prefix(&self.key("queue", "")).unwrap_or(stream);
        let (queue, priority) = queue.split_once(':').unwrap_or((queue, ""));
        (queue, Priority::named(priority).unwrap_or_default())
    }

    /// Returns the key of the stream of warmup tasks, which only `worker` reads.
    pub(super) fn warmups_key(&self, worker: &str) -> String {
        self.key("warmups", worker)
    }

    /// Returns whether `stream` holds the warmup tasks of a worker, and so belongs to no queue.
    pub(super) fn is_for_warmups(&self, stream: &str) -> bool {
        stream.starts_with(&self.warmups_key(""))
    }

    /// Returns the key that stores the rate limit of a queue.
    pub(super) fn limit_key(&self, queue: &str) -> String {
        self.key("limit", queue)
    }

    /// Returns the key of the stream that announces cancelled calls.
    pub(super) fn cancellations_key(&self) -> String {
        self.key("calls", "given-up")
    }

    /// Returns the shared connection, and connects if there is none.
    ///
    /// # Errors
    /// As [`Broker::query`]. No command was sent in that case.
    pub(crate) async fn shared_connection(&self) -> Result<MultiplexedConnection> {
        let mut shared = self.0.shared.lock().await;
        match &*shared {
            Some(connection) => Ok(connection.clone()),
            None => Ok(shared.insert(connection::connect(&self.0.client, COMMAND_TIMEOUT).await?).clone()),
        }
    }

    /// Sends non-blocking commands and returns one reply per command. Error replies are included.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `broker.unreachable`; kind `Denied`, code `broker.denied`.
    pub(crate) async fn query(&self, commands: &Pipeline) -> Result<Vec<Reply>> {
        let replies = self.exchange(commands).await?;
        replies.iter().find_map(unavailable).map_or(Ok(replies), Err)
    }

    /// [`Broker::query`] for a caller that must know which commands were executed. Errors from a server that is loading
    /// or not the primary are returned as replies too.
    ///
    /// # Errors
    /// As [`Broker::query`]. The commands may have been executed even so.
    pub(super) async fn exchange(&self, commands: &Pipeline) -> Result<Vec<Reply>> {
        let replies = connection::exchange(&mut self.shared_connection().await?, commands).await;
        let not_primary = replies.iter().flatten().find_map(unavailable);
        if replies.is_err() || not_primary.is_some() {
            self.reset_shared().await;
        }
        if let Some(error) = not_primary {
            let mut last_warning = self.0.last_warning.lock().await;
            if last_warning.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
                *last_warning = Some(Instant::now());
                tracing::warn!(%error, "connecting to Redis again until it accepts writes");
            }
        }
        replies
    }

    /// Drops the shared connection, so that the next command reconnects.
    pub(super) async fn reset_shared(&self) {
        *self.0.shared.lock().await = None;
    }

    /// [`Broker::query`] for commands that must succeed before the caller can continue. Retries while the broker is
    /// unreachable or full.
    ///
    /// # Errors
    /// The first error that a retry cannot fix.
    pub(super) async fn query_with_retry(&self, commands: &Pipeline) -> Result<Vec<Reply>> {
        loop {
            match self.query(commands).await.and_then(check_replies) {
                Err(error) if error.retry() != Retry::Never => {
                    tracing::debug!(%error, "broker command failed; retrying");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                result => return result,
            }
        }
    }

    /// Returns a dedicated connection for blocking reads.
    pub(super) fn dedicated_connection(&self) -> DedicatedConnection {
        DedicatedConnection::new(self.0.client.clone())
    }
}

/// Returns a client for `url`. It always uses RESP2, whatever the URL specifies, because RESP3 replies have other
/// shapes.
fn client(url: &str) -> Result<redis::Client> {
    let client = url.into_connection_info().and_then(|address| {
        let settings = address.redis_settings().clone().set_protocol(ProtocolVersion::RESP2);
        redis::Client::open(address.set_redis_settings(settings))
    });
    client.map_err(|error| Error::invalid("broker.url", format!("invalid Redis URL: {error}")))
}
