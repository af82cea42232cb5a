//! The state that all handlers share.

use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::{Arc, Mutex, OnceLock},
};

use kailash_core::SyncBox;
use serde_json::Value as Json;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::{admission::RequestGuard, caller::ClientId};
use crate::host::{Host, config::HttpSection};

const MAX_CONCURRENT_RENDERS: usize = 1;

/// A handle to the state that handlers share.
#[derive(Clone)]
pub(super) struct App(pub(super) Arc<SyncBox<AppState>>);

pub(super) struct AppState {
    pub(super) host: Arc<Host>,
    pub(super) config: HttpSection,
    pub(super) guard: RequestGuard,
    pub(super) streams: Mutex<StreamCounts>,
    pub(super) render_limiter: RenderLimiter,
    /// The part of the OpenAPI document that never changes, built at its first request.
    pub(super) openapi: OnceLock<Json>,
    /// Cancelled when the server shuts down, which ends all open streams.
    pub(super) stopping: CancellationToken,
}

impl App {
    pub(super) fn new(host: Arc<Host>, address: SocketAddr, stopping: CancellationToken) -> Self {
        let config = host.config.http.clone();
        Self::with_section(host, config, address, stopping)
    }

    /// Like [`App::new`], with other settings than the host's.
    pub(super) fn with_section(
        host: Arc<Host>,
        config: HttpSection,
        address: SocketAddr,
        stopping: CancellationToken,
    ) -> Self {
        let guard = RequestGuard::new(&config, address, &host.keys, &host.key_rates);
        Self(Arc::new(SyncBox::new(AppState {
            host,
            config,
            guard,
            streams: Mutex::default(),
            render_limiter: RenderLimiter::default(),
            openapi: OnceLock::new(),
            stopping,
        })))
    }
}

/// Limits the number of concurrent renders.
pub(super) struct RenderLimiter(pub(super) Arc<Semaphore>);

impl Default for RenderLimiter {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(MAX_CONCURRENT_RENDERS)))
    }
}

/// The number of open streams, in total and per client.
#[derive(Default)]
pub(super) struct StreamCounts {
    pub(super) total: usize,
    pub(super) by_client: HashMap<ClientId, usize>,
}
