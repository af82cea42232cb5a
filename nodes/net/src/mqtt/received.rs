//! Turns a received message into the item that `MQTTSubscribe` emits.

use std::time::Duration;

use kailash_core::{Error, Map, Result, Value, exec::Timestamp, node::Item};

use super::{codec, error, inbox::InboundMessage, payload::ERROR_CODE, reply, subscribe::SubscriberSettings};
use crate::messaging::text_or_bytes;

const SKIP_HINT: &str = "set `skip_invalid` to skip such messages";

/// The wait of a message whose age is unknown, which exceeds every `max_age`.
const UNKNOWN_WAIT: Duration = Duration::from_secs(u32::MAX as u64);
/// A shorter wait is not recorded, which spares nearly all items their metadata.
const MIN_RECORDED_WAIT: Duration = Duration::from_millis(100);

/// A received message that is not acknowledged yet.
pub(super) struct PendingMessage {
    pub(super) content: Content,
    pub(super) inbound: InboundMessage,
}

pub(super) enum Content {
    /// The map that the node emits.
    Valid(Value),
    /// The map with the raw payload, and why that is invalid.
    Invalid(Value, Error),
    /// The message is invalid, and only counted.
    Skipped,
    /// The message is only acknowledged, and counted nowhere.
    Ignored,
}

impl PendingMessage {
    /// Returns the map of a valid message.
    pub(super) fn into_value(self) -> Option<Value> {
        match self.content {
            Content::Valid(message) => Some(message),
            _ => None,
        }
    }
}

/// Decodes the payload of `inbound`.
///
/// # Errors
/// Kind `Invalid`, code `mqtt.payload`; kind `Limit`, code `mqtt.too_large`.
pub(super) fn decode(request: &SubscriberSettings, inbound: &InboundMessage) -> Result<Value> {
    let message = &inbound.message;
    let payload = match codec::is_oversized(message) {
        true => Err(error::oversized(request.max_message_bytes)),
        false => request.format.decode(message.payload.clone(), request.encoding, ERROR_CODE),
    };
    match payload {
        Ok(payload) => Ok(describe(inbound, payload)),
        Err(error) => Err(error.at(String::from_utf8_lossy(&message.topic).into_owned())),
    }
}

/// Returns the content of a message that [`decode`] has refused with `error`.
pub(super) fn invalid(inbound: &InboundMessage, error: Error) -> Content {
    let is_cut_off = codec::is_oversized(&inbound.message);
    let payload = if is_cut_off { Value::Null } else { text_or_bytes(&inbound.message.payload) };
    let error = if error.hint().is_some() { error } else { error.with_hint(SKIP_HINT) };
    Content::Invalid(describe(inbound, payload), error)
}

/// Wraps the map of `inbound` in an item, with the way to its requester and with how long it may have waited by `now`.
pub(super) fn item(
    request: &SubscriberSettings,
    message: Value,
    inbound: &InboundMessage,
    now: Timestamp,
) -> Item {
    // A retained message may have any age, unless the flow asks for it as the present state. A redelivered one may have
    // been emitted before a crash, and must not reach a machine twice.
    let is_of_any_age = inbound.message.retain && request.skip_retained != Some(false) || inbound.message.dup;
    let wait = match inbound.published_after {
        // A time in the future shows that the clock was set back.
        Some(time) if !is_of_any_age && time <= now => now.saturating_since(time),
        _ => UNKNOWN_WAIT,
    };

    let item = reply::request_item(message, &inbound.message);
    if wait < MIN_RECORDED_WAIT { item } else { item.with_prior_wait(wait) }
}

fn describe(inbound: &InboundMessage, payload: Value) -> Value {
    let mut map = Map::with_capacity(5);
    map.insert("topic", String::from_utf8_lossy(&inbound.message.topic).as_ref());
    map.insert("payload", payload);
    map.insert("qos", inbound.message.qos as u8);
    map.insert("retain", inbound.message.retain);
    map.insert("received_at", inbound.received_at.to_string());
    map.into()
}
