//! The topic filters of a subscription and its bounded queue of received messages.
//!
//! The Receive Maximum bounds messages of QoS 1 and 2. If a broker exceeds it, as Mosquitto 2.0.11 does under load,
//! reading pauses until the queue drains. QoS 0 has no flow control: messages that do not fit are dropped and counted.

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{Arc, Mutex},
};

use kailash_core::{Error, Result, exec::Timestamp, locks::MutexExt, node::Context};
use rumqttc::{
    AsyncClient, Event, Outgoing, Packet, Publish, QoS, RetainForwardRule, SubscribeFilter,
    SubscribeReasonCode,
};
use tokio::sync::Notify;

use super::{
    backlog::{Backlog, MAX_PROMPT_DELAY, PROBE_FILTER},
    connection::ConnectionStatus,
    error,
    session::SessionStart,
    socket::SocketControl,
};

/// How many messages a broker may leave unacknowledged, unless the node collects a longer list.
pub(super) const RECEIVE_MAXIMUM: u16 = 256;
/// The memory limit for queued QoS 0 messages: enough for a burst of about 50,000 small ones.
const MAX_QOS_0_BYTES: usize = 16 << 20;
/// The queue length that counts as a backlog.
const BACKLOG_THRESHOLD: usize = 1024;

/// A received message.
#[derive(Debug)]
pub(super) struct InboundMessage {
    pub(super) message: Publish,
    pub(super) received_at: Timestamp,
    /// The earliest time at which it may have been published, if that is known.
    pub(super) published_after: Option<Timestamp>,
    /// The number of the connection it arrived on, counted from 1. An acknowledgement is valid only on that connection.
    pub(super) connection: u64,
}

/// The topic filters of a subscription and its queue of received messages.
pub(super) struct SubscriptionInbox {
    filters: Vec<String>,
    /// The filters to unsubscribe from.
    pub(super) removed_filters: Vec<String>,
    qos: QoS,
    receive_maximum: u16,
    /// How long the connection waits between reads at a high message rate.
    pub(super) linger_ms: u8,
    /// When a broker of MQTT 5 sends its retained messages.
    pub(super) retained: RetainForwardRule,
    socket: Arc<SocketControl>,
    cx: Context,
    state: Mutex<InboxState>,
    changed: Notify,
}

#[derive(Default)]
struct InboxState {
    queue: VecDeque<InboundMessage>,
    qos_0_count: usize,
    qos_0_bytes: usize,
    dropped: u64,
    connection: u64,
    /// Whether that connection has been lost.
    is_lost: bool,
    /// The number of the connection on which the broker's session started.
    session_start: u64,
    /// Whether messages are missing if the next connection finds no session.
    expects_session: bool,
    /// A loss of messages that the source has yet to report.
    loss: Option<Error>,
    backlog: Backlog,
    /// When the broker was last known to be there.
    heard_at: Option<Timestamp>,
}

impl InboxState {
    fn complete_until(&self) -> Option<Timestamp> {
        match self.queue.iter().find(|inbound| inbound.message.qos != QoS::AtMostOnce) {
            Some(oldest) => oldest.published_after,
            None => self.backlog.published_after(self.heard_at),
        }
    }
}

impl SubscriptionInbox {
    /// Creates an inbox for `filters` that allows `receive_maximum` unacknowledged messages. `cx` provides the clock.
    pub(super) fn new(
        filters: Vec<String>,
        qos: QoS,
        receive_maximum: u16,
        socket: Arc<SocketControl>,
        cx: Context,
    ) -> Self {
        let state = Mutex::default();
        let changed = Notify::new();
        let retained = RetainForwardRule::OnNewSubscribe;
        let removed_filters = Vec::new();
        Self {
            filters,
            removed_filters,
            qos,
            receive_maximum,
            linger_ms: 0,
            retained,
            socket,
            cx,
            state,
            changed,
        }
    }

    /// Takes over what an earlier start knew about the session.
    pub(super) fn continue_from(&mut self, start: &SessionStart) {
        self.removed_filters.clone_from(&start.removed_filters);

        let mut state = self.state.locked();
        state.expects_session = start.is_expected;
        state.heard_at = start.complete_until;
    }

    /// Returns the filters to subscribe with.
    pub(super) fn filters(&self) -> Vec<SubscribeFilter> {
        let filter = |filter: &String| SubscribeFilter {
            path: filter.clone(),
            qos: self.qos,
            nolocal: false,
            // The flag `retain` then marks only what the broker had stored, and no live message.
            preserve_retain: false,
            retain_forward_rule: self.retained.clone(),
        };
        self.filters.iter().map(filter).collect()
    }

    /// Fails unless the broker granted every filter.
    pub(super) fn check_suback(&self, reasons: &[SubscribeReasonCode]) -> Result<()> {
        self.state.locked().expects_session = true;

        let rejected =
            self.filters.iter().zip(reasons).find_map(|(filter, reason)| error::from_suback(*reason, filter));
        rejected.map_or(Ok(()), Err)
    }

