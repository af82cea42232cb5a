//! The source behind `MQTTSubscribe`: subscribes, emits batches, then acknowledges them.
//!
//! ```text
//! stream: batch ─> emitted ─> acknowledged, batch by batch
//! list:   batch ─> held ─> .. ─> complete ─> acknowledged ─> outputs
//! ```

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Value,
    node::{Backpressure, Context, Emit, Outputs, Progress, Source, StageState},
};
use kailash_nodes_kit::pull::within_pull;
use rumqttc::{Publish, QoS, RetainForwardRule};
use tokio::time::{Instant, timeout_at};

use super::{
    codec,
    connection::{BrokerCapabilities, MqttConnection},
    inbox::{InboundMessage, RECEIVE_MAXIMUM, SubscriptionInbox},
    last_messages::LastMessages,
    received::{self, Content, PendingMessage},
    session::{self, SessionStart},
    settings::MqttSettings,
    subscribe::{Out, SubscriberSettings},
    topic,
};
use crate::messaging::log_skipped;

/// The maximum number of messages in a batch.
const MAX_BATCH_MESSAGES: usize = 256;

/// Reads the messages of a subscription. Dropping it closes its connection.
pub(super) struct MqttSource {
    request: Arc<SubscriberSettings>,
    filters: Vec<String>,
    /// How many messages the broker may leave unacknowledged.
    receive_maximum: u16,
    subscription: Option<ActiveSubscription>,
    /// The session and the last messages, for the next start of a flow.
    state: StageState,
    /// Set in a stream without `skip_retained`.
    last_messages: Option<LastMessages>,
    count: u64,
    skipped: u64,
}

struct ActiveSubscription {
    connection: MqttConnection,
    inbox: Arc<SubscriptionInbox>,
    /// When `duration_s` elapses.
    end: Option<Instant>,
}

impl MqttSource {
    /// Creates a source that is not connected yet.
    pub(super) fn new(request: Arc<SubscriberSettings>, filters: Vec<String>) -> Self {
        Self {
            request,
            filters,
            receive_maximum: RECEIVE_MAXIMUM,
            subscription: None,
            state: StageState::default(),
            last_messages: None,
            count: 0,
            skipped: 0,
        }
    }

    /// Collects messages until the message limit or the time limit is reached. It acknowledges them only then, so a
    /// failure causes redelivery. It acknowledges earlier only if the Receive Maximum would stop the broker.
    ///
    /// # Errors
    /// Connection and subscription errors; those of [`received::decode`].
    pub(super) async fn collect(mut self, cx: &Context) -> Result<Outputs> {
        let end = Instant::now() + self.request.timeout;
        let max_messages = self.request.max_messages.unwrap_or_default();
        self.receive_maximum = u16::try_from(max_messages).unwrap_or(u16::MAX).max(RECEIVE_MAXIMUM);
        let start = SessionStart::beside_flow(&self.request, false);
        let broker = self.open(&start, end, cx).await?;
        // A broker of 3.1.1 stops at a limit of its own, and redelivers only in a persistent session.
        let max_held = if broker.is_v311 && !start.options.persistent { 1 } else { self.receive_maximum };
        let mut messages = Vec::<Value>::new();
        let mut held = Vec::<PendingMessage>::new();
        while !self.is_finished() && Instant::now() < end {
            cx.check()?;
            if held.len() >= usize::from(max_held) {
                self.acknowledge(&held);
                messages.extend(held.drain(..).filter_map(PendingMessage::into_value));
            }
            for pending in self.batch(Some(end), MAX_BATCH_MESSAGES).await? {
                if let Content::Invalid(_, error) = pending.content {
                    return Err(error);
                }
                held.push(pending);
            }
            // A run has got the loss as a warning.
            self.take_loss();
            self.discard_redelivered(&mut held);
        }
        self.acknowledge(&held);
        messages.extend(held.into_iter().filter_map(PendingMessage::into_value));
        let mut outputs = self.close().await;
        outputs.set(Out::MESSAGES, messages);
        Ok(outputs)
    }

