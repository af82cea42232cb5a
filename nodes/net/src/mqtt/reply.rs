//! The request/response pattern of MQTT 5.0 (section 4.10): response topics and correlation data.
//!
//! ```text
//! request ──> item with response topic ──> nodes of the flow ──> response to that topic
//! ```

use kailash_core::{Error, Result, Value, node::Item, value};
use rumqttc::Publish;

use super::message::{MqttMessage, MqttMessageDefaults};

/// The metadata key that routes the response to an item. Its value is a map of `topic` and `correlation`, which may be
/// null.
const REPLY_META_KEY: &str = "mqtt_reply";

/// Wraps `message` in an item. If `request` has a response topic, the item's metadata records it.
pub(super) fn request_item(message: Value, request: &Publish) -> Item {
    let item = Item::from(message);
    let Some(properties) = &request.properties else { return item };
    let Some(topic) = properties.response_topic.as_deref() else { return item };
    // Copied, because a slice would hold the whole request in memory.
    let correlation = properties.correlation_data.as_ref().map(|data| Value::bytes(data.to_vec()));
    item.with_meta(REPLY_META_KEY, value!({"topic": topic, "correlation": correlation}))
}

/// Builds the response message for `item`.
///
/// # Errors
/// Kind `Invalid`, code `mqtt.reply`, if `item` has no response topic; the errors of [`MqttMessageDefaults::message`]
/// for that topic.
pub(super) fn response(defaults: &MqttMessageDefaults, item: &Item) -> Result<MqttMessage> {
    let reply = item.meta.as_ref().and_then(|meta| meta.get(REPLY_META_KEY));
    let Some(Value::Str(topic)) = reply.and_then(|reply| reply.get("topic")) else {
        let error =
            Error::invalid("mqtt.reply", "the item does not come from a request with a response topic");
        return Err(error.with_hint(
            "connect items that each derive from a single message of `MQTTSubscribe`, over MQTT 5",
        ));
    };
    let correlation = reply.and_then(|reply| reply.get("correlation")).and_then(Value::as_bytes).cloned();
    let defaults = MqttMessageDefaults { topic: Some(topic.clone()), ..defaults.clone() };
    Ok(MqttMessage { correlation, ..defaults.message(&item.value)? })
}

#[cfg(test)]
mod tests {
    use rumqttc::{PublishProperties, QoS};

    use super::*;

    /// Returns the response to a request with the response topic `topic`, if the flow changes nothing.
    fn echo_response(topic: &str) -> Result<MqttMessage> {
        let properties = PublishProperties {
            response_topic: Some(topic.to_owned()),
            correlation_data: Some("7".into()),
            ..PublishProperties::default()
        };
        let request = Publish::new("ask", QoS::AtLeastOnce, "x", Some(properties));
        let defaults =
            MqttMessageDefaults { topic: None, qos: None, retain: None, reply: true, max_payload_bytes: 100 };
        response(&defaults, &request_item(value!({"topic": "ask", "payload": "x"}), &request))
    }

    #[test]
    fn response_goes_to_the_response_topic() {
        let message = echo_response("answers/7").unwrap();
        assert_eq!((message.topic.as_str(), &*message.payload), ("answers/7", b"x".as_slice()));
        assert_eq!(message.correlation, Some("7".into()));
    }

    #[test]
    fn invalid_response_topic_is_rejected() {
        for topic in ["answers/#", "+/7", "", "a\0b"] {
            assert_eq!(echo_response(topic).unwrap_err().code(), "mqtt.topic", "{topic}");
        }
    }
}
