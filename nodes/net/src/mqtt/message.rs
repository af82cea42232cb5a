//! Builds MQTT messages from node inputs and stream items.

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Result, Retry, Text, Value};
use rumqttc::QoS;

use super::{payload, topic};

/// The keys of a message map, as `MQTTSubscribe` emits it and `MQTTPublish` accepts it.
const MESSAGE_KEYS: [&str; 5] = ["topic", "payload", "qos", "retain", "received_at"];

/// A message to publish.
#[derive(Clone, Debug)]
pub(super) struct MqttMessage {
    pub(super) topic: Text,
    pub(super) payload: Bytes,
    pub(super) qos: QoS,
    pub(super) retain: bool,
    /// The correlation data of the request, if this message is a response.
    pub(super) correlation: Option<Bytes>,
}

/// The settings of the node, for the fields that a message does not set.
#[derive(Clone, Debug)]
pub(super) struct MqttMessageDefaults {
    pub(super) topic: Option<Text>,
    pub(super) qos: Option<QoS>,
    pub(super) retain: Option<bool>,
    /// Whether the messages are responses, which always go to `topic` and ignore their own settings.
    pub(super) reply: bool,
    pub(super) max_payload_bytes: usize,
}

impl MqttMessageDefaults {
    /// Converts `value` to a message. A map is a message if it has `payload` and no keys other than [`MESSAGE_KEYS`].
    /// Any other value becomes the payload.
    ///
    /// The fields of a message override the settings, unless it has `received_at`. They then only say how it has arrived,
    /// and the settings override them.
    ///
    /// # Errors
    /// Kind `Invalid`: codes `mqtt.topic`, `mqtt.payload`, `mqtt.qos`, `mqtt.retain`; kind `Limit`, code `mqtt.too_large`.
    pub(super) fn message(&self, value: &Value) -> Result<MqttMessage> {
        let map = value.as_map().filter(|map| {
            map.contains_key("payload") && map.keys().all(|key| MESSAGE_KEYS.contains(&key.as_str()))
        });
        let Some(map) = map else { return self.with_payload(value) };

        let is_received = map.contains_key("received_at");
        let field = |key: &str, is_set: bool| {
            // For a response the map may be the request itself, whose fields describe how the request was sent.
            let is_overridden = self.reply || is_received && is_set;
            map.get(key).filter(|value| !value.is_null() && !is_overridden)
        };
        let topic = match field("topic", self.topic.is_some()) {
            Some(Value::Str(topic)) => Some(topic.clone()),
            Some(_) => return Err(Error::invalid("mqtt.topic", "the topic of a message must be text")),
            None => self.topic.clone(),
        };
        let qos = match field("qos", self.qos.is_some()) {
            Some(number) => Some(parse_qos(number.as_u64())?),
            None => self.qos,
        };
        let retain = match field("retain", self.retain.is_some()) {
            Some(Value::Bool(retain)) => Some(*retain),
            Some(_) => {
                return Err(Error::invalid("mqtt.retain", "`retain` of a message must be true or false"));
            }
            None => self.retain,
        };
        let payload = map.get("payload").unwrap_or(&Value::Null);
        Self { topic, qos, retain, ..self.clone() }.with_payload(payload)
    }

    /// Builds a message from `payload` and the defaults.
    ///
    /// # Errors
    /// The same as [`MqttMessageDefaults::message`].
    pub(super) fn with_payload(&self, payload: &Value) -> Result<MqttMessage> {
        let topic = self.topic.clone().ok_or_else(|| {
            Error::invalid("mqtt.topic", "a message has no topic")
                .with_hint("set `topic` on the node or on each message")
        })?;
        topic::validate_name(&topic)?;
        let payload = payload::encode(payload)?;
        if payload.len() > self.max_payload_bytes {
            let message = format!(
                "a payload has {} bytes, more than the limit of {}",
                payload.len(),
                self.max_payload_bytes
            );
            let error = Error::new(ErrorKind::Limit, "mqtt.too_large", message).with_retry(Retry::Never);
            return Err(error.at(topic.as_str()).with_hint("raise `max_payload_bytes`"));
        }

        let qos = self.qos.unwrap_or(QoS::AtLeastOnce);
        Ok(MqttMessage { topic, payload, qos, retain: self.retain.unwrap_or(false), correlation: None })
    }
}