    /// Records a new connection. If the broker resumed the session, it redelivers the unacknowledged messages. Returns
    /// whether it has lost the session instead.
    pub(super) fn on_connected(&self, session_present: bool) -> bool {
        let mut state = self.state.locked();
        state.connection += 1;
        state.is_lost = false;

        let complete_until = state.complete_until();
        state.backlog = Backlog::default();
        if session_present {
            state.backlog.fall_behind(complete_until);
            state.queue.retain(|inbound| inbound.message.qos == QoS::AtMostOnce);
        }
        if !session_present || state.connection == 1 {
            state.session_start = state.connection;
        }
        !session_present && std::mem::take(&mut state.expects_session)
    }

    /// Warns that messages are missing, and leaves it to the source to tell its flow.
    pub(super) fn record_loss(&self, loss: Error) {
        self.cx.warn(loss.code(), 1, || loss.clone());
        self.state.locked().loss = Some(loss);
    }

    pub(super) fn has_loss(&self) -> bool {
        self.state.locked().loss.is_some()
    }

    pub(super) fn take_loss(&self) -> Option<Error> {
        self.state.locked().loss.take()
    }

    /// Learns from an `event` that is no message how far the source is behind the broker.
    pub(super) fn observe(&self, event: &Event) {
        let mut state = self.state.locked();
        match event {
            Event::Outgoing(Outgoing::PubAck(_) | Outgoing::PubComp(_)) => state.backlog.on_acknowledged(),
            Event::Outgoing(Outgoing::Unsubscribe(id)) => state.backlog.on_probe_sent(*id),
            Event::Incoming(Packet::UnsubAck(ack)) => state.backlog.on_probe_answered(ack.pkid),
            _ => {}
        }
        if matches!(event, Event::Incoming(_)) {
            state.heard_at = Some(self.now());
        }
    }

    /// Asks the broker whether it still has a backlog, if that is in question.
    pub(super) fn probe_backlog(&self, client: &AsyncClient) {
        self.state.locked().backlog.probe_if_due(|| client.try_unsubscribe(PROBE_FILTER).is_ok());
    }

    /// Records that the source is about to acknowledge messages, of which `oldest` has arrived first.
    pub(super) fn before_acknowledging(&self, oldest: &InboundMessage) {
        if self.now().saturating_since(oldest.received_at) > MAX_PROMPT_DELAY {
            self.state.locked().backlog.fall_behind(oldest.published_after);
        }
    }

    /// Records that the broker has confirmed the end of the connection, which began at `time`.
    pub(super) fn on_closed(&self, time: Timestamp) {
        self.state.locked().heard_at = Some(time);
    }

    /// Returns the time before which no message was published that the source has yet to take, if that is known.
    pub(super) fn complete_until(&self) -> Option<Timestamp> {
        self.state.locked().complete_until()
    }

    pub(super) fn now(&self) -> Timestamp {
        self.cx.clock().now()
    }

    /// Queues a received message.
    pub(super) fn push(&self, message: Publish) {
        let mut state = self.state.locked();
        if message.qos == QoS::AtMostOnce {
            let bytes = memory_of(&message);
            if state.qos_0_count > 0 && state.qos_0_bytes + bytes > MAX_QOS_0_BYTES {
                state.dropped += 1;
                let dropped = state.dropped;
                drop(state);
                // An endless stream never returns its count.
                if dropped.is_power_of_two() {
                    tracing::warn!(
                        target: "kailash::data", unit = %self.cx.unit(), dropped,
                        "dropped a QoS 0 MQTT message: messages arrive faster than they are processed"
                    );
                }
                return;
            }
            state.qos_0_count += 1;
            state.qos_0_bytes += bytes;
        } else if state.queue.len() - state.qos_0_count >= usize::from(self.receive_maximum) {
            // Dropping it is not an option: the broker would redeliver it only on a new connection.
            self.socket.pause();
        }

        let received_at = self.now();
        let mut published_after = Some(received_at);
        if message.qos != QoS::AtMostOnce {
            published_after = state.backlog.published_after(published_after);
            state.backlog.on_delivered();
        }
        state.heard_at = Some(received_at);

        let connection = state.connection;
        state.queue.push_back(InboundMessage { message, received_at, published_after, connection });
        drop(state);
        self.wake();
    }

    /// Removes and returns up to `max` queued messages.
    pub(super) fn take(&self, max: usize) -> Vec<InboundMessage> {
        let mut state = self.state.locked();
        let count = state.queue.len().min(max);
        let batch: Vec<InboundMessage> = state.queue.drain(..count).collect();
        for inbound in batch.iter().filter(|inbound| inbound.message.qos == QoS::AtMostOnce) {
            state.qos_0_count -= 1;
            state.qos_0_bytes -= memory_of(&inbound.message);
        }
        if state.queue.len() - state.qos_0_count <= usize::from(self.receive_maximum) {
            self.socket.resume();
        }
        if state.queue.is_empty() {
            state.queue.shrink_to(BACKLOG_THRESHOLD);
        }
        batch
    }

