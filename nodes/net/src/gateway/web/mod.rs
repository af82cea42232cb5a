//! The `web` interface: a page for people, and images and JSON for programs, over HTTP/1.
//!
//! ```text
//! item ──> StreamChannel ──newest──> /streams/NAME, /streams/NAME/video, the routes of EdgeFlow
//!                        └──each───> /streams/NAME/events, /events ──> the page at /
//! ```
//! Viewers never delay items, however many or slow they are.

mod channel;
mod channels;
mod edgeflow;
mod events;
pub(crate) mod guard;
mod image;
mod json;
mod page;
mod routes;
pub(crate) mod server;
#[cfg(test)]
mod tests;
mod video;

use async_trait::async_trait;
use kailash_core::{Result, node::Item};
pub(crate) use kailash_nodes_kit::server::problem;
use kailash_nodes_kit::{frames::Frames, secret::SecretRef};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use self::{channels::StreamChannels, guard::RequestGuard, routes::WebState};
use super::{interface::Interface, node::Gateway};

/// The maximum number of concurrent connections. A further one evicts an idle connection, or waits.
const MAX_CONNECTIONS: usize = 256;

/// The `web` interface with its listening socket.
pub(super) struct WebInterface {
    listener: TcpListener,
    token: Option<SecretRef>,
    channels: StreamChannels,
    frames: Frames,
}

impl WebInterface {
    /// Binds the address of `gateway`.
    ///
    /// # Errors
    /// As [`server::bind`].
    pub(super) fn open(gateway: &Gateway, frames: Frames) -> Result<Self> {
        let (address, listener) = server::bind(gateway.listen)?;
        tracing::info!(
            target: "kailash_nodes::gateway::web",
            url = %format_args!("http://{address}/"),
            "gateway is listening"
        );
        let channels = StreamChannels::new(&gateway.streams);
        Ok(Self { listener, token: gateway.token.clone(), channels, frames })
    }
}

#[async_trait]
impl Interface for WebInterface {
    async fn on_item(&self, stream: &str, item: &Item) -> Result<()> {
        self.channels.publish(stream, item);
        Ok(())
    }

    async fn run(&self) -> Result<()> {
        let guard = RequestGuard::new(self.token.clone()).await?;
        let shutdown = CancellationToken::new();
        // Dropping the gateway drops this guard, which ends the streams of all viewers.
        let _shutdown_guard = shutdown.clone().drop_guard();
        let state = WebState::new(self.channels.clone(), self.frames.clone(), shutdown.clone());
        server::serve(&self.listener, routes::routes(state, guard), shutdown, MAX_CONNECTIONS).await;
        Ok(())
    }
}
