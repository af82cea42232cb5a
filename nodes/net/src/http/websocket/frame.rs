//! Converts between values and WebSocket messages, and maps connection errors.

use std::time::Duration;

use kailash_core::{Error, ErrorKind, Result, Retry, Value};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio_tungstenite::tungstenite::{self, Message, error::ProtocolError};

/// The error code for a connection that the server closed.
pub(super) const CLOSED_CODE: &str = "websocket.closed";

/// The format in which a received message is decoded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MessageFormat {
    /// Text for a text message, bytes for a binary message.
    #[default]
    Auto,
    /// A value parsed from JSON.
    Json,
}

/// Encodes `value` as a message. Text and bytes are unchanged; all other values become JSON.
///
/// # Errors
/// Kind `Invalid`, code `websocket.message`.
pub(super) fn encode(value: Value) -> Result<Message> {
    match value {
        Value::Str(text) => Ok(Message::text(text.as_str())),
        Value::Bytes(bytes) => Ok(Message::Binary((*bytes).clone())),
        other => other
            .to_json()
            .map(Message::text)
            .map_err(|error| Error::invalid("websocket.message", error.message().to_owned())),
    }
}

/// Decodes a message and returns it with its size in bytes. Returns `None` for a control frame.
///
/// # Errors
/// Kind `Invalid`, code `websocket.json`, if the payload does not match `format`.
pub(super) fn decode(message: Message, format: MessageFormat) -> Result<Option<(Value, usize)>> {
    let size = message.len();
    let value = match (message, format) {
        (Message::Text(text), MessageFormat::Auto) => text.as_str().into(),
        (Message::Binary(bytes), MessageFormat::Auto) => Value::bytes(bytes),
        (Message::Text(text), MessageFormat::Json) => from_json(text.as_bytes())?,
        (Message::Binary(bytes), MessageFormat::Json) => from_json(&bytes)?,
        (Message::Ping(_) | Message::Pong(_) | Message::Close(_) | Message::Frame(_), _) => return Ok(None),
    };
    Ok(Some((value, size)))
}

/// Returns the undecoded payload of a message.
pub(super) fn raw_value(message: Message) -> Value {
    match message {
        Message::Text(text) => text.as_str().into(),
        other => Value::bytes(other.into_data()),
    }
}

fn from_json(bytes: &[u8]) -> Result<Value> {
    Value::from_external_json(bytes).map_err(|error| {
        Error::invalid("websocket.json", format!("a message is not JSON: {error}")).with_source(error)
    })
}

/// Converts a connection error. A lost connection is retryable only if no message was sent.
pub(super) fn map_error(error: tungstenite::Error, has_sent: bool) -> Error {
    use tungstenite::Error as Failure;
    match error {
        Failure::Capacity(limit) => {
            Error::new(ErrorKind::Limit, "websocket.too_large", format!("a message is too long: {limit}"))
                .with_retry(Retry::Never)
                .with_hint("raise `max_message_bytes`")
        }
        Failure::Io(_) | Failure::ConnectionClosed | Failure::AlreadyClosed => {
            connection_lost(&error, has_sent)
        }
        Failure::Protocol(ProtocolError::ResetWithoutClosingHandshake) => connection_lost(&error, has_sent),
        other => Error::invalid("websocket.protocol", format!("the server violated the protocol: {other}")),
    }
}

fn connection_lost(error: &tungstenite::Error, has_sent: bool) -> Error {
    let retry = if has_sent { Retry::Never } else { Retry::After(Duration::ZERO) };
    let message = format!("the connection was lost: {error}");
    Error::new(ErrorKind::Unavailable, "websocket.io", message).with_retry(retry)
}

/// Creates the error for a server that closed the connection before all messages were sent.
pub(super) fn closed_early(code: u16) -> Error {
    let message = format!("the server closed the connection with code {code} before all messages were sent");
    Error::new(ErrorKind::Unavailable, CLOSED_CODE, message).with_retry(Retry::Never)
}

/// Creates the error for a duration that elapsed before all messages were sent.
pub(super) fn send_timeout(limit: Duration) -> Error {
    Error::new(
        ErrorKind::Timeout,
        "websocket.timeout",
        format!("not all messages were sent within {limit:?}"),
    )
    .with_retry(Retry::Never)
    .with_hint("raise `duration_s`; the server may have received some of the messages")
}

/// Creates the error for a close code after which a reconnect may succeed.
pub(super) fn closed(code: u16) -> Error {
    let message = format!("the server closed the connection with code {code}");
    Error::new(ErrorKind::Unavailable, CLOSED_CODE, message)
}
