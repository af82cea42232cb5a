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
pub struct IncomingStream {
    /// The host that opened it.
    pub host: Text,
    /// The connection.
    pub transport: Box<dyn LinkTransport>,
}

/// Queues the streams that other hosts open.
pub type StreamSender = mpsc::Sender<IncomingStream>;
/// Yields the streams that other hosts open.
pub type StreamReceiver = Arc<Mutex<mpsc::Receiver<IncomingStream>>>;

/// What a host needs to open and accept streams.
pub struct ClusterStreams {
    /// This host's member of the cluster.
    pub coordinator: Coordinator,
    /// Opens a stream to another host.
    pub dial: Dial,
    /// Sends to `incoming`.
    pub local: StreamSender,
    /// The streams that other hosts open.
    pub incoming: StreamReceiver,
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
            Err(error) => {
                tracing::debug!(target: "kailash::host::cluster::streams", %error, "refusing a stream");
            }
        }
    };
    drop(tokio::time::timeout(ACCEPT_TIMEOUT, accept).await);
}
