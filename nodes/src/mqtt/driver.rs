//! The task of a [`Link`](super::link::Link): polls rumqttc's event loop, subscribes, and reconnects.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::Duration,
};

use kailash_core::{Error, Result, Retry, exec::RetryPolicy};
use rumqttc::{
    AsyncClient, ConnAck, ConnectionError, DisconnectProperties, DisconnectReasonCode, Event, EventLoop,
    Outgoing, Packet,
};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, timeout},
};

use super::{
    error,
    inbox::Subscription,
    linger::Linger,
    link::{Granted, Session, Status},
    socket::SocketControl,
};

/// How many packets rumqttc reads or writes at a time. It scans those that wait for the broker's Receive Maximum at every
/// acknowledgement, so more would cost time.
pub(super) const PACKET_BATCH: usize = 64;
/// How long a DISCONNECT may take.
pub(super) const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A connection that is lost sooner than this counts as a failed attempt: the backoff keeps growing.
const STABLE: Duration = Duration::from_secs(5);

/// What keeps a link up.
pub(super) struct Driver {
    events: EventLoop,
    client: AsyncClient,
    status: watch::Sender<Status>,
    subscription: Option<Arc<Subscription>>,
    persistent: bool,
    place: String,
    socket: Arc<SocketControl>,
    /// Connections tried in a row without lasting success.
    attempts: u32,
    /// Since when there is a connection.
    since: Option<Instant>,
    /// What the broker granted with this connection, while it isn't ready for use.
    granted: Option<Granted>,
    linger: Linger,
}

impl Driver {
    pub(super) fn new(
        (client, events): (AsyncClient, EventLoop),
        status: watch::Sender<Status>,
        subscription: Option<Arc<Subscription>>,
        session: Session,
        place: &str,
        socket: &Arc<SocketControl>,
    ) -> Self {
        Self {
            events,
            client,
            status,
            subscription,
            persistent: session.persistent,
            place: place.to_owned(),
            socket: Arc::clone(socket),
            attempts: 0,
            since: None,
            granted: None,
            linger: Linger::new(Instant::now().into_std()),
        }
    }

    /// Keeps the link connected until it fails permanently or is `stopped`.
    pub(super) async fn run(mut self, mut stopped: oneshot::Receiver<()>) {
        loop {
            self.socket.set_awaits_replies(self.events.state.inflight() > 0);
            if self.subscription.as_ref().is_some_and(|subscription| subscription.is_backlogged()) {
                // Otherwise a flood of QoS 0 keeps this thread from the node that empties the queue.
                tokio::task::yield_now().await;
            }
            let event = tokio::select! {
                event = self.events.poll() => event,
                _ = &mut stopped => return self.disconnect().await,
            };
            let outcome = match event {
                Ok(event) => self.take_all(event).map(|()| None),
                Err(error) => self.lost(&error).map(Some),
            };
            match outcome {
                Ok(None) => {}
                Ok(Some(wait)) => tokio::select! {
                    () = tokio::time::sleep(wait) => {}
                    _ = &mut stopped => return self.disconnect().await,
                },
                Err(failure) => {
                    self.set(Status::Failed(failure));
                    return self.disconnect().await;
                }
            }
        }
    }

    fn set(&self, status: Status) {
        self.status.send_replace(status);
        if let Some(subscription) = &self.subscription {
            subscription.wake();
        }
    }

    /// Handles `first`, and the other events of its batch.
    fn take_all(&mut self, first: Event) -> Result<()> {
        let (mut next, mut messages, mut has_request) = (Some(first), 0_u32, false);
        while let Some(event) = next {
            if let Event::Incoming(Packet::Publish(message)) = &event {
                messages += 1;
                has_request |= message.properties.as_ref().is_some_and(|all| all.response_topic.is_some());
            }
            self.take(event)?;
            next = self.events.state.events.pop_front();
        }
        // After a full batch more is there already. A caller sends nothing more until it has its answer.
        if let Some(subscription) = self.subscription.as_ref().filter(|_| messages > 0 && !has_request)
            && self.linger.after_read(messages, Instant::now().into_std())
            && (messages as usize) < PACKET_BATCH
        {
            self.socket.linger(subscription.linger_ms);
        }
        Ok(())
    }

