//! Opens and accepts the streams on which hosts call each other's functions.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::BoxFuture;
use kailash_core::Result;
use tokio::sync::SetOnce;

use super::{
    Placement,
    peers::{PeerStream, send_reply},
    protocol::StreamRequest,
};

/// How long a host may take to accept a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// Answers the requests of other hosts about functions.
pub(crate) trait FunctionServer: Send + Sync {
    fn serve_stream(self: Arc<Self>, stream: PeerStream) -> BoxFuture<'static, Result<()>>;
}

impl Placement {
    /// Passes the streams that other hosts open for functions to `server`.
    pub(crate) fn serve_functions(&self, server: Weak<dyn FunctionServer>) {
        if let Some(agent) = &*self.0.agent {
            // A host starts its functions once.
            drop(agent.server.functions.0.set(server));
        }
    }

    /// Opens a stream to the functions of `host`. After an error, that host has run nothing.
    pub(crate) async fn open_function_stream(&self, host: &str) -> Result<PeerStream> {
        let ((), stream) =
            self.0.cluster()?.peers.open(host, &StreamRequest::Functions, OPEN_TIMEOUT).await?;
        Ok(stream)
    }
}

/// Passes streams to the functions, which start after placement and refer to it. As a concrete type they would form a
/// cycle, which slows the compiler's proofs of `Send` and `Sync`.
#[derive(Default)]
pub(super) struct FunctionEndpoint(SetOnce<Weak<dyn FunctionServer>>);

impl FunctionEndpoint {
    pub(super) async fn serve(&self, mut stream: PeerStream) -> Result<()> {
        // The peer treats a closed stream like a host that is down, and tries another.
        let Some(server) = self.0.wait().await.upgrade() else { return Ok(()) };
        send_reply(&mut stream, &Ok(())).await?;
        server.serve_stream(stream).await
    }
}
