//! Opens and accepts the streams on which hosts call each other's functions.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::BoxFuture;
use kailash_core::Result;

use super::{
    Placement,
    agent::Agent,
    peers::{PeerStream, send_reply},
    protocol::StreamRequest,
};

/// How long a host may take to accept a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// Answers the requests of other hosts about functions.
pub(in crate::host) trait FunctionServer: Send + Sync {
    fn serve_stream(self: Arc<Self>, stream: PeerStream) -> BoxFuture<'static, Result<()>>;
}

impl Placement {
    /// Passes the streams that other hosts open for functions to `server`.
    pub(in crate::host) fn serve_functions(&self, server: Weak<dyn FunctionServer>) {
        if let Some(agent) = &self.0.agent {
            // A host starts its functions once.
            drop(agent.functions.set(server));
        }
    }

    /// Opens a stream to the functions of `host`. After an error, that host has run nothing.
    pub(in crate::host) async fn open_function_stream(&self, host: &str) -> Result<PeerStream> {
        let ((), stream) = self.0.agent()?.peers.open(host, &StreamRequest::Functions, OPEN_TIMEOUT).await?;
        Ok(stream)
    }
}

impl Agent {
    pub(super) async fn serve_functions(&self, mut stream: PeerStream) -> Result<()> {
        // The peer treats a closed stream like a host that is down, and tries another.
        let Some(server) = self.functions.wait().await.upgrade() else { return Ok(()) };
        send_reply(&mut stream, &Ok(())).await?;
        server.serve_stream(stream).await
    }
}
