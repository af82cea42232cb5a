//! The HTTP/1 server of the host's API and of the node types that listen.

pub mod connections;
pub mod origin;
pub mod problem;

use std::{net::IpAddr, pin::pin, sync::Arc, time::Duration};

use axum::Router;
use futures_util::future::BoxFuture;
use hyper::{
    Request,
    body::Incoming,
    server::conn::http1,
    service::{Service, service_fn},
};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    time::{interval, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use self::connections::{ClientConnection, ConnectionTracker, IDLE_AFTER, TcpEnds};

/// The maximum size of a request's head, and the maximum number of headers in it.
const MAX_HEAD_BYTES: usize = 64 << 10;
const MAX_HEADERS: usize = 100;

/// The delay after a failed `accept`. The usual cause is too many open files.
pub const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// How long an evicted connection may take to send its last response.
const LINGER_TIMEOUT: Duration = Duration::from_secs(120);

/// How often an accepted connection that waits for capacity checks for it.
const CAPACITY_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The limits of a server.
#[derive(Clone, Copy)]
pub struct ServerLimits {
    /// Open connections. A further one evicts an idle connection, or waits.
    pub max_open: usize,
    /// Connections that [`ClientConnection::begin_request`] admits.
    pub max_in_use: usize,
    /// Idle connections of one address or API key.
    pub max_idle_per_client: usize,
    /// How long a client may take to send the head of a request.
    pub head_timeout: Duration,
    /// How long a response may take once the server is stopping.
    pub shutdown_timeout: Duration,
}

/// The log target of a server. The macros of `tracing` accept only a constant.
#[derive(Clone, Copy)]
pub enum LogTarget {
    /// The host's API.
    Host,
    /// The node types.
    Gateway,
}

macro_rules! log {
    ($server:ident, $level:ident, $($event:tt)+) => {
        match $server.log_target {
            LogTarget::Host => tracing::$level!(target: "kailash::http::server", $($event)+),
            LogTarget::Gateway => tracing::$level!(target: "kailash_nodes::gateway::web::server", $($event)+),
        }
    };
}

/// What a connection runs on: TCP, TLS, a Unix socket, or a stream between the members of a cluster.
trait ByteStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> ByteStream for S {}

/// Serves routes within limits. Clones share the connections.
#[derive(Clone)]
pub struct HttpServer {
    /// The routes. They find the [`ClientConnection`] in the extensions of a request, and must mark it as in use.
    pub router: Router,
    /// Closes each connection after its current response.
    pub stopping: CancellationToken,
    connections: Arc<ConnectionTracker>,
    log_target: LogTarget,
}

impl HttpServer {
    /// Creates a server without connections.
    pub fn new(
        router: Router,
        limits: ServerLimits,
        stopping: CancellationToken,
        log_target: LogTarget,
    ) -> Self {
        Self { router, stopping, connections: ConnectionTracker::new(limits), log_target }
    }

    /// Registers a connection. Returns `None` while there is no capacity.
    pub fn try_add(&self, address: IpAddr) -> Option<ClientConnection> {
        self.connections.try_add(address, None)
    }

    /// Runs `serve` in a task for each connection of `listener`, until the future is dropped.
    pub async fn accept(
        &self,
        listener: &TcpListener,
        serve: &(dyn Fn(TcpStream, ClientConnection) -> BoxFuture<'static, ()> + Sync),
    ) {
        let mut sweep = interval(IDLE_AFTER);
        sweep.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                _ = sweep.tick(), if self.connections.may_have_surplus() => {
                    self.connections.close_surplus_idle();
                    continue;
                }
            };
            match accepted {
                Ok((stream, peer)) => {
                    // Responses are small, so Nagle's algorithm would only delay them.
                    if let Err(error) = stream.set_nodelay(true) {
                        log!(self, debug, %error, "cannot set TCP_NODELAY");
                    }
                    let ends = stream.local_addr().ok().map(|server| TcpEnds { client: peer, server });
                    let connection = loop {
                        match self.connections.try_add(peer.ip(), ends) {
                            Some(connection) => break connection,
                            None => sleep(CAPACITY_POLL_INTERVAL).await,
                        }
                    };
                    tokio::spawn(serve(stream, connection));
                }
                Err(_) if self.connections.close_one_idle() => sleep(CAPACITY_POLL_INTERVAL).await,
                Err(error) => {
                    log!(self, warn, %error, "cannot accept a connection");
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    /// Serves the requests of one connection until it closes, it is evicted, or the server stops.
    pub fn serve(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        connection: ClientConnection,
    ) -> BoxFuture<'static, ()> {
        self.serve_erased(Box::new(stream), connection)
    }

    /// Neither its stream nor its future has a type of the caller, so hyper's server is compiled once, in this crate.
    #[inline(never)]
    fn serve_erased(
        self,
        stream: Box<dyn ByteStream>,
        connection: ClientConnection,
    ) -> BoxFuture<'static, ()> {
        Box::pin(self.serve_requests(stream, connection))
    }

    async fn serve_requests(self, stream: Box<dyn ByteStream>, connection: ClientConnection) {
        let limits = self.connections.limits;
        let routes = TowerToHyperService::new(self.router);
        let request_connection = connection.clone();
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(request_connection.clone());
            routes.call(request)
        });
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(limits.head_timeout);
        http.max_buf_size(MAX_HEAD_BYTES).max_headers(MAX_HEADERS);
        let mut serving = pin!(http.serve_connection(TokioIo::new(stream), service).with_upgrades());
        let result = tokio::select! {
            // Poll the connection first, so that a request that has just arrived is served.
            biased;
            result = &mut serving => result,
            () = self.stopping.cancelled() => {
                serving.as_mut().graceful_shutdown();
                timeout(limits.shutdown_timeout, serving).await.unwrap_or(Ok(()))
            }
            () = connection.evicted() => {
                let Some(_lingering) = connection.linger() else { return };
                serving.as_mut().graceful_shutdown();
                timeout(LINGER_TIMEOUT, serving).await.unwrap_or(Ok(()))
            }
        };
        if let Err(error) = result {
            log!(self, debug, peer = %connection.address(), %error, "connection closed with an error");
        }
    }

    /// Stops the server, and returns whether all connections closed within `limit`.
    pub async fn drain(&self, limit: Duration) -> bool {
        self.stopping.cancel();
        timeout(limit, self.connections.closed()).await.is_ok()
    }
}
