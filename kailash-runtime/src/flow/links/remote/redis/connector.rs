//! Opens connections between the processes of a flow through Redis.

use std::io;

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result, RunId};

use super::{
    chunk::KEY_TTL_SECS,
    endpoint::{EndpointRole, RedisEndpoint},
    listener::RedisListener,
};
use crate::{
    distributed::broker::{Broker, check_replies},
    flow::links::remote::{LinkTransport, PeerConnector},
};

/// Connects the processes of a flow through Redis (7.0 or newer) or Valkey, when they cannot connect directly. Any
/// client of the server can read the links, so restrict access to it.
#[derive(Clone)]
pub struct RedisSockets {
    /// The server that carries connection requests.
    control: Broker,
    /// The server that carries the chunks.
    payload: Broker,
}

impl RedisSockets {
    /// Connects to the server at the URL `control`. Link data uses the server at `payload`, if there is one. All keys
    /// start with `prefix`, as those of a [`Route`](crate::Route) do. Each flow needs its own prefix, such as
    /// `kailash:NAME`.
    ///
    /// # Errors
    /// Kind `Invalid`, code `broker.url`; kind `Denied`, code `broker.denied`; kind `Unavailable`, codes `broker.unreachable` and
    /// `broker.too_old`.
    pub async fn connect(control: &str, payload: Option<&str>, prefix: &str) -> Result<Self> {
        let control_broker = Broker::connect(control, prefix).await?.with_nodelay()?;
        let payload_broker = match payload {
            Some(url) => Broker::connect(url, prefix).await?.with_nodelay()?,
            None => control_broker.clone(),
        };
        Ok(Self { control: control_broker, payload: payload_broker })
    }

    /// Listens for the processes downstream of `node`.
    #[must_use]
    pub fn listen(&self, node: &str) -> RedisListener {
        RedisListener::new(
            self.control.with_separate_connection(),
            self.request_list(node),
            self.payload.clone(),
        )
    }

    /// Returns the key of the list of connection requests for `node`.
    fn request_list(&self, node: &str) -> String {
        self.control.key("reach", node)
    }

    /// Requests a connection to the process that runs `node`, and waits until it accepts.
    async fn dial(&self, node: &str) -> Result<Box<dyn LinkTransport>> {
        let id = RunId::generate().to_string();
        let list = self.request_list(node);
        let mut endpoint = RedisEndpoint::open(&self.payload, &id, EndpointRole::Client).await?;
        let mut request = redis::pipe();
        request.cmd("RPUSH").arg(&list).arg(&id);
        request.cmd("EXPIRE").arg(&list).arg(KEY_TTL_SECS);
        check_replies(self.control.query(&request).await?)?;
        if endpoint.wait_for_peer().await? {
            return Ok(endpoint.into_transport());
        }
        let mut withdraw = redis::pipe();
        withdraw.cmd("LREM").arg(&list).arg(1).arg(&id);
        self.control.query(&withdraw).await?;
        Err(Error::new(
            ErrorKind::Unavailable,
            "link.away",
            format!("no process accepts connections for node `{node}`"),
        ))
    }
}

#[async_trait]
impl PeerConnector for RedisSockets {
    async fn reach(&self, node: &str) -> io::Result<Box<dyn LinkTransport>> {
        self.dial(node).await.map_err(io::Error::other)
    }
}
