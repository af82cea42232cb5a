//! The task behind an [`MqttConnection`](super::connection::MqttConnection): polls rumqttc's event loop, subscribes,
//! and reconnects.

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
    connection::{BrokerCapabilities, ConnectionStatus, SessionOptions},
    error,
    inbox::SubscriptionInbox,
    linger::LingerPolicy,
    socket::SocketControl,
};

/// How many packets rumqttc reads or writes at a time. At every acknowledgement it scans the packets that wait for the
/// broker's Receive Maximum, so a larger batch would be slower.
pub(super) const PACKET_BATCH: usize = 64;
/// How long a DISCONNECT may take.
pub(super) const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A connection that is lost sooner than this counts as a failed attempt: the backoff keeps growing.
const MIN_STABLE_UPTIME: Duration = Duration::from_secs(5);

/// The task that maintains a connection to a broker.
pub(super) struct ConnectionTask {
    events: EventLoop,
    client: AsyncClient,
    status: watch::Sender<ConnectionStatus>,
    subscription: Option<Arc<SubscriptionInbox>>,
    persistent: bool,
    broker: String,
    socket: Arc<SocketControl>,
    /// Consecutive connection attempts without a stable connection.
    attempts: u32,
    /// When the current connection was established.
    connected_at: Option<Instant>,
    /// The capabilities of the broker, held here until the connection is ready.
    pending_capabilities: Option<BrokerCapabilities>,
    linger: LingerPolicy,
}

impl ConnectionTask {
    pub(super) fn new(
        (client, events): (AsyncClient, EventLoop),
        status: watch::Sender<ConnectionStatus>,
        subscription: Option<Arc<SubscriptionInbox>>,
        session: SessionOptions,
        broker: &str,
        socket: &Arc<SocketControl>,
    ) -> Self {
        Self {
            events,
            client,
            status,
            subscription,
            persistent: session.persistent,
            broker: broker.to_owned(),
            socket: Arc::clone(socket),
            attempts: 0,
            connected_at: None,
            pending_capabilities: None,
            linger: LingerPolicy::new(Instant::now().into_std()),
        }
    }

    /// Maintains the connection until it fails permanently or is `stopped`.
    pub(super) async fn run(mut self, mut stopped: oneshot::Receiver<()>) {
        loop {
            self.socket.set_awaits_replies(self.events.state.inflight() > 0);
            if self.subscription.as_ref().is_some_and(|subscription| subscription.is_backlogged()) {
                // Otherwise a flood of QoS 0 messages starves the node that drains the queue on this thread.
                tokio::task::yield_now().await;
            }
            let event = tokio::select! {
                event = self.events.poll() => event,
                _ = &mut stopped => return self.disconnect().await,
            };
            let outcome = match event {
                Ok(event) => self.handle_batch(event).map(|()| None),
                Err(error) => self.handle_disconnect(&error).map(Some),
            };
            match outcome {
                Ok(None) => {}
                Ok(Some(wait)) => tokio::select! {
                    () = tokio::time::sleep(wait) => {}
                    _ = &mut stopped => return self.disconnect().await,
                },
                Err(failure) => {
                    self.set_status(ConnectionStatus::Failed(failure));
                    return self.disconnect().await;
                }
            }
        }
    }

    fn set_status(&self, status: ConnectionStatus) {
        self.status.send_replace(status);
        if let Some(subscription) = &self.subscription {
            subscription.wake();
        }
    }

    /// Handles `first`, and the other events of its batch.
    fn handle_batch(&mut self, first: Event) -> Result<()> {
        let mut next = Some(first);
        let mut messages = 0_u32;
        let mut has_request = false;
        while let Some(event) = next {
            if let Event::Incoming(Packet::Publish(message)) = &event {
                messages += 1;
                has_request |=
                    message.properties.as_ref().is_some_and(|properties| properties.response_topic.is_some());
            }
            self.handle_event(event)?;
            next = self.events.state.events.pop_front();
        }
        // After a full batch, more data is already waiting. A requester sends nothing more until it has its response.
        if let Some(subscription) = self.subscription.as_ref().filter(|_| messages > 0 && !has_request)
            && self.linger.after_read(messages, Instant::now().into_std())
            && (messages as usize) < PACKET_BATCH
        {
            self.socket.linger(subscription.linger_ms);
        }
        Ok(())
    }

