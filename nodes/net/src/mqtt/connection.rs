//! A connection to an MQTT broker, maintained by a background task.
//!
//! ```text
//! MqttConnection ──stop──> ConnectionTask: poll ─> event ─> status: Connecting ─> Ready ─> Failed
//!   │ drop                                  ^        │
//!   └─ DISCONNECT                           └─ wait <┴─ lost: reconnect with backoff
//! ```
//! The task reconnects for as long as the handle exists. A permanent rejection ends it.

use std::{sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Result};
use rumqttc::{AsyncClient, ConnAck};
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
    time::{Instant, timeout, timeout_at},
};

use super::{
    closing::DISCONNECT_TIMEOUT,
    connection_task::{ConnectionTask, PACKET_BATCH},
    inbox::SubscriptionInbox,
    session_store::EmptySessionStore,
    settings::ConnectOptions,
    socket::SocketControl,
};

/// How many published messages may be unacknowledged. rumqttc allocates a slot of 200 bytes for each, 65,535 by default,
/// and scans all slots at every flush and every acknowledgement.
pub(super) const MAX_IN_FLIGHT: u16 = 256;
/// The capacity of the request queue, not counting one acknowledgement for each message that the broker may leave
/// unacknowledged.
const REQUEST_QUEUE_CAPACITY: usize = 1024;

/// The state of a connection.
#[derive(Clone, Debug)]
pub(super) enum ConnectionStatus {
    /// Not connected yet, with the error of the last attempt.
    Connecting(Option<Error>),
    /// Connected and usable.
    Ready(BrokerCapabilities),
    /// Failed permanently.
    Failed(Error),
}

/// The limits and features that a broker announces in its CONNACK.
#[derive(Clone, Copy, Debug)]
pub(super) struct BrokerCapabilities {
    pub(super) max_packet_bytes: Option<u32>,
    pub(super) max_qos: u8,
    pub(super) retain: bool,
    pub(super) is_v311: bool,
}

impl BrokerCapabilities {
    pub(super) fn of(ack: &ConnAck, is_v311: bool) -> Self {
        let properties = ack.properties.as_ref();
        Self {
            max_packet_bytes: properties.and_then(|p| p.max_packet_size),
            max_qos: properties.and_then(|p| p.max_qos).unwrap_or(2),
            retain: properties.and_then(|p| p.retain_available) != Some(0),
            is_v311,
        }
    }
}

/// How the broker stores the session.
#[derive(Clone, Copy, Debug)]
pub(super) struct SessionOptions {
    /// How long the session outlives a lost connection.
    pub(super) expiry: Duration,
    /// Whether to resume an earlier session, and to retain this one after the connection is closed.
    pub(super) persistent: bool,
}

/// A connection to a broker. Dropping it ends the connection with a DISCONNECT.
pub(super) struct MqttConnection {
    pub(super) client: AsyncClient,
    pub(super) broker: String,
    pub(super) socket: Arc<SocketControl>,
    status: watch::Receiver<ConnectionStatus>,
    stop: Option<oneshot::Sender<()>>,
    task: Option<JoinHandle<()>>,
}

impl MqttConnection {
    /// Spawns a task that connects and reconnects.
    pub(super) fn open(
        connect: ConnectOptions,
        session: SessionOptions,
        subscription: Option<Arc<SubscriptionInbox>>,
    ) -> Self {
        let ConnectOptions { mut options, transport, version, announcer } = connect;
        let broker = transport.address.to_string();
        let socket = Arc::clone(&transport.socket);
        // A subscriber publishes only its birth message and its will.
        options.set_outgoing_inflight_upper_limit(if subscription.is_some() { 1 } else { MAX_IN_FLIGHT });
        options.set_max_request_batch(PACKET_BATCH).set_read_batch_size(PACKET_BATCH);
        options.set_clean_start(!session.persistent);
        let expiry = u32::try_from(session.expiry.as_secs()).unwrap_or(u32::MAX);
        options.set_session_expiry_interval(Some(expiry));
        if session.persistent {
            options.set_session_store(EmptySessionStore::new(&options));
        }
        let unsubscribes = subscription.as_ref().map_or(0, |subscription| subscription.removed_filters.len());
        let requests = REQUEST_QUEUE_CAPACITY
            + unsubscribes
            + usize::from(options.receive_maximum().unwrap_or_default());
        let (client, events) = AsyncClient::builder(options).capacity(requests).build();
        let (sender, status) = watch::channel(ConnectionStatus::Connecting(None));
        let (stop, stopped) = oneshot::channel();
        let connection_task = ConnectionTask::new(
            (client.clone(), events),
            sender,
            subscription,
            session,
            transport,
            version,
            announcer,
        );
        let task = tokio::spawn(connection_task.run(stopped));
        Self { client, broker, socket, status, stop: Some(stop), task: Some(task) }
    }

