//! A connection to a broker, kept up by a task of its own.
//!
//! ```text
//! Link ──stop──> Driver: poll ─> event ─> status: Connecting ─> Ready ─> Failed
//!   │ drop             ^            │
//!   └─ DISCONNECT      └── wait <───┴─ lost: again, with growing waits
//! ```
//! A connection that is lost is made again as long as the link is there; one that is refused for good ends it.

use std::{sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Result};
use rumqttc::AsyncClient;
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
    time::{Instant, timeout, timeout_at},
};

use super::{
    driver::{DISCONNECT_TIMEOUT, Driver, PACKET_BATCH},
    inbox::Subscription,
    sessions::EmptySession,
    settings::Opening,
    socket::SocketControl,
};

/// How many published messages may be unacknowledged. rumqttc allocates a slot of 200 bytes for each, 65,535 by default,
/// and scans all slots at every flush and every acknowledgement.
pub(super) const MAX_IN_FLIGHT: u16 = 256;
/// How many requests wait for the connection at most, beside an acknowledgement of each message that a broker may leave
/// unacknowledged.
const REQUESTS: usize = 1024;

/// Whether a link can be used.
#[derive(Clone, Debug)]
pub(super) enum Status {
    /// Not now; with what was last in the way.
    Connecting(Option<Error>),
    /// Yes.
    Ready(Granted),
    /// Never again.
    Failed(Error),
}

/// What a broker grants its clients.
#[derive(Clone, Copy, Debug)]
pub(super) struct Granted {
    pub(super) max_packet_bytes: Option<u32>,
    pub(super) max_qos: u8,
    pub(super) retain: bool,
}

/// How the broker keeps the session.
#[derive(Clone, Copy, Debug)]
pub(super) struct Session {
    /// How long it outlives a lost connection.
    pub(super) expiry: Duration,
    /// Whether an earlier one is gone on with and this one outlives the link.
    pub(super) persistent: bool,
}

/// A connection to a broker. Dropping it ends the connection with a DISCONNECT.
pub(super) struct Link {
    pub(super) client: AsyncClient,
    pub(super) place: String,
    pub(super) socket: Arc<SocketControl>,
    status: watch::Receiver<Status>,
    stop: Option<oneshot::Sender<()>>,
    task: Option<JoinHandle<()>>,
}

impl Link {
    /// Opens a link: a task that connects and stays connected.
    pub(super) fn open(opening: Opening, session: Session, subscription: Option<Arc<Subscription>>) -> Self {
        let Opening { mut options, place, socket } = opening;
        // A subscriber publishes nothing.
        options.set_outgoing_inflight_upper_limit(if subscription.is_some() { 1 } else { MAX_IN_FLIGHT });
        options.set_max_request_batch(PACKET_BATCH).set_read_batch_size(PACKET_BATCH);
        options.set_clean_start(!session.persistent);
        let expiry = u32::try_from(session.expiry.as_secs()).unwrap_or(u32::MAX);
        options.set_session_expiry_interval(Some(expiry));
        if session.persistent {
            options.set_session_store(EmptySession::of(&options));
        }
        let requests = REQUESTS + usize::from(options.receive_maximum().unwrap_or_default());
        let (client, events) = AsyncClient::builder(options).capacity(requests).build();
        let (sender, status) = watch::channel(Status::Connecting(None));
        let (stop, stopped) = oneshot::channel();
        let driver = Driver::new((client.clone(), events), sender, subscription, session, &place, &socket);
        let task = tokio::spawn(driver.run(stopped));
        Self { client, place, socket, status, stop: Some(stop), task: Some(task) }
    }

    /// Whether the link's task goes on: it may have failed, or its executor ended.
    pub(super) fn is_alive(&self) -> bool {
        self.task.as_ref().is_some_and(|task| !task.is_finished())
            && !matches!(*self.status.borrow(), Status::Failed(_))
            && self.status.has_changed().is_ok()
    }

    /// What keeps the link from being used for good.
    pub(super) fn failure(&self) -> Option<Error> {
        match &*self.status.borrow() {
            Status::Failed(error) => Some(error.clone()),
            _ => None,
        }
    }

    /// Waits until the link can be used.
    ///
    /// # Errors
    /// What it failed with; kind `Unavailable` if there is no connection until `deadline`.
    pub(super) async fn ready(&self, deadline: Instant) -> Result<Granted> {
        let mut status = self.status.clone();
        let settled = status.wait_for(|status| !matches!(status, Status::Connecting(_)));
        match timeout_at(deadline, settled).await {
            Ok(Ok(settled)) => match &*settled {
                Status::Ready(granted) => return Ok(*granted),
                Status::Failed(error) => return Err(error.clone()),
                Status::Connecting(_) => {}
            },
            Ok(Err(_)) => return Err(self.gone()),
            Err(_) => {}
        }
        let message = "no connection in time";
        Err(match &*self.status.borrow() {
            Status::Connecting(Some(error)) => error.clone(),
            _ => Error::new(ErrorKind::Unavailable, "mqtt.connect", message).at(self.place.clone()),
        })
    }

    /// Waits for the link to fail.
    pub(super) async fn failed(&self) -> Error {
        let mut status = self.status.clone();
        match status.wait_for(|status| matches!(status, Status::Failed(_))).await {
            Ok(status) => match &*status {
                Status::Failed(error) => error.clone(),
                _ => self.gone(),
            },
            Err(_) => self.gone(),
        }
    }

    fn gone(&self) -> Error {
        let message = "the connection was given up";
        Error::new(ErrorKind::Unavailable, "mqtt.connect", message).at(self.place.clone())
    }

    /// Ends the connection and waits for that.
    pub(super) async fn close(mut self) {
        drop(self.stop.take());
        if let Some(task) = self.task.take()
            && let Ok(Err(error)) = timeout(DISCONNECT_TIMEOUT * 2, task).await
        {
            tracing::debug!(%error, "the task of an MQTT connection ended early");
        }
    }
}
