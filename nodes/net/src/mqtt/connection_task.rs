//! The task behind an [`MqttConnection`](super::connection::MqttConnection): polls rumqttc's event loop, subscribes,
//! and reconnects.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use kailash_core::{
    Error, Result, Retry,
    exec::{Backoff, Jitter, RetryPolicy, jitter_of},
};
use rumqttc::{AsyncClient, ConnAck, ConnectionError, Event, EventLoop, Packet};
use tokio::{
    sync::{oneshot, watch},
    time::Instant,
};

use super::{
    announcer::Announcer,
    closing::ClosingConnection,
    connection::{BrokerCapabilities, ConnectionStatus, SessionOptions},
    error,
    inbox::SubscriptionInbox,
    linger::LingerPolicy,
    session_watch::{MIN_STABLE_UPTIME, SessionWatch},
    transport::BrokerTransport,
    version::{self, ProtocolVersion},
};

/// How many packets rumqttc reads or writes at a time. At every acknowledgement it scans the packets that wait for the
/// broker's Receive Maximum, so a larger batch would be slower.
pub(super) const PACKET_BATCH: usize = 64;

const RECONNECT_POLICY: RetryPolicy = RetryPolicy {
    max_attempts: u32::MAX,
    delay_ms: 100,
    max_delay_ms: 5000,
    backoff: Backoff::Exponential,
    jitter: Jitter::Equal,
};

/// The task that maintains a connection to a broker.
pub(super) struct ConnectionTask {
    events: EventLoop,
    client: AsyncClient,
    status: watch::Sender<ConnectionStatus>,
    subscription: Option<Arc<SubscriptionInbox>>,
    persistent: bool,
    broker: String,
    transport: BrokerTransport,
    /// Whether the current connection or attempt uses MQTT 3.1.1.
    is_v311: bool,
    /// Whether the version may still change. The first connection settles it, so no outage causes a downgrade.
    is_negotiating: bool,
    /// Whether the broker has granted the subscription in its current session.
    is_subscribed: bool,
    /// Consecutive attempts without a stable connection.
    attempts: u32,
    session_watch: SessionWatch,
    /// When the current connection was established.
    connected_at: Option<Instant>,
    /// The capabilities of the broker, held here until the connection is ready.
    pending_capabilities: Option<BrokerCapabilities>,
    linger: LingerPolicy,
    /// The keep-alive time of the present connection in seconds, which the broker may have chosen.
    keep_alive_s: u16,
    announcer: Announcer,
}

impl ConnectionTask {
    pub(super) fn new(
        (client, mut events): (AsyncClient, EventLoop),
        status: watch::Sender<ConnectionStatus>,
        subscription: Option<Arc<SubscriptionInbox>>,
        session: SessionOptions,
        transport: BrokerTransport,
        version: ProtocolVersion,
        announcer: Announcer,
    ) -> Self {
        let is_v311 = version == ProtocolVersion::V311;
        transport.install(&mut events.options, is_v311);
        Self {
            keep_alive_s: keep_alive_s(&events),
            events,
            client,
            status,
            subscription,
            persistent: session.persistent,
            broker: transport.address.to_string(),
            transport,
            is_v311,
            is_negotiating: version == ProtocolVersion::Auto,
            is_subscribed: false,
            attempts: 0,
            session_watch: SessionWatch::new(session.persistent),
            connected_at: None,
            pending_capabilities: None,
            linger: LingerPolicy::new(Instant::now().into_std()),
            announcer,
        }
    }

