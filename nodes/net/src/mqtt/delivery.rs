//! Publishes MQTT messages in order and waits for the broker's acknowledgements.
//!
//! ```text
//! window of messages ─> connected ─> all sent ─> acknowledgements ─> next window
//!                          ^                          │
//!                          └──── QoS 0, 1: resent ────┴─ session lost: QoS 2 is in doubt
//! ```
//! A rejected message does not block the others.

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Result, Retry};
use rumqttc::{PublishNotice, PublishNoticeError, PublishOptions, PublishProperties, PublishResult, QoS};
use tokio::time::{Instant, timeout_at};

use super::{
    connection::{BrokerCapabilities, MAX_IN_FLIGHT, MqttConnection},
    error,
    message::MqttMessage,
};
use crate::messaging::RejectedMessage;

/// The maximum number of messages in flight.
const WINDOW_SIZE: usize = MAX_IN_FLIGHT as usize;
/// The maximum size of a PUBLISH packet without its topic, payload and correlation data.
const MAX_HEADER_BYTES: usize = 16;

/// Publishes `messages`, and waits until those of QoS 1 and 2 are acknowledged and those of QoS 0 are sent. Returns the
/// messages that were rejected permanently or are in doubt (code `mqtt.in_doubt`).
///
/// # Errors
/// A connection error; kind `Timeout`, code `mqtt.timeout`, if an acknowledgement does not arrive before `deadline`; a
/// temporary rejection by the broker. No error is retryable once a QoS 2 message was sent.
pub(super) async fn publish(
    connection: &MqttConnection,
    messages: &[MqttMessage],
    deadline: Instant,
) -> Result<Vec<RejectedMessage>> {
    let mut progress = PublishProgress { total: messages.len(), ..PublishProgress::default() };
    let mut indexed = messages.iter().enumerate();
    loop {
        let mut pending: Vec<IndexedMessage<'_>> = indexed.by_ref().take(WINDOW_SIZE).collect();
        if pending.is_empty() {
            let rejected = std::mem::take(&mut progress.rejected).into_iter();
            return Ok(rejected.map(|(index, error)| (index, progress.annotate(error))).collect());
        }
        while !pending.is_empty() {
            let resend = send_window(connection, pending, deadline, &mut progress).await;
            pending = resend.map_err(|error| progress.annotate(error))?;
        }
    }
}

/// A message with its index in the batch.
type IndexedMessage<'m> = (usize, &'m MqttMessage);

/// The progress of one call of [`publish`].
#[derive(Default)]
struct PublishProgress {
    total: usize,
    /// The number of messages that the broker has accepted.
    confirmed: usize,
    /// Whether a QoS 2 message was sent, which rules out retrying the batch.
    sent_qos_2: bool,
    rejected: Vec<RejectedMessage>,
}

/// The result of sending one message.
enum DeliveryOutcome {
    /// The broker accepted the message.
    Accepted,
    /// The session was lost, and the message must be resent.
    Lost,
    Rejected(Error),
}

/// Sends `messages` once the connection is ready, and returns those that must be resent.
async fn send_window<'m>(
    connection: &MqttConnection,
    mut messages: Vec<IndexedMessage<'m>>,
    deadline: Instant,
    progress: &mut PublishProgress,
) -> Result<Vec<IndexedMessage<'m>>> {
    let capabilities = connection.ready(deadline).await?;
    messages.retain(|(index, message)| {
        let checked = check_capabilities(message, capabilities);
        progress.rejected.extend(checked.err().map(|error| (*index, error)));
        progress.rejected.last().is_none_or(|(rejected, _)| rejected != index)
    });
    // A message of QoS 0 counts as published once it is flushed.
    let has_qos_0 = messages.iter().any(|(_, message)| message.qos == QoS::AtMostOnce);
    let _write_through = has_qos_0.then(|| connection.socket.write_through());
    let mut notices = Vec::with_capacity(messages.len());
    for (index, message) in &messages {
        progress.sent_qos_2 |= message.qos == QoS::ExactlyOnce;
        let properties = PublishProperties {
            correlation_data: message.correlation.clone(),
            ..PublishProperties::default()
        };
        let options = PublishOptions::new(message.qos).retain(message.retain).properties(properties);
        let sent =
            connection.client.publish_tracked(message.topic.as_str(), message.payload.clone(), options);
        match timeout_at(deadline, sent).await {
            Ok(Ok(notice)) => notices.push(((*index, *message), notice)),
            // The check below detects unsent messages and reports the reason.
            Ok(Err(_)) | Err(_) => break,
        }
    }
    let all_sent = notices.len() == messages.len();
    let mut resend = Vec::new();
    let mut transient = None;
    for ((index, message), notice) in notices {
        match await_outcome(connection, message, notice, deadline).await? {
            DeliveryOutcome::Accepted => progress.confirmed += 1,
            DeliveryOutcome::Lost => resend.push((index, message)),
            DeliveryOutcome::Rejected(error) if error.retry() == Retry::Never || progress.sent_qos_2 => {
                progress.rejected.push((index, error));
            }
            DeliveryOutcome::Rejected(error) => transient = transient.or(Some(error)),
        }
    }
    if !all_sent {
        return Err(connection.failure().unwrap_or_else(|| timeout_error(connection, QoS::AtMostOnce)));
    }
    transient.map_or(Ok(resend), Err)
}

