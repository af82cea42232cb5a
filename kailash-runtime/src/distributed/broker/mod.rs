//! Redis as the runtime uses it: where it is, what its keys are called, and how it is spoken to.

mod blobs;
mod connection;
mod entries;
mod error;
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
    blobs::Blobs,
    connection::{Connection, LIMIT},
    entries::entries,
    error::{refusal, unavailable},
    info::is_replica,
    scripts::{ADD_ONCE, ANSWER, BEGIN, CLAIM, FORGET, GIVE_BACK, RENEW, TAKE},
};
pub(crate) use self::{
    connection::send,
    entries::{Entry, streams, text},
    error::{accepted, redis_error},
};

/// The oldest release that forgets pending entries whose content is gone when they are claimed.
const OLDEST: u32 = 7;

/// How long until a broker that is away or full is asked again.
const AGAIN: Duration = Duration::from_millis(100);

/// The shortest time between two warnings that the server cannot act as the primary.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// The consumer group of every queue.
pub(super) const GROUP: &str = "workers";
/// Who holds there what was given back: no worker does.
pub(super) const NOBODY: &str = "nobody";

/// A Redis server and the prefix of everything that is kept there. Clones share a connection.
#[derive(Clone)]
pub(crate) struct Broker(Arc<Inner>);

struct Inner {
    client: redis::Client,
    prefix: String,
    /// For everything that is answered at once.
    shared: Mutex<Option<MultiplexedConnection>>,
    /// When it last warned that the server cannot act as the primary.
    warned: Mutex<Option<Instant>>,
}

impl Broker {
    fn new(client: redis::Client, prefix: &str) -> Self {
        let (shared, warned) = (Mutex::default(), Mutex::default());
        Self(Arc::new(Inner { client, prefix: prefix.into(), shared, warned }))
    }

    /// Finds the server at `url` and checks that it will do.
    ///
    /// # Errors
    /// Kind `Invalid`, code `broker.url`; kind `Denied`, code `broker.denied`; kind `Unavailable`, codes
    /// `broker.unreachable` and `broker.too_old`.
    pub(crate) async fn connect(url: &str, prefix: &str) -> Result<Self> {
        let broker = Self::new(client(url)?, prefix);
        let mut sections = redis::pipe();
        sections.cmd("INFO").arg("server").cmd("INFO").arg("memory");
        let replies = broker.ask(&sections).await?;
        if let Some(refused) = replies.first().and_then(refusal) {
            return Err(refused);
        }
        if let Some(policy) = replies.last().and_then(info::eviction_policy) {
            tracing::warn!(
                policy,
                "Redis evicts keys when it is full, which loses tasks and results: set `maxmemory-policy noeviction`"
            );
        }
        let version = replies.first().and_then(|server| info::field(server, "redis_version"));
        let version = version.ok_or_else(|| Error::internal("Redis does not tell its version"))?;
        let major = version.split('.').next().and_then(|major| major.parse::<u32>().ok());
        if major.is_some_and(|major| major >= OLDEST) {
            return Ok(broker);
        }
        let message = format!("Redis {version} is too old: {OLDEST}.0 or Valkey is needed");
        Err(Error::new(ErrorKind::Unavailable, "broker.too_old", message).with_retry(Retry::Never))
    }

    /// The same server and prefix, with a connection for others.
    pub(crate) fn beside(&self) -> Self {
        Self::new(self.0.client.clone(), &self.0.prefix)
    }

    /// The same server and prefix, with a connection on which nothing waits to be sent with more: `TCP_NODELAY`.
    ///
    /// # Errors
    /// As [`Broker::connect`].
    pub(crate) fn without_delay(&self) -> Result<Self> {
        let place = self.0.client.get_connection_info();
        let settings = place.tcp_settings().clone().set_nodelay(true);
        let client = redis::Client::open(place.clone().set_tcp_settings(settings));
        let client = client.map_err(|error| redis_error(&error))?;
        Ok(Self::new(client, &self.0.prefix))
    }

    /// What `name` is called there.
    pub(crate) fn key(&self, kind: &str, name: &str) -> String {
        format!("{}:{kind}:{name}", self.0.prefix)
    }

