//! Streams between hosts: connections to the cluster's port that carry links and state instead of Raft.

use std::{sync::Arc, time::Duration};

use kailash_core::Text;
use kailash_edge::coordination::{Coordinator, net::Dial};
use kailash_runtime::LinkTransport;
use tokio::sync::{Mutex, mpsc};

/// The time within which a peer must authenticate, and the host must take the stream.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of authenticated streams that may wait for the host.
const BACKLOG: usize = 256;

/// An authenticated stream from a member of the cluster.
pub(in crate::host) struct IncomingStream {
    pub(in crate::host) host: Text,
    pub(in crate::host) transport: Box<dyn LinkTransport>,
}

pub(in crate::host) type StreamSender = mpsc::Sender<IncomingStream>;
pub(in crate::host) type StreamReceiver = Arc<Mutex<mpsc::Receiver<IncomingStream>>>;

/// What a host needs to open and accept streams.
pub(in crate::host) struct ClusterStreams {
    pub(in crate::host) coordinator: Coordinator,
    pub(in crate::host) dial: Dial,
    /// Sends to `incoming`.
    pub(in crate::host) local: StreamSender,
    pub(in crate::host) incoming: StreamReceiver,
}

/// Creates the queue of incoming streams.
pub(super) fn queue() -> (StreamSender, StreamReceiver) {
    let (sender, receiver) = mpsc::channel(BACKLOG);
    (sender, Arc::new(Mutex::new(receiver)))
}

/// Authenticates a stream, and passes it to `streams`.
pub(super) async fn accept_stream(
    mut transport: impl LinkTransport + 'static,
    coordinator: &Coordinator,
    streams: &StreamSender,
) {
    let accept = async {
        match coordinator.accept_stream(&mut transport).await {
            // Sending fails only while the host stops.
            Ok(peer) => {
                drop(streams.send(IncomingStream { host: peer.host, transport: Box::new(transport) }).await);
            }
            Err(error) => tracing::debug!(%error, "refusing a stream"),
        }
    };
    drop(tokio::time::timeout(ACCEPT_TIMEOUT, accept).await);
}
