//! Binds the address of a node, and serves it with the limits of the node types.

use std::{net::SocketAddr, time::Duration};

use axum::{
    Router,
    body::{Body, HttpBody},
    extract::Request,
    middleware::{Next, from_fn},
    response::Response,
};
use futures_util::StreamExt;
use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_nodes_kit::server::{HttpServer, LogTarget, ServerLimits, connections::ClientConnection};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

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

/// Serves up to `max_open` connections at a time, until the future is dropped.
pub(crate) async fn serve(listener: &TcpListener, routes: Router, stop: CancellationToken, max_open: usize) {
    let limits = ServerLimits {
        max_open,
        max_in_use: max_open,
        max_idle_per_client: max_open,
        head_timeout: Duration::from_secs(10),
        shutdown_timeout: Duration::from_secs(5),
    };
    let server = HttpServer::new(routes.layer(from_fn(hold_connection)), limits, stop, LogTarget::Gateway);
    server.accept(listener, &|stream, connection| server.clone().serve(stream, connection)).await;
}

/// Protects a connection from eviction until its response is ready or, for a stream, has ended.
async fn hold_connection(request: Request, next: Next) -> Response {
    let in_use = request.extensions().get().map(ClientConnection::hold);
    next.run(request).await.map(|body| match body.size_hint().exact() {
        Some(_) => body,
        None => Body::from_stream(body.into_data_stream().inspect(move |_| {
            let _held = &in_use;
        })),
    })
}
