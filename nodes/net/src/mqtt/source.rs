//! The source behind `MQTTSubscribe`: subscribes, emits batches, then acknowledges them.
//!
//! ```text
//! stream: batch ─> emitted ─> acknowledged, batch by batch
//! list:   batch ─> held ─> .. ─> complete ─> acknowledged ─> outputs
//! ```

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Map, Result, Value,
    node::{Backpressure, Context, Emit, Item, Outputs, Progress, Source},
};
use kailash_nodes_kit::pull::within_pull;
use rumqttc::{QoS, RetainForwardRule};
use tokio::time::{Instant, timeout_at};

use super::subscribe::Out;
use super::{
    connection::{BrokerCapabilities, MqttConnection, SessionOptions},
    inbox::{InboundMessage, RECEIVE_MAXIMUM, SubscriptionInbox},
    payload::ERROR_CODE,
    reply,
    settings::MqttSettings,
    v311,
};
use crate::messaging::{PayloadEncoding, PayloadFormat, log_skipped, text_or_bytes};

/// The maximum number of messages in a batch.
const MAX_BATCH_MESSAGES: usize = 256;
const SKIP_HINT: &str = "set `skip_invalid` to skip such messages";

/// The validated settings of an `MQTTSubscribe` node.
#[derive(Clone)]
pub(super) struct SubscriberSettings {
    pub(super) settings: MqttSettings,
    pub(super) qos: QoS,
    pub(super) session: SessionOptions,
    pub(super) format: PayloadFormat,
    pub(super) encoding: Option<PayloadEncoding>,
    pub(super) skip_invalid: bool,
    pub(super) skip_retained: bool,
    pub(super) max_messages: Option<u64>,
    pub(super) duration: Option<Duration>,
    pub(super) timeout: Duration,
    pub(super) max_message_bytes: u32,
    pub(super) linger_ms: u8,
}

impl SubscriberSettings {
    /// Returns whether `inbound` is only acknowledged, and counted nowhere. A broker of 3.1.1 cannot be asked to leave
    /// retained messages out, and a resumed session may hold some from before that was asked.
    fn ignores(&self, inbound: &InboundMessage) -> bool {
        self.skip_retained && inbound.message.retain
    }
}

/// Reads the messages of a subscription. Dropping it closes its connection.
pub(super) struct MqttSource {
    request: Arc<SubscriberSettings>,
    filters: Vec<String>,
    /// How many messages the broker may leave unacknowledged.
    receive_maximum: u16,
    subscription: Option<ActiveSubscription>,
    count: u64,
    skipped: u64,
}

/// A received message that is not acknowledged yet.
struct PendingMessage {
    /// `None` for an undecodable or ignored message.
    message: Option<Value>,
    /// The message with its raw payload, and the decoding error; `None` with `skip_invalid`.
    invalid: Option<(Value, Error)>,
    inbound: InboundMessage,
}