/// Converts a number to a QoS level.
///
/// # Errors
/// Kind `Invalid`, code `mqtt.qos`.
pub(super) fn parse_qos(number: Option<u64>) -> Result<QoS> {
    match number {
        Some(0) => Ok(QoS::AtMostOnce),
        Some(1) => Ok(QoS::AtLeastOnce),
        Some(2) => Ok(QoS::ExactlyOnce),
        _ => Err(Error::invalid("mqtt.qos", "`qos` must be 0, 1 or 2")
            .with_hint("0: at most once, 1: at least once, 2: exactly once")),
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn defaults() -> MqttMessageDefaults {
        MqttMessageDefaults {
            topic: Some("d".into()),
            qos: None,
            retain: None,
            reply: false,
            max_payload_bytes: 100,
        }
    }

    #[test]
    fn message_maps_override_defaults_and_other_items_become_payloads() {
        let item = value!({"topic": "a/b", "payload": 1, "qos": 2, "retain": true});
        let message = defaults().message(&item).unwrap();
        assert_eq!((message.topic.as_str(), &*message.payload), ("a/b", b"1".as_slice()));
        assert_eq!((message.qos, message.retain), (QoS::ExactlyOnce, true));
        for item in [value!({"payload": 1, "unit": "C"}), value!({"temp": 20}), value!("on"), value!(null)] {
            let message = defaults().message(&item).unwrap();
            assert_eq!((message.topic.as_str(), message.qos), ("d", QoS::AtLeastOnce));
            assert_eq!(&*message.payload, payload::encode(&item).unwrap());
        }
    }

    fn received() -> Value {
        value!({"topic": "raw/1", "payload": 1, "qos": 0, "retain": true, "received_at": "2026-01-01T00:00:00Z"})
    }

    #[test]
    fn settings_override_the_fields_of_a_received_message() {
        let settings = MqttMessageDefaults { qos: Some(QoS::ExactlyOnce), retain: Some(false), ..defaults() };

        let message = settings.message(&received()).unwrap();

        assert_eq!(message.topic, "d");
        assert_eq!(message.qos, QoS::ExactlyOnce);
        assert!(!message.retain);
    }

    #[test]
    fn received_message_keeps_the_fields_that_the_node_does_not_set() {
        let bridge = MqttMessageDefaults { topic: None, ..defaults() };

        let message = bridge.message(&received()).unwrap();

        assert_eq!(message.topic, "raw/1");
        assert_eq!(message.qos, QoS::AtMostOnce);
        assert!(message.retain);
    }

    #[test]
    fn invalid_messages_are_rejected() {
        for (item, code) in [
            (value!({"topic": "a/#", "payload": 1}), "mqtt.topic"),
            (value!({"topic": 7, "payload": 1}), "mqtt.topic"),
            (value!({"payload": 1, "qos": 3}), "mqtt.qos"),
            (value!({"payload": 1, "qos": "1"}), "mqtt.qos"),
            (value!({"payload": 1, "retain": 1}), "mqtt.retain"),
            (value!({"payload": (f64::NAN)}), "mqtt.payload"),
            (value!({"payload": ("x".repeat(101))}), "mqtt.too_large"),
        ] {
            assert_eq!(defaults().message(&item).unwrap_err().code(), code);
        }
        let no_topic = MqttMessageDefaults { topic: None, ..defaults() };
        assert_eq!(no_topic.message(&value!(1)).unwrap_err().code(), "mqtt.topic");
    }
}