    /// Maintains the connection until it fails permanently or is `stopped`.
    pub(super) async fn run(mut self, mut stopped: oneshot::Receiver<()>) {
        loop {
            self.transport.socket.set_awaits_replies(self.events.state.inflight() > 0);
            if self.subscription.as_ref().is_some_and(|subscription| subscription.is_backlogged()) {
                // Otherwise a flood of QoS 0 messages starves the node that drains the queue on this thread.
                tokio::task::yield_now().await;
            }
            self.assign_keep_alive();
            self.announcer.queue_due(&self.client);
            let event = tokio::select! {
                event = self.next_event() => event,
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

    /// Lets rumqttc state the keep-alive time in its CONNECT, and then leaves the pings to the
    /// [`PingStream`](super::pings::PingStream).
    fn assign_keep_alive(&mut self) {
        if self.connected_at.is_some() {
            self.events.options.set_keep_alive(0);
            self.transport.socket.set_keep_alive(self.keep_alive_s);
        } else {
            self.events.options.set_keep_alive(self.keep_alive_s);
            self.transport.socket.set_keep_alive(0);
        }
    }

    /// Polls the event loop. Until the version is settled, each attempt tries MQTT 5 and then 3.1.1.
    async fn next_event(&mut self) -> Result<Event, ConnectionError> {
        if self.is_negotiating {
            self.use_v311(false);
            tokio::select! {
                event = self.events.poll() => {
                    if !event.as_ref().is_err_and(version::may_be_refusal) {
                        return event;
                    }
                }
                Ok(true) = version::is_silent_refusal(&self.transport).boxed() => {}
            }
            self.use_v311(true);
        }
        self.events.poll().await
    }

    fn use_v311(&mut self, is_v311: bool) {
        self.is_v311 = is_v311;
        self.transport.install(&mut self.events.options, is_v311);
    }

    fn set_status(&self, status: ConnectionStatus) {
        if let Some(subscription) = &self.subscription {
            subscription.report(&status);
        }
        self.status.send_replace(status);
        if let Some(subscription) = &self.subscription {
            subscription.wake();
        }
    }

    /// Lets the nodes use the connection. The birth message precedes their messages and follows the subscription, so that no
    /// reaction to it is missed.
    fn become_ready(&mut self, broker: BrokerCapabilities) {
        self.announcer.on_ready(&self.client, broker, self.keep_alive_s);
        self.set_status(ConnectionStatus::Ready(broker));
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
        if let Some(subscription) = &self.subscription {
            subscription.probe_backlog(&self.client);
        }

        // After a full batch, more data is already waiting. A requester sends nothing more until it has its response.
        if let Some(subscription) = self.subscription.as_ref().filter(|_| messages > 0 && !has_request)
            && self.linger.after_read(messages, subscription.linger_ms, Instant::now().into_std())
            && (messages as usize) < PACKET_BATCH
        {
            self.transport.socket.linger(subscription.linger_ms);
        }
        Ok(())
    }

    fn handle_event(&mut self, event: Event) -> Result<()> {
        match (event, &self.subscription) {
            (Event::Incoming(Packet::ConnAck(ack)), _) => self.handle_connack(&ack),
            (Event::Incoming(Packet::SubAck(ack)), Some(subscription)) => {
                subscription
                    .check_suback(&ack.return_codes)
                    .map_err(|error| error.at(self.broker.clone()))?;
                self.is_subscribed = true;
                if let Some(capabilities) = self.pending_capabilities.take() {
                    self.become_ready(capabilities);
                }
                Ok(())
            }
            (Event::Incoming(Packet::Publish(message)), Some(subscription)) => {
                subscription.push(message);
                // The backlog of a session may precede the SUBACK, which is not read until the queue drains.
                if let Some(capabilities) =
                    self.pending_capabilities.take_if(|_| self.transport.socket.is_paused())
                {
                    self.become_ready(capabilities);
                }
                Ok(())
            }
            (event, Some(subscription)) => {
                subscription.observe(&event);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn handle_connack(&mut self, ack: &ConnAck) -> Result<()> {
        self.connected_at = Some(Instant::now());
        self.keep_alive_s = keep_alive_s(&self.events);
        self.is_negotiating = false;
        self.log_connection(ack.session_present);

        // From now on the broker resumes the session after a connection is lost. A session of 3.1.1 has no expiry, so each
        // crash would leave one that collects messages for ever.
        self.events.options.set_clean_start(self.is_v311 && !self.persistent);
        self.events.options.clear_session_store();

        if let Some(subscription) = &self.subscription {
            let is_missing = subscription.on_connected(ack.session_present);
            if let Some(loss) = self.session_watch.on_connected(ack, is_missing) {
                subscription.record_loss(loss.at(self.broker.clone()));
            }
        }

        let capabilities = BrokerCapabilities::of(ack, self.is_v311);
        self.is_subscribed &= ack.session_present;
        // In 3.1.1 each SUBSCRIBE repeats the retained messages.
        match self.subscription.as_ref().filter(|_| !(self.is_v311 && self.is_subscribed)) {
            Some(subscription) => {
                self.subscribe(subscription)?;
                self.pending_capabilities = Some(capabilities);
            }
            None => self.become_ready(capabilities),
        }
        Ok(())
    }

    fn log_connection(&self, session_present: bool) {
        if self.attempts > 0 {
            tracing::info!(
                target: "kailash_nodes::mqtt::connection_task",
                broker = self.broker,
                session_present,
                "reconnected to an MQTT broker"
            );
        } else {
            tracing::debug!(
                target: "kailash_nodes::mqtt::connection_task",
                broker = self.broker,
                session_present,
                version = if self.is_v311 { "3.1.1" } else { "5" },
                "connected to an MQTT broker"
            );
        }
    }

    /// Unsubscribes first, so that the SUBACK confirms both.
    fn subscribe(&self, subscription: &SubscriptionInbox) -> Result<()> {
        let failed = |error| Error::internal(format!("cannot subscribe: {error}"));
        for filter in &subscription.removed_filters {
            self.client.try_unsubscribe(filter.as_str()).map_err(failed)?;
        }
        self.client.try_subscribe_many(subscription.filters()).map_err(failed)
    }

    /// Returns the delay before reconnecting, or the error if it is permanent.
    fn handle_disconnect(&mut self, error: &ConnectionError) -> Result<Duration> {
        let may_be_refusal = !self.is_v311 && version::may_be_refusal(error);
        let mut error = error::from_connection(error, &self.broker);
        let uptime = self.connected_at.take().map(|connected_at| connected_at.elapsed());
        if uptime.is_some() && error.hint().is_none() {
            // Some brokers give no reason for a takeover.
            error = error.with_hint("if this repeats, check whether another client has the same `client_id`");
        } else if uptime.is_none() && may_be_refusal {
            error = error.with_hint("if the broker lacks MQTT 5, set `protocol_version` to 3.1.1");
        }

        if let Some(subscription) = &self.subscription
            && let Some(uptime) = uptime
            && let Some(loss) = self.session_watch.on_disconnected(uptime)
        {
            subscription.record_loss(loss.at(self.broker.clone()));
        }

        let was_stable = uptime.is_some_and(|uptime| uptime >= MIN_STABLE_UPTIME);
        self.attempts = if was_stable { 1 } else { self.attempts + 1 };

        let client_id = self.events.options.client_id();
        let random = jitter_of((&client_id, self.attempts));
        let Some(wait) = RECONNECT_POLICY.next_delay(self.attempts, &error, random) else {
            return Err(error.with_retry(Retry::Never));
        };
        if uptime.is_some() || self.attempts.is_power_of_two() {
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
        self.announcer.on_disconnected();
        self.transport.socket.resume();
        self.set_status(ConnectionStatus::Connecting(Some(error)));
        Ok(wait)
    }

    async fn disconnect(self) {
        // The messages that arrive from now on stay with the broker.
        let is_connected = self.connected_at.is_some();
        let subscription = self.subscription.filter(|_| is_connected);
        let began = subscription.as_ref().map(|subscription| subscription.now());

        let closing = ClosingConnection {
            events: self.events,
            client: self.client,
            socket: self.transport.socket,
            broker: self.broker,
            will: self.announcer.into_will(),
            is_connected,
            is_persistent: self.persistent,
        };
        if closing.close().await
            && let Some((subscription, began)) = subscription.zip(began)
        {
            subscription.on_closed(began);
        }
    }
}

fn keep_alive_s(events: &EventLoop) -> u16 {
    u16::try_from(events.options.keep_alive().as_secs()).unwrap_or(u16::MAX)
}