    fn handle_event(&mut self, event: Event) -> Result<()> {
        match (event, &self.subscription) {
            (Event::Incoming(Packet::ConnAck(ack)), subscription) => {
                self.connected_at = Some(Instant::now());
                // From now on the broker resumes the session after a connection is lost.
                self.events.options.set_clean_start(false);
                self.events.options.clear_session_store();
                let capabilities = broker_capabilities(&ack);
                let broker = &self.broker;
                let session_present = ack.session_present;
                if self.attempts > 0 {
                    tracing::info!(
                        target: "kailash_nodes::mqtt::connection_task",
                        broker,
                        session_present,
                        "reconnected to an MQTT broker"
                    );
                } else {
                    tracing::debug!(
                        target: "kailash_nodes::mqtt::connection_task",
                        broker,
                        session_present,
                        "connected to an MQTT broker"
                    );
                }
                match subscription {
                    Some(subscription) => {
                        subscription.on_connected(ack.session_present);
                        let request = self.client.try_subscribe_many(subscription.filters());
                        request.map_err(|error| Error::internal(format!("cannot subscribe: {error}")))?;
                        self.pending_capabilities = Some(capabilities);
                    }
                    None => self.set_status(ConnectionStatus::Ready(capabilities)),
                }
                Ok(())
            }
            (Event::Incoming(Packet::SubAck(ack)), Some(subscription)) => {
                subscription
                    .check_suback(&ack.return_codes)
                    .map_err(|error| error.at(self.broker.clone()))?;
                if let Some(capabilities) = self.pending_capabilities.take() {
                    self.set_status(ConnectionStatus::Ready(capabilities));
                }
                Ok(())
            }
            (Event::Incoming(Packet::Publish(message)), Some(subscription)) => {
                subscription.push(message);
                // The backlog of a session may precede the SUBACK, which is not read until the queue drains.
                if let Some(capabilities) = self.pending_capabilities.take_if(|_| self.socket.is_paused()) {
                    self.set_status(ConnectionStatus::Ready(capabilities));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Returns the delay before reconnecting, or the error if it is permanent.
    fn handle_disconnect(&mut self, error: &ConnectionError) -> Result<Duration> {
        let mut error = error::from_connection(error, &self.broker);
        let uptime = self.connected_at.take().map(|connected_at| connected_at.elapsed());
        if uptime.is_some() && error.hint().is_none() {
            // Some brokers give no reason for a takeover.
            error = error.with_hint("if this repeats, check whether another client has the same `client_id`");
        }
        if uptime.is_some_and(|uptime| uptime >= MIN_STABLE_UPTIME) {
            self.attempts = 0;
        }
        self.attempts = (self.attempts + 1).min(999);
        let policy =
            RetryPolicy { max_attempts: 1000, delay_ms: 100, max_delay_ms: 5000, ..RetryPolicy::default() };
        let Some(wait) = policy.next_delay(self.attempts, &error, self.jitter()) else {
            return Err(error.with_retry(Retry::Never));
        };
        if uptime.is_some() || self.attempts.is_power_of_two() {
            let client_id = self.events.options.client_id();
            let hint = error.hint();
            tracing::warn!(
                target: "kailash_nodes::mqtt::connection_task",
                client_id,
                %error,
                hint,
                ?wait,
                "not connected to an MQTT broker; retrying"
            );
        }
        self.pending_capabilities = None;
        self.socket.resume();
        self.set_status(ConnectionStatus::Connecting(Some(error)));
        Ok(wait)
    }

    /// Returns a number from 0 to 1 that differs for each client and attempt.
    fn jitter(&self) -> f64 {
        let mut hasher = DefaultHasher::new();
        (self.events.options.client_id(), self.attempts).hash(&mut hasher);
        f64::from(u32::try_from(hasher.finish() >> 32).unwrap_or(0)) / (f64::from(u32::MAX) + 1.0)
    }

    async fn disconnect(self) {
        let _write_through = self.socket.write_through();
        // A session that is not persistent expires immediately.
        let session_expiry_interval = (!self.persistent).then_some(0);
        let properties = DisconnectProperties {
            session_expiry_interval,
            reason_string: None,
            user_properties: Vec::new(),
            server_reference: None,
        };
        let normal = DisconnectReasonCode::NormalDisconnection;
        let requested = if self.connected_at.is_some() {
            // Pending acknowledgements are sent first.
            self.client.try_disconnect_with_properties_timeout(normal, properties, DISCONNECT_TIMEOUT)
        } else {
            self.client.try_disconnect_now_with_properties(normal, properties)
        };
        if requested.is_err() {
            return;
        }
        if self.connected_at.is_some() {
            self.socket.begin_closing();
        }
        let mut events = self.events;
        let socket = self.socket;
        let closed = async move {
            while let Ok(event) = events.poll().await {
                if event == Event::Outgoing(Outgoing::Disconnect) {
                    break;
                }
            }
            drop(events);
            socket.closed_by_broker().await
        };
        if !matches!(timeout(DISCONNECT_TIMEOUT, closed).await, Ok(Ok(()))) {
            tracing::debug!(
                target: "kailash_nodes::mqtt::connection_task",
                broker = self.broker,
                "an MQTT broker did not close the connection in time after a DISCONNECT"
            );
        }
    }
}

fn broker_capabilities(ack: &ConnAck) -> BrokerCapabilities {
    let properties = ack.properties.as_ref();
    BrokerCapabilities {
        max_packet_bytes: properties.and_then(|p| p.max_packet_size),
        max_qos: properties.and_then(|p| p.max_qos).unwrap_or(2),
        retain: properties.and_then(|p| p.retain_available) != Some(0),
    }
}