    /// Returns whether the queue has reached [`BACKLOG_THRESHOLD`].
    pub(super) fn is_backlogged(&self) -> bool {
        self.state.locked().queue.len() >= BACKLOG_THRESHOLD
    }

    /// Returns the number of the connection, unless it has been lost. The next one would refuse its acknowledgements.
    pub(super) fn open_connection(&self) -> Option<u64> {
        let state = self.state.locked();
        (!state.is_lost).then_some(state.connection)
    }

    /// Returns the earlier connections of the broker's session. The broker redelivers their unacknowledged messages.
    pub(super) fn redelivered_connections(&self) -> Range<u64> {
        let state = self.state.locked();
        state.session_start..state.connection
    }

    /// Returns how many messages were dropped because the queue was full.
    pub(super) fn dropped(&self) -> u64 {
        self.state.locked().dropped
    }

    /// Tells the flow about the connection, which the task restores without failing the source.
    pub(super) fn report(&self, status: &ConnectionStatus) {
        match status {
            ConnectionStatus::Ready(_) => self.cx.report_connection(Ok(())),
            ConnectionStatus::Connecting(Some(error)) => {
                self.state.locked().is_lost = true;
                self.cx.report_connection(Err(error));
            }
            ConnectionStatus::Connecting(None) | ConnectionStatus::Failed(_) => {}
        }
    }

    /// Wakes the task that waits in [`SubscriptionInbox::changed`].
    pub(super) fn wake(&self) {
        self.changed.notify_one();
    }

    /// Waits until a message has arrived or the connection status has changed since the last call.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }
}

/// Returns the memory that `message` uses in the queue.
fn memory_of(message: &Publish) -> usize {
    size_of::<InboundMessage>() + message.topic.len() + message.payload.len()
}

#[cfg(test)]
mod tests {
    use kailash_core::ErrorKind;
    use kailash_nodes_kit::testing;

    use super::*;

    fn inbox(receive_maximum: u16) -> SubscriptionInbox {
        let cx = testing::context(1);
        SubscriptionInbox::new(vec!["a".into()], QoS::AtLeastOnce, receive_maximum, Arc::default(), cx)
    }

    fn message(qos: QoS) -> Publish {
        Publish::new("a", qos, "x", None)
    }

    #[test]
    fn only_a_resumed_session_redelivers_messages() {
        let inbox = inbox(10);
        inbox.on_connected(true);
        assert!(inbox.redelivered_connections().is_empty(), "the first connection has no predecessor");
        inbox.on_connected(true);
        assert_eq!(inbox.redelivered_connections(), 1..2);
        inbox.on_connected(true);
        assert_eq!(inbox.redelivered_connections(), 1..3);
        inbox.on_connected(false);
        assert!(inbox.redelivered_connections().is_empty(), "the broker has lost the session");
        inbox.on_connected(true);
        assert_eq!(inbox.redelivered_connections(), 4..5);
    }

    #[test]
    fn lost_connection_takes_no_acknowledgements() {
        let inbox = inbox(10);
        inbox.on_connected(false);
        assert_eq!(inbox.open_connection(), Some(1));

        let loss = Error::new(ErrorKind::Unavailable, "mqtt.connect", "the connection was closed");
        inbox.report(&ConnectionStatus::Connecting(Some(loss)));
        assert_eq!(inbox.open_connection(), None);

        inbox.on_connected(true);
        assert_eq!(inbox.open_connection(), Some(2));
    }

    #[test]
    fn qos_0_messages_have_a_separate_limit() {
        let inbox = inbox(2);
        inbox.on_connected(false);
        let capacity = MAX_QOS_0_BYTES / memory_of(&message(QoS::AtMostOnce));
        assert!(capacity > 50_000);
        for _ in 0..capacity + 3 {
            inbox.push(message(QoS::AtMostOnce));
        }
        assert_eq!(inbox.dropped(), 3);
        for _ in 0..3 {
            inbox.push(message(QoS::AtLeastOnce));
        }
        assert!(inbox.socket.is_paused(), "one more than the Receive Maximum");
        assert_eq!(inbox.take(usize::MAX).len(), capacity + 3);
        assert!(!inbox.socket.is_paused());
        inbox.push(message(QoS::AtMostOnce));
        assert_eq!((inbox.take(10).len(), inbox.dropped()), (1, 3));
        assert!(
            inbox.state.locked().queue.capacity() <= 2 * BACKLOG_THRESHOLD,
            "the memory of a burst is released"
        );
    }
}
