//! The traits through which the processes of a flow connect to each other.

use std::io;

use async_trait::async_trait;
use kailash_core::node::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

/// A bidirectional byte stream between two processes.
pub trait LinkTransport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> LinkTransport for T {}

/// Connects to the processes that run the other nodes of a flow. Authorize a peer to read the links before passing its
/// connection to [`FlowControl::serve`](crate::FlowControl::serve).
#[async_trait]
pub trait PeerConnector: Send + Sync {
    /// Connects to the process that runs `node`. The flow calls it again after a failure and after a connection breaks.
    ///
    /// # Errors
    /// Any connection error.
    async fn reach(&self, node: &str) -> io::Result<Box<dyn LinkTransport>>;

    /// Returns a future that completes when `node` gets a new owner after this call. The flow then drops its connection,
    /// so that it accepts nothing more from the old one, and reconnects at once. By default, nodes never move.
    fn rerouted(&self, _node: &str) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }
}
