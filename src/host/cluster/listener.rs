//! Accepts connections from cluster peers.

use std::{net::SocketAddr, sync::Arc};

use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_edge::coordination::{Coordinator, net::serve_connection};
use tokio::{net::TcpListener, sync::Semaphore};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::RETRY_DELAY;
use crate::host::PeerTls;

/// The maximum number of concurrent peer connections.
const MAX_CONNECTIONS: usize = 256;

pub(super) async fn bind(address: SocketAddr) -> Result<(TcpListener, SocketAddr)> {
    let bind_error = |error: std::io::Error| {
        Error::new(ErrorKind::Unavailable, "cluster.bind", format!("{address}: {error}"))
            .with_retry(Retry::Never)
            .with_hint("free the port, or set another one in `cluster.listen`")
    };
    let listener = TcpListener::bind(address).await.map_err(bind_error)?;
    let bound = listener.local_addr().map_err(bind_error)?;
    Ok((listener, bound))
}

/// Serves peer connections, over TLS if `tls` is set.
pub(super) async fn listen(
    listener: TcpListener,
    tls: Option<PeerTls>,
    coordinator: Coordinator,
    tasks: TaskTracker,
    stop: CancellationToken,
) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let handler = Arc::new(coordinator);
    loop {
        // The semaphore is never closed.
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };
        let (stream, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a peer connection");
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
        };
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "a peer disconnected right after connecting");
            continue;
        }
        let (tls, handler) = (tls.clone(), Arc::clone(&handler));
        let serving = async move {
            match tls {
                None => serve_connection(stream, handler).await,
                Some(tls) => match tls.accept(stream).await {
                    Ok(stream) => serve_connection(stream, handler).await,
                    Err(error) => tracing::debug!(%peer, %error, "TLS handshake with a peer failed"),
                },
            }
            drop(permit);
        };
        tasks.spawn(stop.clone().run_until_cancelled_owned(serving));
    }
}
