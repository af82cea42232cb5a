//! The accept loop. It serves each connection until the client disconnects, or until shortly after the gateway ends.

use std::{net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use axum::Router;
use hyper::server::conn::http1;
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use kailash_core::{Error, ErrorKind, Result, Retry};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// How long a client may take to send its request headers.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum number of bytes buffered for a slow client, not counting the image that is being sent.
const MAX_BUFFER_BYTES: usize = 64 << 10;

/// How long responses in flight may take after the gateway has ended.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The delay after a failed accept. The usual cause is too many open files.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Binds `listen`. Also returns the bound address, which differs for port 0.
///
/// # Errors
/// Kind `Unavailable`, code `gateway.bind`, if the address cannot be bound.
pub(crate) fn bind(listen: SocketAddr) -> Result<(SocketAddr, TcpListener)> {
    let bound = std::net::TcpListener::bind(listen).and_then(|listener| {
        listener.set_nonblocking(true)?;
        Ok((listener.local_addr()?, TcpListener::from_std(listener)?))
    });
    bound.map_err(|error| {
        Error::new(ErrorKind::Unavailable, "gateway.bind", format!("{listen}: {error}"))
            .with_retry(Retry::Never)
            .at("config.listen")
            .with_hint("the port may be in use; port 0 selects a free port")
    })
}

/// Serves up to `max_connections` connections at a time. Further connections wait.
pub(crate) async fn serve(
    listener: &TcpListener,
    routes: &Router,
    shutdown: &CancellationToken,
    max_connections: usize,
) {
    // The semaphore is never closed, so the loop runs until the future is dropped.
    let permits = Arc::new(Semaphore::new(max_connections));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        match listener.accept().await {
            Ok((stream, _)) => {
                let routes = routes.clone();
                let shutdown = shutdown.clone();
                tokio::spawn(async move {
                    serve_connection(stream, routes, shutdown).await;
                    drop(permit);
                });
            }
            Err(error) => {
                tracing::warn!(target: "kailash_nodes::gateway::web::server", %error, "cannot accept a connection");
                sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

/// Serves the requests of one connection.
async fn serve_connection(stream: TcpStream, routes: Router, shutdown: CancellationToken) {
    // Events are small and should be sent without delay.
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(target: "kailash_nodes::gateway::web::server", %error, "cannot set TCP_NODELAY");
    }
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER_READ_TIMEOUT).max_buf_size(MAX_BUFFER_BYTES);
    let mut connection = pin!(http.serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes)));
    let result = tokio::select! {
        result = &mut connection => result,
        () = shutdown.cancelled() => {
            connection.as_mut().graceful_shutdown();
            timeout(SHUTDOWN_TIMEOUT, connection).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = result {
        tracing::debug!(target: "kailash_nodes::gateway::web::server", %error, "connection ended with an error");
    }
}
