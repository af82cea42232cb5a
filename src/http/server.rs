//! Listening: connections under limits, each served until the host stops.

use std::{convert::Infallible, net::SocketAddr, sync::Arc, time::Duration};

use axum::{Router, body::Body};
use hyper::{body::Incoming, server::conn::http1};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use kailash_core::{Error, ErrorKind, Result, Retry};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tower::{Service, ServiceExt};

use super::{
    app::{self, App},
    connections::{Connection, Connections, IDLE_AFTER},
};
use crate::host::{Host, Tls, config::HttpSection, keys::Keys};

/// The most bytes of a request's head, and the most headers in it.
const MAX_HEAD: usize = 64 << 10;
const MAX_HEADERS: usize = 100;

/// The wait after a failure to take a connection: most often there are too many open files.
const PAUSE: Duration = Duration::from_millis(100);

/// How long a connection that is closed as idle may still take to send its last response.
const LINGER_TIMEOUT: Duration = Duration::from_secs(120);

/// How often a connection that waits for room checks for it.
const ROOM_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The address of a listener, taken before anything else is begun.
pub struct Socket {
    listener: TcpListener,
    address: SocketAddr,
}

impl Socket {
    /// Binds the address that `section` says.
    ///
    /// # Errors
    /// Kind `Denied`, code `http.open`, for an address that others can reach while there is no API key; an address that
    /// cannot be bound.
    pub async fn bind(section: &HttpSection, keys: &Keys) -> Result<Self> {
        // While the keys cannot be read, every request that needs one is rejected.
        if !section.listen.ip().is_loopback() && keys.any().is_ok_and(|any| !any) {
            let message = format!("{} can be reached by others, and there is no API key", section.listen);
            let add = format!("kailash keys add NAME --data {}", keys.folder().display());
            return Err(Error::new(ErrorKind::Denied, "http.open", message)
                .with_hint(format!("make a key with `{add}`, or listen on 127.0.0.1")));
        }
        Self::take(section.listen).await
    }

    async fn take(address: SocketAddr) -> Result<Self> {
        let bound = TcpListener::bind(address).await;
        let unbound = |error: std::io::Error| {
            Error::new(ErrorKind::Unavailable, "http.bind", format!("{address}: {error}"))
                .with_retry(Retry::Never)
                .with_hint("is the port taken? `--listen 127.0.0.1:0` takes any that is free")
        };
        let listener = bound.map_err(unbound)?;
        let address = listener.local_addr().map_err(unbound)?;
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
    connections: Arc<Connections>,
    head_timeout: Duration,
    /// None for plain HTTP.
    tls: Option<TlsAcceptor>,
}

impl Listener {
    /// Binds the address that the host's config says.
    ///
    /// # Errors
    /// As [`Socket::bind`].
    pub async fn bind(host: Arc<Host>) -> Result<Self> {
        let socket = Socket::bind(&host.config.http, &host.keys).await?;
        Self::on(socket, host)
    }

    /// The API of `host` on a socket that was bound for it.
    ///
    /// # Errors
    /// Never in practice.
    pub fn on(Socket { listener, address }: Socket, host: Arc<Host>) -> Result<Self> {
        let tls = host.identity.tls.as_ref().map(Tls::acceptor).transpose()?;
        let stopping = CancellationToken::new();
        let head_timeout = Duration::from_secs(host.config.http.head_timeout_s);
        let connections = Connections::new(&host.config.http);
        let router = app::router(App::new(host, address, stopping.clone()));
        Ok(Self { listener, address, router, stopping, connections, head_timeout, tls })
    }

    /// Pages without a host behind them, on `address`.
    #[cfg(feature = "redis")]
    pub(super) async fn open(address: SocketAddr, router: Router) -> Result<Self> {
        let (Socket { listener, address }, section) = (Socket::take(address).await?, HttpSection::default());
        let (stopping, head_timeout) =
            (CancellationToken::new(), Duration::from_secs(section.head_timeout_s));
        let connections = Connections::new(&section);
        Ok(Self { listener, address, router, stopping, connections, head_timeout, tls: None })
    }

    /// The address that was bound.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Where clients find it, as the beginning of a URL.
    #[must_use]
    pub fn url(&self) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", self.address)
    }

    /// Serves connections until `stop`; then requests under way are answered, for `patience` at most.
    pub async fn serve(self, stop: CancellationToken, patience: Duration) {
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
        if tokio::time::timeout(patience, self.connections.closed()).await.is_err() {
            tracing::warn!("connections were closed before their requests were answered");
        }
    }

    async fn admit(&self, accepted: std::io::Result<(TcpStream, SocketAddr)>) {
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                let has_made_room = self.connections.close_one_idle();
                if !has_made_room {
                    tracing::warn!(%error, "cannot accept a connection");
                }
                return tokio::time::sleep(if has_made_room { ROOM_POLL_INTERVAL } else { PAUSE }).await;
            }
        };
        loop {
            match self.connections.try_add(from.ip()) {
                Some(connection) => return self.spawn(stream, connection),
                None => tokio::time::sleep(ROOM_POLL_INTERVAL).await,
            }
        }
    }

    fn spawn(&self, stream: TcpStream, connection: Connection) {
        // Answers are small: they need not wait for each other.
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "a connection without TCP_NODELAY");
        }
        let of_requests = connection.clone();
        let service = self.router.clone().map_request(move |mut request: hyper::Request<_>| {
            request.extensions_mut().insert(of_requests.clone());
            request.map(Body::new)
        });
        let service = TowerToHyperService::new(service);
        let (stopping, timeout, tls) = (self.stopping.clone(), self.head_timeout, self.tls.clone());
        tokio::spawn(async move {
            let Some(tls) = tls else {
                return converse(stream, service, timeout, stopping, connection).await;
            };
            let greeted = tokio::select! {
                greeted = tokio::time::timeout(timeout, tls.accept(stream)) => greeted,
                () = stopping.cancelled() => return,
                () = connection.evicted() => return,
            };
            let from = connection.address();
            match greeted {
                Ok(Ok(stream)) => converse(stream, service, timeout, stopping, connection).await,
                Ok(Err(error)) => tracing::debug!(%from, %error, "a TLS handshake failed"),
                Err(_) => tracing::debug!(%from, "a TLS handshake timed out"),
            }
        });
    }
}

/// Serves the requests of one connection until it ends or `stopping`.
async fn converse<S>(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    service: TowerToHyperService<S>,
    head_timeout: Duration,
    stopping: CancellationToken,
    connection: Connection,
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
        .max_buf_size(MAX_HEAD)
        .max_headers(MAX_HEADERS);
    let mut serving = std::pin::pin!(http.serve_connection(TokioIo::new(stream), service).with_upgrades());
    let ended = tokio::select! {
        // The connection comes first, so that a request which has just arrived is answered.
        biased;
        ended = &mut serving => ended,
        () = stopping.cancelled() => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
        () = connection.evicted() => {
            let Some(_lingering) = connection.linger() else { return };
            serving.as_mut().graceful_shutdown();
            let Ok(ended) = tokio::time::timeout(LINGER_TIMEOUT, serving).await else { return };
            ended
        }
    };
    if let Err(error) = ended {
        tracing::debug!(from = %connection.address(), %error, "a connection ended badly");
    }
}
