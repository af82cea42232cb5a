//! Ends a connection in order: the will, the pending acknowledgements, and then a DISCONNECT.

use std::{sync::Arc, time::Duration};

use rumqttc::{AsyncClient, DisconnectProperties, DisconnectReasonCode, Event, EventLoop, Outgoing};
use tokio::time::timeout;

use super::{
    presence::{PresenceMessage, warn_of_rejection},
    socket::SocketControl,
};

/// How long a DISCONNECT may take.
pub(super) const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// What is left of a connection whose task has ended.
pub(super) struct ClosingConnection {
    pub(super) events: EventLoop,
    pub(super) client: AsyncClient,
    pub(super) socket: Arc<SocketControl>,
    pub(super) broker: String,
    pub(super) will: Option<PresenceMessage>,
    pub(super) is_connected: bool,
    pub(super) is_persistent: bool,
}

impl ClosingConnection {
    /// Returns whether the broker has confirmed the end, by closing its side.
    pub(super) async fn close(mut self) -> bool {
        let _write_through = self.socket.write_through();
        if self.is_connected && !self.publish_will().await {
            // If the connection ends without a DISCONNECT, the broker publishes the will itself.
            return false;
        }
        if !self.request_disconnect() {
            return false;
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
        let is_confirmed = matches!(timeout(DISCONNECT_TIMEOUT, closed).await, Ok(Ok(())));
        if !is_confirmed {
            tracing::debug!(
                target: "kailash_nodes::mqtt::closing",
                broker = self.broker,
                "an MQTT broker did not close the connection in time after a DISCONNECT"
            );
        }
        is_confirmed
    }

    /// Publishes the will, which a broker discards at a DISCONNECT. Returns whether the broker has it, or there is none.
    async fn publish_will(&mut self) -> bool {
        let Some(will) = &self.will else { return true };
        let Some(notice) = will.try_publish(&self.client) else { return false };

        // A subscriber with a backlog has stopped reading, and would miss the acknowledgement.
        self.socket.resume();
        let poll = async { while self.events.poll().await.is_ok() {} };
        tokio::select! {
            biased;
            () = warn_of_rejection(notice, self.broker.clone()) => true,
            _ = timeout(DISCONNECT_TIMEOUT, poll) => false,
        }
    }

    /// Queues the DISCONNECT. Returns false if the queue is full.
    fn request_disconnect(&self) -> bool {
        let normal = DisconnectReasonCode::NormalDisconnection;
        let properties = DisconnectProperties {
            // A session that is not persistent expires immediately.
            session_expiry_interval: (!self.is_persistent).then_some(0),
            reason_string: None,
            user_properties: Vec::new(),
            server_reference: None,
        };
        if !self.is_connected {
            return self.client.try_disconnect_now_with_properties(normal, properties).is_ok();
        }

        // Pending acknowledgements are sent first.
        if self.client.try_disconnect_with_properties_timeout(normal, properties, DISCONNECT_TIMEOUT).is_err()
        {
            return false;
        }
        self.socket.begin_closing();
        true
    }
}