impl PendingMessage {
    /// Takes the message as a stream item.
    fn take_item(&mut self) -> Option<Item> {
        self.message.take().map(|message| reply::request_item(message, &self.inbound.message))
    }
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
        Self { request, filters, receive_maximum: RECEIVE_MAXIMUM, subscription: None, count: 0, skipped: 0 }
    }

    /// Collects messages until the message limit or the time limit is reached. It acknowledges them only then, so a
    /// failure causes redelivery. It acknowledges earlier only if the Receive Maximum would stop the broker.
    ///
    /// # Errors
    /// Connection and subscription errors; kind `Invalid`, code `mqtt.payload`.
    pub(super) async fn collect(mut self, cx: &Context) -> Result<Outputs> {
        let end = Instant::now() + self.request.timeout;
        let max_messages = self.request.max_messages.unwrap_or_default();
        self.receive_maximum = u16::try_from(max_messages).unwrap_or(u16::MAX).max(RECEIVE_MAXIMUM);
        let broker = self.open(end, cx).await?;
        // A broker of 3.1.1 stops at a limit of its own, and redelivers only in a persistent session.
        let max_held =
            if broker.is_v311 && !self.request.session.persistent { 1 } else { self.receive_maximum };
        let mut messages = Vec::<Value>::new();
        let mut held = Vec::<PendingMessage>::new();
        while !self.is_finished() && Instant::now() < end {
            cx.check()?;
            if held.len() >= usize::from(max_held) {
                self.acknowledge(&held);
                messages.extend(held.drain(..).filter_map(|pending| pending.message));
            }
            let mut batch = self.batch(Some(end), MAX_BATCH_MESSAGES, cx).await?;
            if let Some((_, error)) = batch.iter_mut().find_map(|pending| pending.invalid.take()) {
                return Err(error);
            }
            held.extend(batch);
            self.discard_redelivered(&mut held);
        }
        self.acknowledge(&held);
        messages.extend(held.into_iter().filter_map(|pending| pending.message));
        let mut outputs = self.close().await;
        outputs.set(Out::MESSAGES, messages);
        Ok(outputs)
    }

    async fn open(&mut self, deadline: Instant, cx: &Context) -> Result<BrokerCapabilities> {
        let mut connect = self.request.settings.connect_options(cx).await?;
        connect.options.set_receive_maximum(Some(self.receive_maximum));
        connect.transport.max_message_bytes = Some(self.request.max_message_bytes);
        let filters = self.filters.clone();
        let qos = self.request.qos;
        let socket = Arc::clone(&connect.transport.socket);
        let mut inbox = SubscriptionInbox::new(filters, qos, self.receive_maximum, socket, cx.clone());
        inbox.linger_ms = self.request.linger_ms;
        if self.request.skip_retained {
            inbox.retained = RetainForwardRule::Never;
        }
        let inbox = Arc::new(inbox);
        let connection = MqttConnection::open(connect, self.request.session, Some(Arc::clone(&inbox)));
        let capabilities = connection.ready(deadline).await?;
        let end = self.request.duration.map(|duration| Instant::now() + duration);
        self.subscription = Some(ActiveSubscription { connection, inbox, end });
        Ok(capabilities)
    }

    /// Returns whether the message limit or the time limit is reached.
    fn is_finished(&self) -> bool {
        let end = self.subscription.as_ref().and_then(|subscription| subscription.end);
        self.request.max_messages.is_some_and(|max| self.count >= max)
            || end.is_some_and(|end| Instant::now() >= end)
    }

    /// Returns up to `limit` messages, or none if none arrives before `deadline`. Cancel-safe.
    async fn batch(
        &mut self,
        deadline: Option<Instant>,
        limit: usize,
        cx: &Context,
    ) -> Result<Vec<PendingMessage>> {
        let Some(subscription) = &self.subscription else {
            return Err(Error::internal("a subscription was used before it was opened"));
        };
        let remaining = self.request.max_messages.map_or(u64::MAX, |max| max - self.count);
        let max_batch = usize::try_from(remaining).unwrap_or(usize::MAX).min(limit);
        let deadline = subscription.end.into_iter().chain(deadline).min();
        let received = loop {
            let received = subscription.inbox.take(max_batch);
            if !received.is_empty() {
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
        let mut batch = Vec::with_capacity(received.len());
        for mut inbound in received {
            let mut message = None;
            let mut invalid = None;
            match self.request.format.decode(
                inbound.message.payload.clone(),
                self.request.encoding,
                ERROR_CODE,
            ) {
                _ if self.request.ignores(&inbound) => {}
                _ if v311::is_oversized(&inbound.message) => {
                    self.skipped += 1;
                    cx.warn("mqtt.too_large", 1, || oversized(&inbound, self.request.max_message_bytes));
                }
                Ok(payload) => {
                    self.count += 1;
                    message = Some(describe(&inbound, payload));
                }
                Err(error) => {
                    self.skipped += 1;
                    let error = error.at(String::from_utf8_lossy(&inbound.message.topic).into_owned());
                    if self.request.skip_invalid {
                        log_skipped(self.skipped, &error);
                    } else {
                        let error = if error.hint().is_some() { error } else { error.with_hint(SKIP_HINT) };
                        invalid = Some((describe(&inbound, text_or_bytes(&inbound.message.payload)), error));
                    }
                }
            }
            // An acknowledgement needs no payload.
            inbound.message.payload.clear();
            batch.push(PendingMessage { message, invalid, inbound });
        }
        Ok(batch)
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
        held.retain(|PendingMessage { message, inbound, .. }| {
            let is_redelivered =
                inbound.message.qos != QoS::AtMostOnce && redelivered.contains(&inbound.connection);
            if is_redelivered && !self.request.ignores(inbound) {
                *(if message.is_some() { &mut *count } else { &mut *skipped }) -= 1;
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
        for inbound in inbound.filter(|inbound| Some(inbound.connection) == current) {
            if subscription.connection.client.try_ack(&inbound.message).is_err() {
                tracing::debug!(
                    target: "kailash_nodes::mqtt::source",
                    broker = subscription.connection.broker,
                    "cannot acknowledge an MQTT message; it may be redelivered"
                );
            }
        }
    }

    /// Closes the connection and returns the non-streaming outputs.
    async fn close(&mut self) -> Outputs {
        let mut outputs = Outputs::none(Out::LEN);
        let mut dropped = 0;
        if let Some(subscription) = self.subscription.take() {
            dropped = subscription.inbox.dropped();
            subscription.connection.close().await;
        }
        outputs.set(Out::COUNT, self.count);
        outputs.set(Out::DROPPED, dropped);
        outputs.set(Out::SKIPPED, self.skipped);
        outputs
    }
}

fn oversized(inbound: &InboundMessage, max_bytes: u32) -> Error {
    Error::new(
        ErrorKind::Limit,
        "mqtt.too_large",
        format!("skipped a message of more than {max_bytes} bytes"),
    )
    .at(String::from_utf8_lossy(&inbound.message.topic).into_owned())
    .with_hint("raise `max_message_bytes`")
}

/// Converts a message to the map that the node emits.
fn describe(inbound: &InboundMessage, payload: Value) -> Value {
    let mut map = Map::with_capacity(5);
    map.insert("topic", String::from_utf8_lossy(&inbound.message.topic).as_ref());
    map.insert("payload", payload);
    map.insert("qos", inbound.message.qos as u8);
    map.insert("retain", inbound.message.retain);
    map.insert("received_at", inbound.received_at.to_string());
    map.into()
}

async fn emit_batch(batch: &mut [PendingMessage], out: &mut dyn Emit) -> Result<()> {
    // A flow reports it and continues. It must be acknowledged then, or it is redelivered and blocks later messages.
    for (message, error) in batch.iter_mut().filter_map(|pending| pending.invalid.take()) {
        out.leave_out(message.into(), error).await?;
    }

    let items: Vec<Item> = batch.iter_mut().filter_map(PendingMessage::take_item).collect();
    if items.is_empty() { Ok(()) } else { out.emit(Out::MESSAGES, items).await }
}

#[async_trait]
impl Source for MqttSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if self.subscription.is_none() {
            self.open(Instant::now() + self.request.timeout, cx).await?;
        }
        if self.is_finished() {
            return Ok(Progress::End);
        }
        let next = self.batch(None, MAX_BATCH_MESSAGES.min(out.room()), cx);
        let mut batch = within_pull(out, next).await.transpose()?.unwrap_or_default();
        emit_batch(&mut batch, out).await?;

        // The flush may wait for a sync interval. The flow ends that wait when it has many messages, so it must get them.
        while batch.iter().any(|pending| pending.inbound.message.qos != QoS::AtMostOnce) {
            let takes_more = batch.len() < MAX_BATCH_MESSAGES && out.room() > 1 && !self.is_finished();
            let limit = MAX_BATCH_MESSAGES.min(out.room());
            let mut more = tokio::select! {
                biased;
                flushed = out.flush() => {
                    flushed?;
                    break;
                }
                more = self.batch(None, limit, cx), if takes_more => more?,
            };
            emit_batch(&mut more, out).await?;
            batch.append(&mut more);
        }
        self.acknowledge(&batch);
        Ok(if self.is_finished() { Progress::End } else { Progress::More })
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        Ok(self.close().await)
    }

    fn pressure(&self) -> Backpressure {
        if self.request.qos == QoS::AtMostOnce { Backpressure::Lossy } else { Backpressure::Pausable }
    }
}
