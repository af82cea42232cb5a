//! The `web` interface: a page for people, and images and JSON for programs, over HTTP/1.
//!
//! ```text
//! item ──> StreamChannel ──newest──> /streams/NAME, /streams/NAME/video
//!                        └──each───> /streams/NAME/events, /events ──> the page at /
//! ```
//! Viewers never delay items, however many or slow they are.

mod channel;
mod events;
pub(crate) mod guard;
mod image;
mod json;
mod page;
mod rate_meter;
mod routes;
pub(crate) mod server;
#[cfg(test)]
mod tests;
mod video;

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{Result, node::Item};
use kailash_nodes_kit::secret::SecretRef;
pub(crate) use kailash_nodes_kit::server::problem;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use self::{channel::StreamChannel, guard::RequestGuard, routes::WebState};
use super::{interface::Interface, node::Gateway};

/// The maximum number of concurrent connections. A further one evicts an idle connection, or waits.
const MAX_CONNECTIONS: usize = 256;

/// The `web` interface with its listening socket.
pub(super) struct WebInterface {
    listener: TcpListener,
    token: Option<SecretRef>,
    channels: Arc<[StreamChannel]>,
}

impl WebInterface {
    /// Binds the address of `gateway`.
    ///
    /// # Errors
    /// As [`server::bind`].
    pub(super) fn open(gateway: &Gateway) -> Result<Self> {
        let (address, listener) = server::bind(gateway.listen)?;
        tracing::info!(
            target: "kailash_nodes::gateway::web",
            url = %format_args!("http://{address}/"),
            "gateway is listening"
        );
        let channels = gateway.streams.iter().cloned().map(StreamChannel::new).collect();
        Ok(Self { listener, token: gateway.token.clone(), channels })
    }
}

#[async_trait]
impl Interface for WebInterface {
    async fn on_item(&self, stream: &str, item: &Item) -> Result<()> {
        if let Some(channel) = self.channels.iter().find(|channel| channel.name == stream) {
            channel.publish(item);
        }
        Ok(())
    }

    async fn run(&self) -> Result<()> {
        let guard = RequestGuard::new(self.token.clone()).await?;
        let shutdown = CancellationToken::new();
        // Dropping the gateway drops this guard, which ends the streams of all viewers.
        let _shutdown_guard = shutdown.clone().drop_guard();
        let routes = routes::routes(WebState::new(Arc::clone(&self.channels), shutdown.clone()), guard);
        server::serve(&self.listener, routes, shutdown, MAX_CONNECTIONS).await;
        Ok(())
    }
}
