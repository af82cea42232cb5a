//! The birth message and the last will, with which others see whether a client is connected.

use bytes::Bytes;
use kailash_core::{Error, Result, Value, node::Role};
use rumqttc::{AsyncClient, LastWill, PublishNotice, PublishOptions, PublishResult, QoS};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{error, message::parse_qos, payload, topic};

/// The limit of the two-byte length of a will.
const MAX_PAYLOAD_BYTES: usize = 65_535;

/// A message about the state of the connection.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "PresenceMessage")]
pub(super) struct PresenceConfig {
    /// The topic, without wildcards.
    #[schemars(transform = Role::Topic)]
    topic: String,
    /// The payload, of at most 65,535 bytes. Text is sent unchanged, anything else as JSON.
    #[schemars(transform = Role::Data)]
    payload: Value,
    /// The quality of service: 0, 1 or 2.
    #[serde(default = "default_qos")]
    qos: u8,
    /// Whether the broker retains the message for later subscribers.
    #[serde(default)]
    retain: bool,
}

fn default_qos() -> u8 {
    1
}

impl PresenceConfig {
    /// # Errors
    /// Kind `Invalid`, codes `mqtt.topic`, `mqtt.payload` and `mqtt.qos`.
    pub(super) fn message(&self) -> Result<PresenceMessage> {
        topic::validate_name(&self.topic)?;
        parse_qos(Some(self.qos.into()))?;

        let payload = payload::encode(&self.payload)?;
        if payload.len() > MAX_PAYLOAD_BYTES {
            let message = format!("the payload has more than {MAX_PAYLOAD_BYTES} bytes");
            return Err(
                Error::invalid(payload::ERROR_CODE, message).with_hint("use a short text, such as `online`")
            );
        }
        Ok(PresenceMessage { topic: self.topic.clone(), payload, qos: self.qos, retain: self.retain })
    }
}

/// A validated birth message or will.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct PresenceMessage {
    topic: String,
    payload: Bytes,
    /// A number, because [`QoS`] cannot be hashed.
    qos: u8,
    retain: bool,
}

/// The messages of one connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct PresenceMessages {
    pub(super) birth: Option<PresenceMessage>,
    pub(super) will: Option<PresenceMessage>,
}

impl PresenceMessage {
    fn qos(&self) -> QoS {
        parse_qos(Some(self.qos.into())).unwrap_or(QoS::AtLeastOnce)
    }

    pub(super) fn to_will(&self) -> LastWill {
        LastWill::new(&self.topic, self.payload.to_vec(), self.qos(), self.retain, None)
    }

    /// Returns the message as far as a broker supports it, which would otherwise end each new connection.
    pub(super) fn within(&self, max_qos: u8, may_retain: bool) -> Self {
        Self { qos: self.qos.min(max_qos), retain: self.retain && may_retain, ..self.clone() }
    }

    /// Queues the message. Returns `None` if the queue is full.
    pub(super) fn try_publish(&self, client: &AsyncClient) -> Option<PublishNotice> {
        let options = PublishOptions::new(self.qos()).retain(self.retain);
        client.try_publish_tracked(self.topic.as_str(), self.payload.clone(), options).ok()
    }
}

/// Logs it if `broker` rejects the message of `notice`. No item waits for that message, so nothing else would show it.
pub(super) async fn warn_of_rejection(notice: PublishNotice, broker: String) {
    let rejection = match notice.wait_async().await {
        Ok(PublishResult::Qos1(ack)) => error::from_puback(ack.reason),
        Ok(PublishResult::Qos2PubRecRejected(ack)) => error::from_pubrec(ack.reason),
        _ => None,
    };
    if let Some(error) = rejection {
        tracing::warn!(
            target: "kailash_nodes::mqtt::presence",
            broker,
            %error,
            "an MQTT broker rejected a birth message or a will"
        );
    }
}