    /// Returns whether the task is still running. It may have failed, or its executor may have shut down.
    pub(super) fn is_alive(&self) -> bool {
        self.task.as_ref().is_some_and(|task| !task.is_finished())
            && !matches!(*self.status.borrow(), ConnectionStatus::Failed(_))
            && self.status.has_changed().is_ok()
    }

    /// Returns the permanent failure of the connection, if any.
    pub(super) fn failure(&self) -> Option<Error> {
        match &*self.status.borrow() {
            ConnectionStatus::Failed(error) => Some(error.clone()),
            _ => None,
        }
    }

    /// Waits until the connection is usable.
    ///
    /// # Errors
    /// The permanent failure of the connection; kind `Unavailable` if it is not established before `deadline`.
    pub(super) async fn ready(&self, deadline: Instant) -> Result<BrokerCapabilities> {
        let mut status = self.status.clone();
        let settled = status.wait_for(|status| !matches!(status, ConnectionStatus::Connecting(_)));
        match timeout_at(deadline, settled).await {
            Ok(Ok(settled)) => match &*settled {
                ConnectionStatus::Ready(capabilities) => return Ok(*capabilities),
                ConnectionStatus::Failed(error) => return Err(error.clone()),
                ConnectionStatus::Connecting(_) => {}
            },
            Ok(Err(_)) => return Err(self.closed_error()),
            Err(_) => {}
        }
        Err(match &*self.status.borrow() {
            ConnectionStatus::Connecting(Some(error)) => error.clone(),
            _ => self.timeout_error(),
        })
    }

    /// Waits for the outcome of the first attempt to connect, and then returns whether the connection is usable now.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub(super) async fn check(&self) -> Result<()> {
        let mut status = self.status.clone();
        let Ok(status) =
            status.wait_for(|status| !matches!(status, ConnectionStatus::Connecting(None))).await
        else {
            return Err(self.closed_error());
        };
        match &*status {
            ConnectionStatus::Connecting(Some(error)) | ConnectionStatus::Failed(error) => Err(error.clone()),
            ConnectionStatus::Connecting(None) | ConnectionStatus::Ready(_) => Ok(()),
        }
    }

    /// Like [`check`](Self::check), but waits no longer than `limit`.
    ///
    /// # Errors
    /// The error of the attempt; kind `Unavailable` if it takes longer.
    pub(super) async fn first_attempt(&self, limit: Duration) -> Result<()> {
        timeout(limit, self.check()).await.unwrap_or_else(|_| Err(self.timeout_error()))
    }

    /// Waits until the connection fails permanently.
    pub(super) async fn wait_for_failure(&self) -> Error {
        let mut status = self.status.clone();
        match status.wait_for(|status| matches!(status, ConnectionStatus::Failed(_))).await {
            Ok(status) => match &*status {
                ConnectionStatus::Failed(error) => error.clone(),
                _ => self.closed_error(),
            },
            Err(_) => self.closed_error(),
        }
    }

    fn timeout_error(&self) -> Error {
        let message = "timed out connecting to the broker";
        Error::new(ErrorKind::Unavailable, "mqtt.connect", message).at(self.broker.clone())
    }

    fn closed_error(&self) -> Error {
        let message = "the connection was closed";
        Error::new(ErrorKind::Unavailable, "mqtt.connect", message).at(self.broker.clone())
    }

    /// Disconnects and waits for the task to end.
    pub(super) async fn close(mut self) {
        drop(self.stop.take());
        if let Some(task) = self.task.take()
            && let Ok(Err(error)) = timeout(DISCONNECT_TIMEOUT * 3, task).await
        {
            tracing::debug!(
                target: "kailash_nodes::mqtt::connection",
                %error,
                "the task of an MQTT connection ended early"
            );
        }
    }
}
