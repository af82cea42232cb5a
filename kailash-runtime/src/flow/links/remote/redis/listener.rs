//! Accepts connections over Redis for one node.

use std::time::Duration;

use kailash_core::{Result, Retry};
use redis::Value as Reply;

use super::endpoint::{EndpointRole, RedisEndpoint};
use crate::{
    distributed::broker::{Broker, check_replies, text},
    flow::links::remote::LinkTransport,
};

/// The timeout of one blocking pop.
const BLOCK_SECS: u64 = 5;

/// The delay before an unreachable Redis is retried.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Accepts connections from the processes downstream of a node.
pub struct RedisListener {
    /// A dedicated connection, because the listener blocks on it.
    control: Broker,
    /// The key of the list of connection requests.
    list: String,
    /// The server that carries the chunks.
    payload: Broker,
}

impl RedisListener {
    pub(super) fn new(control: Broker, list: String, payload: Broker) -> Self {
        Self { control, list, payload }
    }

    /// Waits for the next connection, and retries while Redis is unreachable. If this future is dropped, a client may
    /// have to reconnect.
    ///
    /// # Errors
    /// Kind `Denied`, code `broker.denied`.
    pub async fn accept(&mut self) -> Result<Box<dyn LinkTransport>> {
        loop {
            match self.try_accept().await {
                Ok(Some(endpoint)) => return Ok(endpoint.into_transport()),
                Ok(None) => {}
                Err(error) if error.retry() == Retry::Never => return Err(error),
                Err(error) => {
                    tracing::debug!(%error, "cannot read connection requests from Redis");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Pops a connection request, so that no other listener accepts it. Blocks for a limited time if there is none.
    async fn try_accept(&self) -> Result<Option<RedisEndpoint>> {
        let mut pop = redis::pipe();
        pop.cmd("BLPOP").arg(&self.list).arg(BLOCK_SECS);
        let Some(Reply::Array(popped)) = check_replies(self.control.query(&pop).await?)?.pop() else {
            return Ok(None);
        };
        let Some(id) = popped.last().and_then(text) else { return Ok(None) };
        RedisEndpoint::open(&self.payload, id, EndpointRole::Server).await.map(Some)
    }
}