    /// Opens the subscription of a stream.
    async fn open_stream(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        // A stored session always continues, because the broker would deliver again what another one had taken.
        let keeps_state = out.keeps_state() || session::is_stored(&self.state);
        match self.request.skip_retained {
            None if keeps_state => self.last_messages = Some(LastMessages::stored_in(&self.state)),
            None => self.last_messages = Some(LastMessages::in_memory()),
            Some(_) => LastMessages::remove_from(&mut self.state),
        }

        let start = if keeps_state {
            let start = SessionStart::from_state(&self.request, &self.filters, &mut self.state, cx).await?;
            out.commit(&mut self.state)?;
            out.flush().await?;
            start
        } else if out.is_trial() || cx.flow_start().is_none() {
            SessionStart::beside_flow(&self.request, out.is_trial())
        } else {
            SessionStart::from_config(&self.request)
        };

        self.open(&start, Instant::now() + self.request.timeout, cx).await?;
        session::record_granted(&mut self.state, &self.filters)?;
        out.commit(&mut self.state)
    }

    async fn open(
        &mut self,
        start: &SessionStart,
        deadline: Instant,
        cx: &Context,
    ) -> Result<BrokerCapabilities> {
        let settings = MqttSettings {
            client_id: start.client_id.clone(),
            presence: start.presence.clone(),
            ..self.request.settings.clone()
        };
        let mut connect = settings.connect_options(cx).await?;
        connect.options.set_receive_maximum(Some(self.receive_maximum));
        connect.transport.max_message_bytes = Some(self.request.max_message_bytes);

        let filters = self.filters.clone();
        let qos = self.request.qos;
        let socket = Arc::clone(&connect.transport.socket);
        let mut inbox = SubscriptionInbox::new(filters, qos, self.receive_maximum, socket, cx.clone());
        inbox.continue_from(start);
        inbox.linger_ms = self.request.linger_ms;
        inbox.retained = self.retain_rule();
        let inbox = Arc::new(inbox);

        let connection = MqttConnection::open(connect, start.options, Some(Arc::clone(&inbox)));
        let capabilities = connection.ready(deadline).await?;
        let end = self.request.duration.map(|duration| Instant::now() + duration);
        self.subscription = Some(ActiveSubscription { connection, inbox, end });
        Ok(capabilities)
    }

    /// Returns when a broker of MQTT 5 should send its retained messages.
    fn retain_rule(&self) -> RetainForwardRule {
        match self.request.skip_retained {
            Some(true) => RetainForwardRule::Never,
            Some(false) => RetainForwardRule::OnEverySubscribe,
            // A session misses what is retained with QoS 0 in its absence. One that the config names may be older than the
            // state, which then would not recognise the repeats.
            None if self.last_messages.is_some() && self.request.persistent != Some(true) => {
                RetainForwardRule::OnEverySubscribe
            }
            None => RetainForwardRule::OnNewSubscribe,
        }
    }

    /// Returns whether the message limit or the time limit is reached.
    fn is_finished(&self) -> bool {
        let end = self.subscription.as_ref().and_then(|subscription| subscription.end);
        self.request.max_messages.is_some_and(|max| self.count >= max)
            || end.is_some_and(|end| Instant::now() >= end)
    }