/// Waits for the broker's acknowledgement of one message.
async fn await_outcome(
    connection: &MqttConnection,
    message: &MqttMessage,
    notice: PublishNotice,
    deadline: Instant,
) -> Result<DeliveryOutcome> {
    let result = match timeout_at(deadline, notice.wait_async()).await {
        Ok(result) => result,
        Err(_) => return Err(timeout_error(connection, message.qos).at(message.topic.as_str())),
    };
    let rejection = match result {
        Ok(PublishResult::Qos0Flushed) => None,
        Ok(PublishResult::Qos1(ack)) => error::from_puback(ack.reason),
        Ok(PublishResult::Qos2Completed(ack)) => error::from_pubcomp(ack.reason),
        Ok(PublishResult::Qos2PubRecRejected(ack)) => error::from_pubrec(ack.reason),
        Err(PublishNoticeError::SessionReset) if message.qos != QoS::ExactlyOnce => {
            return Ok(DeliveryOutcome::Lost);
        }
        // The connection task ended before it reported a result.
        Err(PublishNoticeError::Recv) => return Err(connection.wait_for_failure().await),
        Err(error) => Some(error::from_notice(&error)),
    };
    Ok(rejection.map_or(DeliveryOutcome::Accepted, |error| {
        DeliveryOutcome::Rejected(error.at(message.topic.as_str()))
    }))
}

fn check_capabilities(message: &MqttMessage, capabilities: BrokerCapabilities) -> Result<()> {
    let correlation = message.correlation.as_ref().map_or(0, Bytes::len);
    let bytes = message.payload.len() + message.topic.len() + correlation + MAX_HEADER_BYTES;
    let error = match capabilities.max_packet_bytes {
        Some(max) if bytes > max as usize => {
            let text = format!("the message exceeds the broker's limit of {max} bytes");
            Error::new(ErrorKind::Limit, "mqtt.too_large", text)
                .with_retry(Retry::Never)
                .with_hint("raise the limit at the broker, such as `max_packet_size` of Mosquitto")
        }
        _ if message.retain && !capabilities.retain => {
            Error::invalid("mqtt.retain", "the broker does not support retained messages")
        }
        _ if message.correlation.is_some() && capabilities.is_v311 => {
            Error::invalid("mqtt.reply", "a response with correlation data needs MQTT 5, not 3.1.1")
        }
        _ if message.qos as u8 > capabilities.max_qos => {
            let text = format!("the broker does not support QoS above {}", capabilities.max_qos);
            Error::invalid("mqtt.qos", text)
        }
        _ => return Ok(()),
    };
    Err(error.at(message.topic.as_str()))
}

/// Returns the error for an acknowledgement that did not arrive in time.
fn timeout_error(connection: &MqttConnection, qos: QoS) -> Error {
    let error = Error::new(ErrorKind::Timeout, "mqtt.timeout", "the broker did not respond in time");
    let error = error.at(connection.broker.clone());
    if qos == QoS::ExactlyOnce {
        return error.with_retry(Retry::Never).with_hint("the message may have been delivered");
    }
    error
}

impl PublishProgress {
    /// Adds the number of accepted messages to `error`.
    fn annotate(&self, error: Error) -> Error {
        let error = if self.sent_qos_2 { error.with_retry(Retry::Never) } else { error };
        if self.total == 1 {
            return error;
        }
        let message =
            format!("{} (the broker has {} of {} messages)", error.message(), self.confirmed, self.total);
        let mut annotated =
            Error::new(error.kind(), error.code().to_owned(), message).with_retry(error.retry());
        if let Some(location) = error.place() {
            annotated = annotated.at(location);
        }
        if let Some(hint) = error.hint() {
            annotated = annotated.with_hint(hint);
        }
        annotated
    }
}
