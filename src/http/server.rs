//! The HTTP listener: accepts connections within limits and serves them until the host stops.

use std::{convert::Infallible, net::SocketAddr, sync::Arc, time::Duration};

use axum::{Router, body::Body};
use hyper::{body::Incoming, server::conn::http1};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_runtime::task;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tower::{Service, ServiceExt};

use super::{
    app,
    connections::{ClientConnection, ConnectionTracker, IDLE_AFTER},
    state::App,
};
use crate::host::{Host, Tls, config::HttpSection, keys::Keys};

/// The maximum size of a request's head, and the maximum number of headers in it.
const MAX_HEAD_BYTES: usize = 64 << 10;
const MAX_HEADERS: usize = 100;

/// The delay after a failed `accept`. The usual cause is too many open files.
pub(super) const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// How long an evicted connection may take to send its last response.
const LINGER_TIMEOUT: Duration = Duration::from_secs(120);

/// How often an accepted connection that waits for capacity checks for it.
const CAPACITY_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A socket that is bound before the rest of the host starts.
pub struct Socket {
    listener: TcpListener,
    address: SocketAddr,
}

impl Socket {
    /// Binds the address in `section`.
    ///
    /// # Errors
    /// Kind `Denied`, code `http.open`, if the address is not a loopback address and no API key exists. Code
    /// `http.bind` if the address cannot be bound.
    pub async fn bind(section: &HttpSection, keys: &Keys) -> Result<Self> {
        // While the keys cannot be read, every request that needs one is rejected.
        if !section.listen.ip().is_loopback() && keys.any().is_ok_and(|any| !any) {
            let message =
                format!("{} is reachable from other machines, and there is no API key", section.listen);
            let add = format!("kailash keys add NAME --data {}", keys.folder().display());
            return Err(Error::new(ErrorKind::Denied, "http.open", message)
                .with_hint(format!("create a key with `{add}`, or listen on 127.0.0.1")));
        }
        Self::bind_address(section.listen).await
    }

    async fn bind_address(address: SocketAddr) -> Result<Self> {
        let bound = TcpListener::bind(address).await;
        let bind_error = |error: std::io::Error| {
            Error::new(ErrorKind::Unavailable, "http.bind", format!("{address}: {error}"))
                .with_retry(Retry::Never)
                .with_hint("the port may be in use; `--listen 127.0.0.1:0` picks a free one")
        };
        let listener = bound.map_err(bind_error)?;
        let address = listener.local_addr().map_err(bind_error)?;
        Ok(Self { listener, address })
    }
}

/// The HTTP API of a host, bound to its address.
pub struct Listener {
    listener: TcpListener,
    address: SocketAddr,
    router: Router,
    /// Cancelled when the listener stops.
    stopping: CancellationToken,
    connections: Arc<ConnectionTracker>,
    head_timeout: Duration,
    /// `None` for plain HTTP.
    tls: Option<TlsAcceptor>,
}

impl Listener {
    /// Binds the address in the host's config.
    ///
    /// # Errors
    /// As [`Socket::bind`].
    pub async fn bind(host: Arc<Host>) -> Result<Self> {
        let socket = Socket::bind(&host.config.http, &host.keys).await?;
        Self::on(socket, host)
    }

    /// Creates the API of `host` on a socket that is already bound.
    ///
    /// # Errors
    /// Never in practice.
    pub fn on(Socket { listener, address }: Socket, host: Arc<Host>) -> Result<Self> {
        let tls = host.identity.tls.as_ref().map(Tls::acceptor).transpose()?;
        let stopping = CancellationToken::new();
        let head_timeout = Duration::from_secs(host.config.http.head_timeout_s);
        let connections = ConnectionTracker::new(&host.config.http);
        let router = app::router(App::new(host, address, stopping.clone()));
        Ok(Self { listener, address, router, stopping, connections, head_timeout, tls })
    }

    /// Creates a listener on `address` for routes that need no host.
    #[cfg(feature = "redis")]
    pub(super) async fn without_host(address: SocketAddr, router: Router) -> Result<Self> {
        let Socket { listener, address } = Socket::bind_address(address).await?;
        let section = HttpSection::default();
        let stopping = CancellationToken::new();
        let head_timeout = Duration::from_secs(section.head_timeout_s);
        let connections = ConnectionTracker::new(&section);
        Ok(Self { listener, address, router, stopping, connections, head_timeout, tls: None })
    }