    /// Returns up to `limit` messages, or none at `deadline` and when there is a loss to report. Cancel-safe.
    async fn batch(&mut self, deadline: Option<Instant>, limit: usize) -> Result<Vec<PendingMessage>> {
        let Some(subscription) = &self.subscription else {
            return Err(Error::internal("a subscription was used before it was opened"));
        };
        let remaining = self.request.max_messages.map_or(u64::MAX, |max| max - self.count);
        let max_batch = usize::try_from(remaining).unwrap_or(usize::MAX).min(limit);
        let deadline = subscription.end.into_iter().chain(deadline).min();
        let received = loop {
            let received = subscription.inbox.take(max_batch);
            if !received.is_empty() || subscription.inbox.has_loss() {
                break received;
            }
            if let Some(error) = subscription.connection.failure() {
                return Err(error);
            }
            match deadline {
                None => subscription.inbox.changed().await,
                Some(deadline) if timeout_at(deadline, subscription.inbox.changed()).await.is_err() => {
                    break received;
                }
                Some(_) => {}
            }
        };
        Ok(received.into_iter().map(|inbound| self.admit(inbound)).collect())
    }

    /// Decodes and counts a message.
    fn admit(&mut self, mut inbound: InboundMessage) -> PendingMessage {
        let content = if self.is_of_removed_topic(&inbound.message) || self.is_repeat(&inbound.message) {
            Content::Ignored
        } else {
            match received::decode(&self.request, &inbound) {
                Ok(message) => {
                    self.count += 1;
                    Content::Valid(message)
                }
                Err(error) if self.request.skip_invalid => {
                    self.skipped += 1;
                    log_skipped(self.skipped, &error);
                    Content::Skipped
                }
                Err(error) => {
                    self.skipped += 1;
                    received::invalid(&inbound, error)
                }
            }
        };

        // An acknowledgement needs no payload.
        inbound.message.payload.clear();
        PendingMessage { content, inbound }
    }

    /// Returns whether the session has queued `message` only for a filter that the node no longer has.
    fn is_of_removed_topic(&self, message: &Publish) -> bool {
        let Some(subscription) = &self.subscription else { return false };
        let has_match = |filters: &[String]| {
            filters.iter().any(|filter| topic::matches(&String::from_utf8_lossy(&message.topic), filter))
        };
        has_match(&subscription.inbox.removed_filters) && !has_match(&self.filters)
    }

    /// Remembers `message`, and returns whether it is a retained one that the node does not want.
    fn is_repeat(&mut self, message: &Publish) -> bool {
        match &mut self.last_messages {
            Some(last) => {
                let is_same = last.replace(message, &mut self.state);
                // Oversized messages all look alike, without their payload.
                message.retain && is_same && !codec::is_oversized(message)
            }
            // A broker of 3.1.1 cannot be asked to leave retained messages out, and a resumed session may hold some from
            // before that was asked.
            None => message.retain && self.request.skip_retained == Some(true),
        }
    }

    /// Discards held messages that the broker redelivers on the new connection.
    fn discard_redelivered(&mut self, held: &mut Vec<PendingMessage>) {
        let Some(subscription) = &self.subscription else { return };
        let redelivered = subscription.inbox.redelivered_connections();
        if redelivered.is_empty() {
            return;
        }
        let count = &mut self.count;
        let skipped = &mut self.skipped;
        held.retain(|PendingMessage { content, inbound }| {
            let is_redelivered =
                inbound.message.qos != QoS::AtMostOnce && redelivered.contains(&inbound.connection);
            match content {
                Content::Valid(_) if is_redelivered => *count -= 1,
                Content::Skipped if is_redelivered => *skipped -= 1,
                _ => {}
            }
            !is_redelivered
        });
    }

    /// Acknowledges `batch`. Messages of earlier connections are skipped: the broker has either discarded them or
    /// redelivers them.
    fn acknowledge(&self, batch: &[PendingMessage]) {
        let Some(subscription) = &self.subscription else { return };
        let current = subscription.inbox.open_connection();
        let inbound = batch.iter().map(|pending| &pending.inbound);
        let inbound = inbound.filter(|inbound| Some(inbound.connection) == current);
        if let Some(oldest) = inbound.clone().find(|inbound| inbound.message.qos != QoS::AtMostOnce) {
            subscription.inbox.before_acknowledging(oldest);
        }

        for inbound in inbound {
            if subscription.connection.client.try_ack(&inbound.message).is_err() {
                tracing::debug!(
                    target: "kailash_nodes::mqtt::source",
                    broker = subscription.connection.broker,
                    "cannot acknowledge an MQTT message; it may be redelivered"
                );
            }
        }
    }

