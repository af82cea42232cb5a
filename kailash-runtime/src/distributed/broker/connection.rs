//! Connections to Redis: non-blocking commands share one, and each blocking reader has a dedicated one.

use std::time::Duration;

use kailash_core::Result;
use redis::{AsyncConnectionConfig, Client, Pipeline, Value as Reply, aio::MultiplexedConnection};

use super::{error::unavailable, info, redis_error, server_error};

/// The response timeout of a non-blocking command.
pub(in super::super) const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// The response timeout of a blocking command. Must exceed the longest `BLOCK` time of any caller.
const BLOCKING_COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// A connection for blocking reads. It connects on first use and reconnects after a failure.
pub(in super::super) struct DedicatedConnection {
    client: Client,
    current: Option<MultiplexedConnection>,
}

impl DedicatedConnection {
    pub(super) fn new(client: Client) -> Self {
        Self { client, current: None }
    }

    /// Sends commands, of which the last may block, and returns one reply per command.
    ///
    /// # Errors
    /// As [`super::Broker::query`].
    pub(in super::super) async fn query(&mut self, commands: &Pipeline) -> Result<Vec<Reply>> {
        let connection = match &mut self.current {
            Some(connection) => connection,
            None => self.current.insert(connect(&self.client, BLOCKING_COMMAND_TIMEOUT).await?),
        };
        let result = send(connection, commands).await;
        if result.is_err() {
            self.current = None;
        }
        result
    }

    /// Sends one blocking read, and returns its reply.
    ///
    /// A former primary still serves reads, but may get no new data. So after a read that timed out, a connection to a
    /// replica is closed, and the next read resolves the address again.
    ///
    /// # Errors
    /// As [`super::Broker::query`], or an error reply to the read.
    pub(in super::super) async fn read(&mut self, read: &Pipeline) -> Result<Reply> {
        let reply = self.query(read).await?.pop().unwrap_or(Reply::Nil);
        if let Some(error) = server_error(&reply) {
            return Err(error);
        }
        if reply == Reply::Nil {
            let mut role = redis::pipe();
            role.cmd("INFO").arg("replication");
            if self.query(&role).await?.iter().any(info::is_replica) {
                self.current = None;
            }
        }
        Ok(reply)
    }

    /// Whether the next commands need a new connection.
    pub(in super::super) fn is_lost(&self) -> bool {
        self.current.is_none()
    }
}

/// Opens a connection with the response timeout `timeout`.
pub(super) async fn connect(client: &Client, timeout: Duration) -> Result<MultiplexedConnection> {
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(Some(CONNECT_TIMEOUT))
        .set_response_timeout(Some(timeout));
    let connected = client.get_multiplexed_async_connection_with_config(&config).await;
    connected.map_err(|error| redis_error(&error))
}

/// Sends `commands` and returns one reply per command. A rejected command yields an error reply.
///
/// # Errors
/// The connection is lost, or its server is loading or not the primary. In each case the connection must not be reused.
pub(crate) async fn send(connection: &mut MultiplexedConnection, commands: &Pipeline) -> Result<Vec<Reply>> {
    let replies = exchange(connection, commands).await?;
    replies.iter().find_map(unavailable).map_or(Ok(replies), Err)
}

/// Sends `commands` and returns their replies, including error replies of any kind.
pub(super) async fn exchange(
    connection: &mut MultiplexedConnection,
    commands: &Pipeline,
) -> Result<Vec<Reply>> {
    let replies = connection.send_packed_commands(commands, 0, commands.len()).await;
    replies.map_err(|error| redis_error(&error))
}