    /// The streams of a queue's tasks, by priority.
    pub(super) fn streams(&self, queue: &str) -> [String; 3] {
        Priority::ALL.map(|priority| match priority {
            // A name has no colon.
            Priority::High | Priority::Low => self.key("queue", &format!("{queue}:{priority}")),
            Priority::Normal => self.key("queue", queue),
        })
    }

    /// The queue that a stream is of, and how urgent the tasks there are.
    pub(super) fn queue_of<'s>(&self, stream: &'s str) -> (&'s str, Priority) {
        let queue = stream.strip_prefix(&self.key("queue", "")).unwrap_or(stream);
        let (queue, urgent) = queue.split_once(':').unwrap_or((queue, ""));
        (queue, Priority::named(urgent).unwrap_or_default())
    }

    /// Where the limit of a queue's rate is kept.
    pub(super) fn limit(&self, queue: &str) -> String {
        self.key("limit", queue)
    }

    /// The stream that tells of calls that nobody waits for any more.
    pub(super) fn given_up(&self) -> String {
        self.key("calls", "given-up")
    }

    /// The connection that is shared, which is made if there is none.
    ///
    /// # Errors
    /// As [`Broker::ask`]. Nothing was sent then.
    pub(crate) async fn reach(&self) -> Result<MultiplexedConnection> {
        let mut shared = self.0.shared.lock().await;
        match &*shared {
            Some(connection) => Ok(connection.clone()),
            None => Ok(shared.insert(connection::connect(&self.0.client, LIMIT).await?).clone()),
        }
    }

    /// Sends commands that are answered at once; what each is answered, a refusal among them.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `broker.unreachable`; kind `Denied`, code `broker.denied`.
    pub(crate) async fn ask(&self, commands: &Pipeline) -> Result<Vec<Reply>> {
        let replies = self.exchange(commands).await?;
        replies.iter().find_map(unavailable).map_or(Ok(replies), Err)
    }

    /// [`Broker::ask`] for a caller that must know which commands were executed: the refusals of a server that is loading
    /// or not the primary are replies, too.
    ///
    /// # Errors
    /// As [`Broker::ask`]. The commands may have been executed even so.
    pub(super) async fn exchange(&self, commands: &Pipeline) -> Result<Vec<Reply>> {
        let replies = connection::exchange(&mut self.reach().await?, commands).await;
        let refused = replies.iter().flatten().find_map(unavailable);
        if replies.is_err() || refused.is_some() {
            self.part().await;
        }
        if let Some(error) = refused {
            let mut warned = self.0.warned.lock().await;
            if warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
                *warned = Some(Instant::now());
                tracing::warn!(%error, "connecting to Redis again until it accepts writes");
            }
        }
        replies
    }

    /// Gives the shared connection up: the next command makes a new one.
    pub(super) async fn part(&self) {
        *self.0.shared.lock().await = None;
    }

    /// [`Broker::ask`] for what must be done before anything goes on: waits while the broker is away or full.
    ///
    /// # Errors
    /// The first refusal that waiting does not help.
    pub(super) async fn insist(&self, commands: &Pipeline) -> Result<Vec<Reply>> {
        loop {
            match self.ask(commands).await.and_then(accepted) {
                Err(error) if error.retry() != Retry::Never => {
                    tracing::debug!(%error, "something waits for the broker");
                    tokio::time::sleep(AGAIN).await;
                }
                answered => return answered,
            }
        }
    }

    /// A connection of its own, for somebody who waits there.
    pub(super) fn apart(&self) -> Connection {
        Connection::new(self.0.client.clone())
    }
}

/// A client for `url`. It speaks RESP2 whatever the address asks for: replies have other shapes in RESP3.
fn client(url: &str) -> Result<redis::Client> {
    let client = url.into_connection_info().and_then(|address| {
        let settings = address.redis_settings().clone().set_protocol(ProtocolVersion::RESP2);
        redis::Client::open(address.set_redis_settings(settings))
    });
    client.map_err(|error| Error::invalid("broker.url", format!("the address of Redis: {error}")))
}