    fn take_loss(&self) -> Option<Error> {
        self.subscription.as_ref()?.inbox.take_loss()
    }

    /// Emits the messages of `batch`, and keeps what their acknowledgements need.
    async fn emit_batch(
        &mut self,
        batch: &mut [PendingMessage],
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        if let Some(loss) = self.take_loss() {
            out.report_loss(&loss);
        }
        if let Some(subscription) = self.subscription.as_ref().filter(|_| !batch.is_empty()) {
            session::record_complete_until(&mut self.state, subscription.inbox.complete_until());
        }

        let now = cx.clock().now();
        let mut items = Vec::with_capacity(batch.len());
        for PendingMessage { content, inbound } in batch {
            match std::mem::replace(content, Content::Ignored) {
                Content::Valid(message) => items.push(received::item(&self.request, message, inbound, now)),
                // A flow reports it and continues. It must be acknowledged then, or it is redelivered and blocks later
                // messages.
                Content::Invalid(message, error) => out.leave_out(message.into(), error).await?,
                Content::Skipped | Content::Ignored => {}
            }
        }
        if items.is_empty() { Ok(()) } else { out.emit(Out::MESSAGES, items).await }
    }

    /// Closes the connection and returns the non-streaming outputs.
    async fn close(&mut self) -> Outputs {
        let mut outputs = Outputs::none(Out::LEN);
        let mut dropped = 0;
        if let Some(subscription) = self.subscription.take() {
            dropped = subscription.inbox.dropped();
            subscription.connection.close().await;
            session::record_complete_until(&mut self.state, subscription.inbox.complete_until());
        }
        outputs.set(Out::COUNT, self.count);
        outputs.set(Out::DROPPED, dropped);
        outputs.set(Out::SKIPPED, self.skipped);
        outputs
    }
}

#[async_trait]
impl Source for MqttSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if self.subscription.is_none() {
            self.open_stream(cx, out).await?;
        }
        if self.is_finished() {
            return Ok(Progress::End);
        }
        let next = self.batch(None, MAX_BATCH_MESSAGES.min(out.room()));
        let mut batch = within_pull(out, next).await.transpose()?.unwrap_or_default();
        self.emit_batch(&mut batch, cx, out).await?;

        // The flush may wait for a sync interval. The flow ends that wait when it has many messages, so it must get them.
        while batch.iter().any(|pending| pending.inbound.message.qos != QoS::AtMostOnce) {
            out.commit(&mut self.state)?;
            let takes_more = batch.len() < MAX_BATCH_MESSAGES && out.room() > 1 && !self.is_finished();
            let limit = MAX_BATCH_MESSAGES.min(out.room());
            let mut more = tokio::select! {
                biased;
                flushed = out.flush() => {
                    flushed?;
                    break;
                }
                more = self.batch(None, limit), if takes_more => more?,
            };
            self.emit_batch(&mut more, cx, out).await?;
            batch.append(&mut more);
        }
        self.acknowledge(&batch);
        Ok(if self.is_finished() { Progress::End } else { Progress::More })
    }

    async fn finish(&mut self, cx: &Context) -> Result<Outputs> {
        let has_ended = self.is_finished();
        let outputs = self.close().await;
        if has_ended {
            session::warn_unless_ended(self.release(cx).await);
        }
        Ok(outputs)
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }

    async fn release(&mut self, cx: &Context) -> Result<()> {
        session::end(&self.request, &mut self.state, cx).await
    }

    fn pressure(&self) -> Backpressure {
        if self.request.qos == QoS::AtMostOnce { Backpressure::Lossy } else { Backpressure::Pausable }
    }
}
