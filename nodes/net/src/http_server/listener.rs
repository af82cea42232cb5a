//! The listening socket of `HTTPRequests`, and the queue from which the flow receives requests.
//!
//! ```text
//! caller ──> handle_request ──[ queue ]──> next ──> the flow
//!    ^                                                 │
//!    └─────── ResponseSender <── handle_reply <────────┘
//! ```

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use axum::{http::StatusCode, response::IntoResponse};
use kailash_core::{Error, Result, node::Item};
use kailash_nodes_kit::seconds::seconds;
use tokio::{
    sync::mpsc::{self, Receiver},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::{
    HttpRequests, REPLY_TO,
    pending::PendingRequests,
    routes::{ListenerState, QueuedRequest, REPLY_PATH_PREFIX, routes},
    signature::SignatureCheck,
};
use crate::gateway::{
    task::OwnedTask,
    web::{guard::RequestGuard, server},
};

/// The number of requests queued for the flow. Further requests wait on their connections.
const QUEUE_CAPACITY: usize = 64;

/// Connections allowed in addition to those of pending requests. They deliver replies and reject excess requests.
const SPARE_CONNECTIONS: usize = 256;

/// How long pending requests may wait for their responses when the flow stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// An HTTP listener. Dropping it stops the server.
pub(super) struct RequestListener {
    /// The address at which this machine reaches the listener.
    pub(super) address: SocketAddr,
    pub(super) pending: Arc<PendingRequests>,
    queue: Receiver<QueuedRequest>,
    #[expect(dead_code, reason = "held for its `Drop`")]
    server_task: OwnedTask,
}

impl RequestListener {
    /// Binds the address of `config` and starts to accept connections.
    ///
    /// # Errors
    /// As [`RequestGuard::new`] and [`server::bind`].
    pub(super) async fn open(config: &Arc<HttpRequests>) -> Result<Self> {
        let mut guard = RequestGuard::new(config.token.clone()).await?;
        let signature = match &config.signature {
            Some(signature) => Some(SignatureCheck::new(signature).await?),
            None => None,
        };
        guard.accepts_any_host = signature.is_some();
        let (address, listener) = server::bind(config.listen)?;
        tracing::info!(
            target: "kailash_nodes::http_server::listener",
            url = %format_args!("http://{address}{}", config.path),
            "HTTPRequests is listening"
        );
        let max_waiting = usize::from(config.max_waiting);
        let pending = Arc::new(PendingRequests::new(max_waiting));
        let shutdown = CancellationToken::new();
        let (sender, queue) = mpsc::channel(QUEUE_CAPACITY);
        let app = ListenerState {
            config: Arc::clone(config),
            response_timeout: seconds(config.timeout_s)?,
            pending: Arc::clone(&pending),
            signature,
            queue: sender,
            shutdown: shutdown.clone(),
        };
        let routes = routes(app, guard);
        let server_task = OwnedTask::spawn(async move {
            // Dropping the listener drops this guard, which ends the pending requests.
            let _shutdown_guard = shutdown.clone().drop_guard();
            server::serve(&listener, routes, shutdown, max_waiting + SPARE_CONNECTIONS).await;
            true
        });
        Ok(Self { address: local_address(address), pending, queue, server_task })
    }

    /// Waits for the next requests, and returns each with its id. Cancel-safe.
    ///
    /// # Errors
    /// Fails if the server has stopped.
    pub(super) async fn next(&mut self) -> Result<Vec<(u128, Item)>> {
        let mut batch = Vec::new();
        if self.queue.recv_many(&mut batch, QUEUE_CAPACITY).await == 0 {
            return Err(Error::internal("the HTTP listener has stopped"));
        }
        // Skip requests whose callers have disconnected.
        batch.retain(|queued| self.pending.is_waiting(queued.id));
        let item = |QueuedRequest { id, request }| {
            let reply_url = format!("http://{}{REPLY_PATH_PREFIX}{id:032x}", self.address);
            (id, Item::from(request).with_meta(REPLY_TO, reply_url))
        };
        Ok(batch.into_iter().map(item).collect())
    }

    /// Tells the caller of the request `id` that the flow has taken it, and will send no result.
    pub(super) fn accept(&self, id: u128) {
        if let Some(sender) = self.pending.take_sender(id) {
            // The caller may have stopped waiting.
            drop(sender.send(StatusCode::ACCEPTED.into_response()));
        }
    }

    /// Rejects the queued requests, then waits until every pending request has a response or is abandoned.
    pub(super) async fn close(&mut self) {
        self.queue.close();
        while let Some(queued) = self.queue.recv().await {
            drop(self.pending.take_sender(queued.id));
        }
        // The wait is bounded because the other nodes end only after this one. Remaining callers get
        // `requests.stopped`.
        drop(timeout(DRAIN_TIMEOUT, self.pending.wait_until_empty()).await);
    }
}

/// Returns the address at which this machine reaches a listener. An unspecified address becomes the loopback address.
fn local_address(mut address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(ip) if ip.is_unspecified() => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    address
}
