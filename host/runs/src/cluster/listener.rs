//! Accepts connections from cluster peers.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_edge::coordination::{
    Coordinator,
    net::{STREAM_PREFACE, serve_connection},
};
use kailash_host_base::tls::PeerTls;
use tokio::{net::TcpListener, sync::Semaphore};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{
    RETRY_DELAY,
    streams::{StreamSender, accept_stream},
};

/// How long a peer may take to send its first byte.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of concurrent peer connections. A stream counts only until it is authenticated.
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

/// Serves peer connections, over TLS if `tls` is set. Passes those that are streams to `streams`.
pub(super) async fn listen(
    listener: TcpListener,
    tls: Option<PeerTls>,
    coordinator: Coordinator,
    streams: StreamSender,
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
                tracing::warn!(target: "kailash::host::cluster::listener", %error, "cannot accept a peer connection");
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
        };
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(
                target: "kailash::host::cluster::listener",
                %error,
                "a peer disconnected right after connecting"
            );
            continue;
        }
        let tls = tls.clone();
        let handler = Arc::clone(&handler);
        let streams = streams.clone();
        let serving = async move {
            match tls {
                None => {
                    let mut first = [0];
                    match tokio::time::timeout(FIRST_BYTE_TIMEOUT, stream.peek(&mut first)).await {
                        Ok(Ok(1)) if first[0] == STREAM_PREFACE[0] => {
                            accept_stream(stream, &handler, &streams).await;
                        }
                        Ok(Ok(1)) => serve_connection(stream, handler).await,
                        _ => {
                            tracing::debug!(
                                target: "kailash::host::cluster::listener",
                                %peer,
                                "a peer has sent nothing"
                            );
                        }
                    }
                }
                Some(tls) => match tls.accept(stream).await {
                    Ok(stream) if PeerTls::is_stream(&stream) => {
                        accept_stream(stream, &handler, &streams).await;
                    }
                    Ok(stream) => serve_connection(stream, handler).await,
                    Err(error) => {
                        tracing::debug!(
                            target: "kailash::host::cluster::listener",
                            %peer,
                            %error,
                            "TLS handshake with a peer failed"
                        );
                    }
                },
            }
            drop(permit);
        };
        tasks.spawn(stop.clone().run_until_cancelled_owned(serving).boxed());
    }
}
