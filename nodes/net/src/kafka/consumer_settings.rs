//! The settings of a Kafka consumer, and the decoding of its messages.

use std::time::Duration;

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Map, Result, Retry, Value, exec::Timestamp, node::Context};
use rdkafka::{
    ClientConfig, Message,
    message::{BorrowedMessage, Headers},
};

use super::{
    format::{ERROR_CODE, text_or_bytes},
    settings::KafkaSettings,
};
use crate::messaging::{PayloadEncoding, PayloadFormat};

/// The maximum interval between heartbeats.
const MAX_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// How long a member may go without polling before it leaves its group.
pub(super) const MAX_POLL_INTERVAL: Duration = Duration::from_secs(300);
/// Kilobytes that the client fetches ahead.
const PREFETCH_KB: u32 = 4096;
/// How soon the client fetches again after it has found those full. It is not notified when they have room, and its default
/// of a second is much longer than a flow needs to empty them.
const PREFETCH_BACKOFF_MS: u32 = 10;
/// The least that the client asks for in one fetch.
const MIN_FETCH_BYTES: u32 = 1 << 20;
/// The largest response: the largest batch that librdkafka can write, with room for its headers. A broker returns its
/// first batch whole, whatever the fetch asks for (KIP-74), and a client that refuses it never gets past that batch.
const MAX_RESPONSE_BYTES: u32 = 1_000_000_000 + (1 << 20);

/// The validated settings of a `KafkaConsumer` node.
#[derive(Clone)]
pub(super) struct ConsumerSettings {
    pub(super) settings: KafkaSettings,
    pub(super) group_id: String,
    pub(super) from_earliest: bool,
    pub(super) format: PayloadFormat,
    pub(super) encoding: Option<PayloadEncoding>,
    pub(super) skip_invalid: bool,
    pub(super) max_messages: Option<u64>,
    pub(super) duration: Option<Duration>,
    pub(super) timeout: Duration,
    pub(super) session_timeout: Duration,
    /// At least `session_timeout`.
    pub(super) max_poll_interval: Duration,
    pub(super) max_message_bytes: u32,
}

impl ConsumerSettings {
    /// Returns the librdkafka config of the consumer.
    ///
    /// # Errors
    /// Fails if the secret cannot be read.
    pub(super) async fn client_config(&self, cx: &Context) -> Result<ClientConfig> {
        let mut config = self.settings.client_config(cx).await?;
        let max_bytes = self.max_message_bytes;
        config
            .set("group.id", &self.group_id)
            // Also for `latest`, whose start offsets the member sets. The reset then applies only to a partition that
            // was added later, and to an offset that retention has overtaken. It skips none of their messages.
            .set("auto.offset.reset", "earliest")
            .set("session.timeout.ms", self.session_timeout.as_millis().to_string())
            .set(
                "heartbeat.interval.ms",
                (self.session_timeout / 3).min(MAX_HEARTBEAT_INTERVAL).as_millis().max(1).to_string(),
            )
            .set("max.poll.interval.ms", self.max_poll_interval.as_millis().to_string())
            .set("enable.auto.commit", "false")
            .set("enable.auto.offset.store", "false")
            .set("allow.auto.create.topics", "false")
            .set("queued.max.messages.kbytes", PREFETCH_KB.to_string())
            .set("fetch.queue.backoff.ms", PREFETCH_BACKOFF_MS.to_string())
            .set("fetch.message.max.bytes", max_bytes.to_string())
            .set("fetch.max.bytes", max_bytes.max(MIN_FETCH_BYTES).to_string())
            .set("receive.message.max.bytes", MAX_RESPONSE_BYTES.to_string());
        Ok(config)
    }

    /// Describes a message that [`ConsumerSettings::decode`] rejects: its position, and its raw value unless that is
    /// too large.
    pub(super) fn describe_invalid(&self, message: &BorrowedMessage<'_>) -> Value {
        let value = message.payload().filter(|payload| payload.len() <= self.max_message_bytes as usize);
        let mut map = Map::with_capacity(4);
        map.insert("topic", message.topic());
        map.insert("partition", message.partition());
        map.insert("offset", message.offset());
        map.insert("value", value.map_or(Value::Null, text_or_bytes));
        map.into()
    }

    /// Converts a message to the map that the node emits.
    ///
    /// # Errors
    /// Kind `Limit`, code `kafka.too_large`; kind `Invalid`, code `kafka.value`.
    pub(super) fn decode(&self, message: &BorrowedMessage<'_>) -> Result<Value> {
        let location = || format!("{}[{}] at {}", message.topic(), message.partition(), message.offset());
        let value = match message.payload() {
            None => Value::Null,
            Some(payload) if payload.len() > self.max_message_bytes as usize => {
                let text = format!(
                    "a message has {} bytes, more than the limit of {}",
                    payload.len(),
                    self.max_message_bytes
                );
                let error = Error::new(ErrorKind::Limit, "kafka.too_large", text).with_retry(Retry::Never);
                return Err(error
                    .at(location())
                    .with_hint("raise `max_message_bytes`, or set `skip_invalid`"));
            }
            Some(payload) => {
                let content = Bytes::copy_from_slice(payload);
                self.format
                    .decode(content, self.encoding, ERROR_CODE)
                    .map_err(|error| error.at(location()))?
            }
        };
        let headers: Map = message
            .headers()
            .into_iter()
            .flat_map(|headers| headers.iter())
            .map(|header| (header.key.into(), header.value.map_or(Value::Null, text_or_bytes)))
            .collect();
        let mut map = Map::with_capacity(7);
        map.insert("topic", message.topic());
        map.insert("partition", message.partition());
        map.insert("offset", message.offset());
        map.insert("key", message.key().map_or(Value::Null, text_or_bytes));
        map.insert("value", value);
        map.insert("headers", headers);
        let timestamp =
            message.timestamp().to_millis().map(|millis| Timestamp::from_unix_millis(millis).to_string());
        map.insert("timestamp", timestamp.map_or(Value::Null, Value::from));
        Ok(map.into())
    }
}
