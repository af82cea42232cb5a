//! The state that all handlers share.

use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use kailash_core::SyncBox;
use kailash_host::lifecycle::Host;
use kailash_host_base::config::HttpSection;
use kailash_nodes_kit::server::ServerLimits;
use serde_json::Value as Json;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::{admission::RequestGuard, caller::ClientId};

const MAX_CONCURRENT_RENDERS: usize = 1;

/// The number of connections that may be open beyond `max_connections`, so that some are always idle. Evicting one of
/// those admits a health check under any load.
const SPARE_CONNECTIONS: usize = 64;

/// A handle to the state that handlers share.
#[derive(Clone)]
pub(crate) struct App(pub(crate) Arc<SyncBox<AppState>>);

pub(crate) struct AppState {
    pub(crate) host: Arc<Host>,
    pub(crate) config: HttpSection,
    pub(crate) guard: RequestGuard,
    pub(crate) streams: Mutex<StreamCounts>,
    pub(crate) render_limiter: RenderLimiter,
    /// Held during a trial.
    pub(crate) trial_turn: Arc<tokio::sync::Mutex<()>>,
    /// The part of the OpenAPI document that never changes, built at its first request.
    pub(crate) openapi: OnceLock<Json>,
    /// Cancelled when the server shuts down, which ends all open streams.
    pub(crate) stopping: CancellationToken,
}

impl App {
    pub(crate) fn new(host: Arc<Host>, address: SocketAddr, stopping: CancellationToken) -> Self {
        let config = host.config.http.clone();
        Self::with_section(host, config, address, stopping)
    }

    /// Like [`App::new`], with other settings than the host's.
    pub(crate) fn with_section(
        host: Arc<Host>,
        config: HttpSection,
        address: SocketAddr,
        stopping: CancellationToken,
    ) -> Self {
        let guard = RequestGuard::new(&config, address, &host.key_rates);
        Self(Arc::new(SyncBox::new(AppState {
            host,
            config,
            guard,
            streams: Mutex::default(),
            render_limiter: RenderLimiter::default(),
            trial_turn: Arc::default(),
            openapi: OnceLock::new(),
            stopping,
        })))
    }
}

/// Limits the number of concurrent renders.
pub(crate) struct RenderLimiter(pub(crate) Arc<Semaphore>);

impl Default for RenderLimiter {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(MAX_CONCURRENT_RENDERS)))
    }
}

/// The number of open streams, in total and per client.
#[derive(Default)]
pub(crate) struct StreamCounts {
    pub(crate) total: usize,
    pub(crate) by_client: HashMap<ClientId, usize>,
}

/// Returns the limits of a server with the settings `section`.
pub(crate) fn limits(section: &HttpSection) -> ServerLimits {
    ServerLimits {
        max_open: section.max_connections + SPARE_CONNECTIONS,
        max_in_use: section.max_connections,
        max_idle_per_client: section.max_idle_per_client,
        head_timeout: Duration::from_secs(section.head_timeout_s),
        // The host limits the drain as a whole.
        shutdown_timeout: Duration::MAX,
    }
}
