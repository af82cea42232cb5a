//! Connections to Redis: one is shared by all who are answered at once, whoever waits has one of its own.

use std::time::Duration;

use kailash_core::Result;
use redis::{AsyncConnectionConfig, Client, Pipeline, Value as Reply, aio::MultiplexedConnection};

use super::{error::unavailable, info, redis_error, refusal};

/// How long a command may take that is answered at once.
pub(in super::super) const LIMIT: Duration = Duration::from_secs(10);
/// How long one may take whose sender waits for something: more than anybody waits at a time.
const WAITS: Duration = Duration::from_secs(10);
/// How long making a connection may take.
const CONNECT: Duration = Duration::from_secs(3);

/// A connection that is made when it is needed and again after it was lost.
pub(in super::super) struct Connection {
    client: Client,
    made: Option<MultiplexedConnection>,
}

impl Connection {
    pub(super) fn new(client: Client) -> Self {
        Self { client, made: None }
    }

    /// Sends commands, of which the last may wait for as long as it says; what each is answered.
    ///
    /// # Errors
    /// As [`super::Broker::ask`].
    pub(in super::super) async fn ask(&mut self, commands: &Pipeline) -> Result<Vec<Reply>> {
        let connection = match &mut self.made {
            Some(connection) => connection,
            None => self.made.insert(connect(&self.client, WAITS).await?),
        };
        let answered = send(connection, commands).await;
        if answered.is_err() {
            self.made = None;
        }
        answered
    }

    /// Sends one blocking read, and returns its reply.
    ///
    /// A former primary still answers reads, but may get no new data. So after a read that timed out, a connection to a
    /// replica is closed, and the next read resolves the address again.
    ///
    /// # Errors
    /// As [`super::Broker::ask`]; a refusal of the read.
    pub(in super::super) async fn read(&mut self, read: &Pipeline) -> Result<Reply> {
        let reply = self.ask(read).await?.pop().unwrap_or(Reply::Nil);
        if let Some(refused) = refusal(&reply) {
            return Err(refused);
        }
        if reply == Reply::Nil {
            let mut role = redis::pipe();
            role.cmd("INFO").arg("replication");
            if self.ask(&role).await?.iter().any(info::is_replica) {
                self.made = None;
            }
        }
        Ok(reply)
    }

    /// Whether the next commands need a new connection.
    pub(in super::super) fn is_lost(&self) -> bool {
        self.made.is_none()
    }
}

/// Makes a connection whose commands may take as long as `limit`.
pub(super) async fn connect(client: &Client, limit: Duration) -> Result<MultiplexedConnection> {
    let config =
        AsyncConnectionConfig::new().set_connection_timeout(Some(CONNECT)).set_response_timeout(Some(limit));
    let made = client.get_multiplexed_async_connection_with_config(&config).await;
    made.map_err(|error| redis_error(&error))
}

/// What each of `commands` is answered. A refusal stands in its place.
///
/// # Errors
/// The connection is lost, or its server is loading or not the primary. In each case the connection must not be reused.
pub(crate) async fn send(connection: &mut MultiplexedConnection, commands: &Pipeline) -> Result<Vec<Reply>> {
    let replies = exchange(connection, commands).await?;
    replies.iter().find_map(unavailable).map_or(Ok(replies), Err)
}

/// The replies to `commands`, with refusals of any kind.
pub(super) async fn exchange(
    connection: &mut MultiplexedConnection,
    commands: &Pipeline,
) -> Result<Vec<Reply>> {
    let replies = connection.send_packed_commands(commands, 0, commands.len()).await;
    replies.map_err(|error| redis_error(&error))
}