    fn take(&mut self, event: Event) -> Result<()> {
        match (event, &self.subscription) {
            (Event::Incoming(Packet::ConnAck(ack)), subscription) => {
                self.since = Some(Instant::now());
                // From now on the broker resumes the session after a connection is lost.
                self.events.options.set_clean_start(false);
                self.events.options.clear_session_store();
                let granted = granted(&ack);
                let (place, session_present) = (&self.place, ack.session_present);
                if self.attempts > 0 {
                    tracing::info!(place, session_present, "connected to an MQTT broker again");
                } else {
                    tracing::debug!(place, session_present, "connected to an MQTT broker");
                }
                match subscription {
                    Some(subscription) => {
                        subscription.connected(ack.session_present);
                        let request = self.client.try_subscribe_many(subscription.filters());
                        request.map_err(|error| Error::internal(format!("cannot subscribe: {error}")))?;
                        self.granted = Some(granted);
                    }
                    None => self.set(Status::Ready(granted)),
                }
                Ok(())
            }
            (Event::Incoming(Packet::SubAck(ack)), Some(subscription)) => {
                subscription.granted(&ack.return_codes).map_err(|error| error.at(self.place.clone()))?;
                if let Some(granted) = self.granted.take() {
                    self.set(Status::Ready(granted));
                }
                Ok(())
            }
            (Event::Incoming(Packet::Publish(message)), Some(subscription)) => {
                subscription.offer(message);
                // The backlog of a session may precede the SUBACK, which is not read until messages are taken.
                if let Some(granted) = self.granted.take_if(|_| self.socket.is_paused()) {
                    self.set(Status::Ready(granted));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// The delay before reconnecting, or the error if it is permanent.
    fn lost(&mut self, error: &ConnectionError) -> Result<Duration> {
        let mut error = error::connection(error, &self.place);
        let lasted = self.since.take().map(|since| since.elapsed());
        if lasted.is_some() && error.hint().is_none() {
            // Some brokers give no reason for a takeover.
            error = error.with_hint("if this repeats, check whether another client has the same `client_id`");
        }
        if lasted.is_some_and(|lasted| lasted >= STABLE) {
            self.attempts = 0;
        }
        self.attempts = (self.attempts + 1).min(999);
        let policy =
            RetryPolicy { max_attempts: 1000, delay_ms: 100, max_delay_ms: 5000, ..RetryPolicy::default() };
        let Some(wait) = policy.next_delay(self.attempts, &error, self.jitter()) else {
            return Err(error.with_retry(Retry::Never));
        };
        if lasted.is_some() || self.attempts.is_power_of_two() {
            let (client_id, hint) = (self.events.options.client_id(), error.hint());
            tracing::warn!(client_id, %error, hint, ?wait, "not connected to an MQTT broker; trying again");
        }
        self.granted = None;
        self.socket.resume();
        self.set(Status::Connecting(Some(error)));
        Ok(wait)
    }

    /// A number from 0 to 1 that differs from client to client and from attempt to attempt.
    fn jitter(&self) -> f64 {
        let mut hasher = DefaultHasher::new();
        (self.events.options.client_id(), self.attempts).hash(&mut hasher);
        f64::from(u32::try_from(hasher.finish() >> 32).unwrap_or(0)) / (f64::from(u32::MAX) + 1.0)
    }

    async fn disconnect(self) {
        let _write_through = self.socket.write_through();
        // A session that is not persistent expires at once.
        let session_expiry_interval = (!self.persistent).then_some(0);
        let properties = DisconnectProperties {
            session_expiry_interval,
            reason_string: None,
            user_properties: Vec::new(),
            server_reference: None,
        };
        let normal = DisconnectReasonCode::NormalDisconnection;
        let asked = if self.since.is_some() {
            // Acknowledgements on their way go first.
            self.client.try_disconnect_with_properties_timeout(normal, properties, DISCONNECT_TIMEOUT)
        } else {
            self.client.try_disconnect_now_with_properties(normal, properties)
        };
        if asked.is_err() {
            return;
        }
        if self.since.is_some() {
            self.socket.begin_closing();
        }
        let (mut events, socket) = (self.events, self.socket);
        let gone = async move {
            while let Ok(event) = events.poll().await {
                if event == Event::Outgoing(Outgoing::Disconnect) {
                    break;
                }
            }
            drop(events);
            socket.closed_by_broker().await
        };
        if !matches!(timeout(DISCONNECT_TIMEOUT, gone).await, Ok(Ok(()))) {
            tracing::debug!(
                place = self.place,
                "an MQTT broker did not close the connection in time after a DISCONNECT"
            );
        }
    }
}

fn granted(ack: &ConnAck) -> Granted {
    let properties = ack.properties.as_ref();
    Granted {
        max_packet_bytes: properties.and_then(|p| p.max_packet_size),
        max_qos: properties.and_then(|p| p.max_qos).unwrap_or(2),
        retain: properties.and_then(|p| p.retain_available) != Some(0),
    }
}
