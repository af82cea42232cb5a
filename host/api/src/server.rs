//! The HTTP listener: accepts connections within limits and serves them until the host stops.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures_util::{
    FutureExt,
    future::{BoxFuture, OptionFuture, join},
};
use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_host::lifecycle::Host;
use kailash_host_base::{config::HttpSection, keys::Keys, tls::Tls};
use kailash_host_fleet::placement::RunApi;
use kailash_nodes_kit::server::{HttpServer, LogTarget};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use crate::{
    app,
    connections::ClientConnection,
    forward::ForwardedApi,
    hub_requests,
    state::{App, limits},
    workflows::TrialRunner,
};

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
            return Err(Error::new(ErrorKind::Denied, "http.open", message).with_hint(format!(
                "create a key with `{add}` or KAILASH_FIRST_KEY, or listen on 127.0.0.1"
            )));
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
    server: HttpServer,
    head_timeout: Duration,
    /// `None` for plain HTTP.
    tls: Option<TlsAcceptor>,
    /// Serves the other members of the cluster as long as it exists.
    _forwarded: Option<Arc<dyn RunApi>>,
    /// The host, if it is a device. The API then also serves the requests of its hub.
    device_host: Option<Arc<Host>>,
}

impl Listener {
    /// Binds the address in the host's config.
    ///
    /// # Errors
    /// As [`Socket::bind`].
    pub async fn bind(host: impl Into<Arc<Host>>) -> Result<Self> {
        let host = host.into();
        let socket = Socket::bind(&host.config.http, &host.keys).await?;
        Self::on(socket, host)
    }

    /// Creates the API of `host` on a socket that is already bound.
    ///
    /// # Errors
    /// Never in practice.
    pub fn on(socket: Socket, host: Arc<Host>) -> Result<Self> {
        Self::with_trials(socket, host, None)
    }

    /// Like [`Listener::on`], with the function that answers `POST /trial`.
    #[doc(hidden)]
    pub fn with_trials(
        Socket { listener, address }: Socket,
        host: Arc<Host>,
        trials: Option<TrialRunner>,
    ) -> Result<Self> {
        let tls = host.identity.tls.as_ref().map(Tls::acceptor).transpose()?;
        let stopping = CancellationToken::new();
        let limits = limits(&host.config.http);
        let placement = host.placement.clone();
        let device_host = host.device.is_some().then(|| Arc::clone(&host));
        let app = App::new(host, address, stopping.clone());
        let router = app::router(app.clone(), trials);
        let server = HttpServer::new(router, limits, stopping, LogTarget::Host);
        let forwarded: Arc<dyn RunApi> = Arc::new(ForwardedApi { app, server: server.clone() });
        placement.serve_run_api(Arc::downgrade(&forwarded));
        Ok(Self {
            listener,
            address,
            server,
            head_timeout: limits.head_timeout,
            tls,
            _forwarded: Some(forwarded),
            device_host,
        })
    }

    /// Creates a listener on `address` for routes that need no host.
    #[cfg(feature = "redis")]
    pub(crate) async fn without_host(address: SocketAddr, router: axum::Router) -> Result<Self> {
        let Socket { listener, address } = Socket::bind_address(address).await?;
        let limits = limits(&HttpSection::default());
        let server = HttpServer::new(router, limits, CancellationToken::new(), LogTarget::Host);
        Ok(Self {
            listener,
            address,
            server,
            head_timeout: limits.head_timeout,
            tls: None,
            _forwarded: None,
            device_host: None,
        })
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
        let serve = |stream, connection| self.serve_connection(stream, connection);
        let requests =
            OptionFuture::from(self.device_host.clone().map(|host| hub_requests::serve(host).boxed()));
        stop.run_until_cancelled(join(self.server.accept(&self.listener, &serve), requests)).await;
        drop(self.listener);
        if !self.server.drain(drain_timeout).await {
            tracing::warn!(target: "kailash::http::server", "closed connections with requests still in flight");
        }
    }

    fn serve_connection(&self, stream: TcpStream, connection: ClientConnection) -> BoxFuture<'static, ()> {
        let server = self.server.clone();
        let Some(tls) = &self.tls else { return server.serve(stream, connection) };
        let handshake = tokio::time::timeout(self.head_timeout, tls.accept(stream));
        Box::pin(async move {
            let handshake = tokio::select! {
                handshake = handshake => handshake,
                () = server.stopping.cancelled() => return,
                () = connection.evicted() => return,
            };
            let peer = connection.address();
            match handshake {
                Ok(Ok(stream)) => server.serve(stream, connection).await,
                Ok(Err(error)) => {
                    tracing::debug!(target: "kailash::http::server", %peer, %error, "TLS handshake failed");
                }
                Err(_) => tracing::debug!(target: "kailash::http::server", %peer, "TLS handshake timed out"),
            }
        })
    }
}
