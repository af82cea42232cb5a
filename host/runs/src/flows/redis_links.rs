//! Carries flow links over a shared Redis, for hosts that cannot reach each other.

use std::{io, sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{Result, Text};
use kailash_host_base::config::DistributedSection;
use kailash_runtime::{FlowControl, LinkTransport, PeerConnector, RedisSockets, task};
use tokio::sync::OnceCell;

/// The delay before the next attempt after a Redis error.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// How the connections to a Redis are protected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RedisSecurity {
    Plain,
    Tls,
}

/// The connections of one flow over Redis.
pub(super) struct RedisPeers {
    server: DistributedSection,
    /// The prefix of the flow's keys. It is derived from the secret, so a client without the secret must scan for it.
    prefix: String,
    sockets: OnceCell<RedisSockets>,
}

impl RedisPeers {
    pub(super) fn new(server: &DistributedSection, secret: &str) -> Self {
        let flow = blake3::hash(secret.as_bytes()).to_hex();
        let prefix = format!("{}:flow:{}", server.prefix, &flow[..32]);
        Self { server: server.clone(), prefix, sockets: OnceCell::new() }
    }

    /// Returns the protection of the Redis that the config names, or `None` if it names none.
    pub(super) fn configured(server: &DistributedSection) -> Option<RedisSecurity> {
        let secrets = std::iter::once(&server.redis).chain(&server.payload);
        let urls =
            secrets.map(|url| url.read_address_blocking("broker.none").ok()).collect::<Option<Vec<_>>>()?;
        let is_encrypted = urls.iter().all(|url| url.starts_with("rediss://"));
        Some(if is_encrypted { RedisSecurity::Tls } else { RedisSecurity::Plain })
    }

    async fn sockets(&self) -> Result<&RedisSockets> {
        let connect = || async {
            let control = self.server.redis.read_address_blocking("broker.none")?;
            let payload = self
                .server
                .payload
                .as_ref()
                .map(|url| url.read_address_blocking("broker.none"))
                .transpose()?;
            RedisSockets::connect(&control, payload.as_deref(), &self.prefix).await
        };
        self.sockets.get_or_try_init(connect).await
    }

    /// Serves the outgoing links of `node` to other hosts, until the future is dropped.
    pub(super) async fn serve(self: Arc<Self>, node: Text, control: FlowControl) {
        for attempt in 1_u64.. {
            if let Err(error) = self.listen(&node, &control).await
                && attempt.is_power_of_two()
            {
                tracing::warn!(
                    target: "kailash::host::flows::redis_links",
                    %node,
                    %error,
                    "other hosts cannot reach a node over Redis"
                );
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn listen(&self, node: &str, control: &FlowControl) -> Result<()> {
        let mut listener = self.sockets().await?.listen(node);
        loop {
            let connection = listener.accept().await?;
            let control = control.clone();
            task::spawn(async move {
                if let Err(error) = control.serve(connection).await {
                    tracing::debug!(
                        target: "kailash::host::flows::redis_links",
                        %error,
                        "a link connection to another host failed"
                    );
                }
            });
        }
    }
}

#[async_trait]
impl PeerConnector for RedisPeers {
    async fn reach(&self, node: &str) -> io::Result<Box<dyn LinkTransport>> {
        self.sockets().await.map_err(io::Error::other)?.reach(node).await
    }
}
