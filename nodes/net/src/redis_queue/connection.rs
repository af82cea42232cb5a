//! Connections to Redis, within the node policy.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use kailash_core::{
    Error, Result,
    node::{BoxFuture, Context},
};
use kailash_nodes_kit::{policy::FileAccess, secret::SecretRef};
use redis::{
    AsyncConnectionConfig, FromRedisValue, Pipeline, RedisConnectionInfo, RedisError,
    aio::MultiplexedConnection,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::timeout,
};

use super::limited_replies::LimitedReplies;
use crate::{gateway::task::OwnedTask, server_access::ServerAccess};

/// The wait for a connection or an answer.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(super) struct RedisServer {
    access: ServerAccess,
    settings: RedisConnectionInfo,
}

#[derive(Clone)]
pub(super) struct RedisServers {
    pub(super) queue: RedisServer,
    /// The second server of a dual broker.
    pub(super) frames: Option<RedisServer>,
}

pub(super) struct RedisConnections {
    pub(super) queue: RedisConnection,
    pub(super) frames: Option<RedisConnection>,
}

impl RedisServers {
    pub(super) async fn connect(&self, cx: &Context) -> Result<RedisConnections> {
        let frames = match &self.frames {
            Some(server) => Some(server.connect(cx).await?),
            None => None,
        };
        Ok(RedisConnections { queue: self.queue.connect(cx).await?, frames })
    }
}

impl RedisServer {
    pub(super) fn new(
        url: &str,
        username: Option<String>,
        password: Option<SecretRef>,
        ca_file: Option<&str>,
        access: &FileAccess,
    ) -> Result<Self> {
        let access = ServerAccess::new(url, [("redis", 6379), ("rediss", 6379)], password, ca_file, access)?;
        let database = match access.url.path().trim_matches('/') {
            "" => 0,
            number => number
                .parse()
                .map_err(|_| Error::invalid("server.url", "the path must be the number of a database"))?,
        };
        let settings =
            username.into_iter().fold(RedisConnectionInfo::default(), RedisConnectionInfo::set_username);
        Ok(Self { access, settings: settings.set_db(database) })
    }

    async fn connect(&self, cx: &Context) -> Result<RedisConnection> {
        let settings = self
            .access
            .password(cx)
            .await?
            .into_iter()
            .fold(self.settings.clone(), RedisConnectionInfo::set_password);
        let connect = async {
            let stream = self.access.connect().await?;
            match self.access.url.scheme() {
                "rediss" => self.greet(self.access.secure(stream, cx).await?, &settings, cx).await,
                _ => self.greet(stream, &settings, cx).await,
            }
        };
        timeout(TIMEOUT, Box::pin(connect))
            .await
            .unwrap_or_else(|_| Err(self.access.unreachable(&"no answer")))
    }

    async fn greet(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        settings: &RedisConnectionInfo,
        cx: &Context,
    ) -> Result<RedisConnection> {
        let errors = ErrorSource { access: self.access.clone(), refusal: Arc::default() };
        let stream = LimitedReplies::new(stream, cx.reservation("the reply"), Arc::clone(&errors.refusal));

        let config = AsyncConnectionConfig::new().set_response_timeout(Some(TIMEOUT));
        let opened = MultiplexedConnection::new_with_config(settings, stream, config).await;
        let (connection, driver) = opened.map_err(|error| errors.convert(&error))?;
        let driver = OwnedTask::spawn(async move {
            driver.await;
            true
        });
        Ok(RedisConnection { connection, errors, _driver: driver })
    }
}

pub(super) struct RedisConnection {
    connection: MultiplexedConnection,
    errors: ErrorSource,
    _driver: OwnedTask,
}

impl RedisConnection {
    pub(super) async fn query<T: FromRedisValue>(&mut self, commands: &Pipeline) -> Result<T> {
        commands.query_async(&mut self.connection).await.map_err(|error| self.errors.convert(&error))
    }

    /// Like [`Self::query`], for a caller that keeps the future while it does something else.
    pub(super) fn start_query<T: FromRedisValue>(&self, commands: Pipeline) -> BoxFuture<'static, Result<T>> {
        let mut connection = self.connection.clone();
        let errors = self.errors.clone();
        Box::pin(async move {
            commands.query_async(&mut connection).await.map_err(|error| errors.convert(&error))
        })
    }
}

/// What the errors of one connection are made from.
#[derive(Clone)]
struct ErrorSource {
    access: ServerAccess,
    /// Set once a reply has exceeded the budget of memory.
    refusal: Arc<OnceLock<Error>>,
}

impl ErrorSource {
    /// Whatever an operator can repair at the server counts as temporary, so that a flow keeps its items.
    fn convert(&self, error: &RedisError) -> Error {
        if let Some(refusal) = self.refusal.get() {
            return self.access.unreachable(refusal).with_hint(refusal.hint().unwrap_or_default());
        }

        let cause = error.to_string();
        if cause.contains("WRONGTYPE") {
            return Error::invalid(
                "redis.kind",
                format!("the key at {} has another data type", self.access.url),
            )
            .with_hint("set `kind` to `stream` or `list`, or use another `key`");
        }
        self.access.unreachable(&cause)
    }
}