    /// Returns the bound address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the base URL of the API.
    #[must_use]
    pub fn url(&self) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", self.address)
    }

    /// Serves connections until `stop` is cancelled, then drains in-flight requests for at most `drain_timeout`.
    pub async fn serve(self, stop: CancellationToken, drain_timeout: Duration) {
        let mut sweep = tokio::time::interval(IDLE_AFTER);
        let accepting = async {
            loop {
                tokio::select! {
                    accepted = self.listener.accept() => self.admit(accepted).await,
                    _ = sweep.tick() => self.connections.close_surplus_idle(),
                }
            }
        };
        stop.run_until_cancelled(accepting).await;
        drop(self.listener);
        self.stopping.cancel();
        if tokio::time::timeout(drain_timeout, self.connections.closed()).await.is_err() {
            tracing::warn!("closed connections with requests still in flight");
        }
    }

    async fn admit(&self, accepted: std::io::Result<(TcpStream, SocketAddr)>) {
        let (stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                let has_evicted = self.connections.close_one_idle();
                if !has_evicted {
                    tracing::warn!(%error, "cannot accept a connection");
                }
                return tokio::time::sleep(if has_evicted {
                    CAPACITY_POLL_INTERVAL
                } else {
                    ACCEPT_RETRY_DELAY
                })
                .await;
            }
        };
        loop {
            match self.connections.try_add(peer.ip()) {
                Some(connection) => return self.spawn(stream, connection),
                None => tokio::time::sleep(CAPACITY_POLL_INTERVAL).await,
            }
        }
    }

    fn spawn(&self, stream: TcpStream, connection: ClientConnection) {
        // Responses are small, so Nagle's algorithm would only delay them.
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "cannot set TCP_NODELAY");
        }
        let request_connection = connection.clone();
        let service = self.router.clone().map_request(move |mut request: hyper::Request<_>| {
            request.extensions_mut().insert(request_connection.clone());
            request.map(Body::new)
        });
        let service = TowerToHyperService::new(service);
        let stopping = self.stopping.clone();
        let timeout = self.head_timeout;
        let tls = self.tls.clone();
        task::spawn(async move {
            let Some(tls) = tls else {
                return serve_connection(stream, service, timeout, stopping, connection).await;
            };
            let handshake = tokio::select! {
                handshake = tokio::time::timeout(timeout, tls.accept(stream)) => handshake,
                () = stopping.cancelled() => return,
                () = connection.evicted() => return,
            };
            let peer = connection.address();
            match handshake {
                Ok(Ok(stream)) => serve_connection(stream, service, timeout, stopping, connection).await,
                Ok(Err(error)) => tracing::debug!(%peer, %error, "TLS handshake failed"),
                Err(_) => tracing::debug!(%peer, "TLS handshake timed out"),
            }
        });
    }
}

/// Serves the requests of one connection until it closes or `stopping` is cancelled.
pub(super) async fn serve_connection<S>(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    service: TowerToHyperService<S>,
    head_timeout: Duration,
    stopping: CancellationToken,
    connection: ClientConnection,
) where
    S: Service<hyper::Request<Incoming>, Response = axum::response::Response, Error = Infallible>
        + Clone
        + Send
        + 'static,
    S::Future: Send,
{
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(head_timeout)
        .max_buf_size(MAX_HEAD_BYTES)
        .max_headers(MAX_HEADERS);
    let mut serving = std::pin::pin!(http.serve_connection(TokioIo::new(stream), service).with_upgrades());
    let result = tokio::select! {
        // Poll the connection first, so that a request that has just arrived is served.
        biased;
        result = &mut serving => result,
        () = stopping.cancelled() => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
        () = connection.evicted() => {
            let Some(_lingering) = connection.linger() else { return };
            serving.as_mut().graceful_shutdown();
            let Ok(result) = tokio::time::timeout(LINGER_TIMEOUT, serving).await else { return };
            result
        }
    };
    if let Err(error) = result {
        tracing::debug!(peer = %connection.address(), %error, "connection closed with an error");
    }
}
