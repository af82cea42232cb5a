//! The API for the owner of a device's data folder, which `kailash edge` calls in its own process or over a socket.
//!
//! The owner can create API keys, so it needs none. A Unix socket tells who connects, and needs no TLS.

use std::{
    fs::{self, File, Permissions},
    io,
    net::{Ipv4Addr, SocketAddr},
    os::{fd::AsRawFd, unix::fs::PermissionsExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use axum::{
    body::{Body, Bytes, to_bytes},
    http::{Request, StatusCode},
};
use kailash_core::{Error, Result};
use kailash_host::lifecycle::Host;
use kailash_host_base::config::HttpSection;
use kailash_nodes_kit::server::{ACCEPT_RETRY_DELAY, HttpServer, LogTarget};
use kailash_runtime::task;
use tokio::net::{UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

use crate::{
    app,
    connections::ClientConnection,
    local_users::is_own_user_or_root,
    state::{App, limits},
};

/// The limit on a request, which may hold a pipeline with its includes and inputs.
const MAX_BODY_BYTES: usize = 64 << 20;

/// The routes of a host, without keys and rate limits.
pub struct OwnerApi {
    server: HttpServer,
}

impl OwnerApi {
    /// Creates the API of `host`.
    pub fn new(host: Arc<Host>) -> Self {
        let section =
            HttpSection { trust_loopback: true, max_body_bytes: MAX_BODY_BYTES, ..HttpSection::default() };
        let limits = limits(&section);
        let stopping = CancellationToken::new();
        let app =
            App::with_section(host, section, SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), stopping.clone());
        Self { server: HttpServer::new(app::router(app, None), limits, stopping, LogTarget::Host) }
    }

    /// Handles a request in this process, and returns the status and the body of the response.
    pub async fn call(&self, mut request: Request<Vec<u8>>) -> Result<(StatusCode, Bytes)> {
        let connection = self.connect().ok_or_else(|| Error::internal("all connections are in use"))?;
        request.extensions_mut().insert(connection);
        let Ok(response) = self.server.router.clone().oneshot(request.map(Body::from)).await;
        let status = response.status();
        let body = to_bytes(response.into_body(), usize::MAX).await;
        Ok((status, body.map_err(|error| Error::internal(format!("cannot read a response: {error}")))?))
    }

    /// Serves the connections of `socket` until `stop` is cancelled, then drains them for at most `drain_timeout`.
    pub async fn serve(self, socket: ControlSocket, stop: CancellationToken, drain_timeout: Duration) {
        while let Some(accepted) = stop.run_until_cancelled(socket.listener.accept()).await {
            match accepted {
                Ok((stream, _)) => self.admit(stream),
                Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
            }
        }
        drop(socket);
        if !self.server.drain(drain_timeout).await {
            tracing::warn!(
                target: "kailash::http::device::owner",
                "closed connections of commands with requests still in flight"
            );
        }
    }

    fn admit(&self, stream: UnixStream) {
        // The socket has wider permissions for a moment after it is bound.
        let is_owner = stream.peer_cred().is_ok_and(|peer| is_own_user_or_root(peer.uid()));
        let Some(connection) = is_owner.then(|| self.connect()).flatten() else { return };
        task::spawn(self.server.clone().serve(stream, connection));
    }

    fn connect(&self) -> Option<ClientConnection> {
        self.server.try_add(Ipv4Addr::LOCALHOST.into())
    }
}

/// The path of the socket in a data folder, in a form that fits into a socket address.
pub struct SocketPath {
    /// The path to bind or connect to.
    pub path: PathBuf,
    /// The folder, if `path` leads through its descriptor.
    _folder: Option<File>,
}

impl SocketPath {
    /// Returns the path for the data folder `data`.
    pub fn of(data: &Path) -> io::Result<Self> {
        let in_folder = |folder: &Path| folder.join("control.sock");
        let path = in_folder(data);
        // An address holds about a hundred bytes.
        if std::os::unix::net::SocketAddr::from_pathname(&path).is_ok() {
            return Ok(Self { path, _folder: None });
        }
        let folder = File::open(data)?;
        let path = in_folder(Path::new(&format!("/proc/self/fd/{}", folder.as_raw_fd())));
        Ok(Self { path, _folder: Some(folder) })
    }
}

/// The socket through which commands reach a device. Dropping it removes its file.
pub struct ControlSocket {
    listener: UnixListener,
    location: SocketPath,
}

impl ControlSocket {
    /// Binds the socket in the data folder of `host`. The host has locked the folder, so an existing socket is stale.
    pub fn bind(host: &Host) -> io::Result<Self> {
        let location = SocketPath::of(&host.config.host.data)?;
        match fs::remove_file(&location.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let socket = Self { listener: UnixListener::bind(&location.path)?, location };
        fs::set_permissions(&socket.location.path, Permissions::from_mode(0o600))?;
        Ok(socket)
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        // A file that stays does no harm: it refuses connections, and the next start replaces it.
        drop(fs::remove_file(&self.location.path));
    }
}
