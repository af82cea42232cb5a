//! Converts MQTT failures and reason codes to Kailash errors with retry advice.

use kailash_core::{Error, ErrorKind, Retry};
use kailash_nodes_kit::client_certificate::refusal_hint;
use rumqttc::{
    ConnectReturnCode, ConnectionError, DisconnectReasonCode, PubAckReason, PubCompReason, PubRecReason,
    PublishNoticeError, StateError, SubscribeReasonCode, mqttbytes, tokio_rustls::rustls,
};

/// Converts the error that ended a connection to `broker`. The retry advice shows whether reconnecting can help.
pub(super) fn from_connection(error: &ConnectionError, broker: &str) -> Error {
    if let Some(cause) = tls_cause(error) {
        let message = format!("TLS connection failed: {cause}");
        let hint = refusal_hint(&message)
            .unwrap_or("check that the broker's certificate is valid and its CA is trusted; see `ca_file`");
        return unavailable("mqtt.tls", message).with_retry(Retry::Never).with_hint(hint).at(broker);
    }
    let translated = match error {
        ConnectionError::ConnectionRefused(code)
        | ConnectionError::MqttState(StateError::ConnFail { reason: code }) => from_connack(*code),
        ConnectionError::MqttState(StateError::ServerDisconnect { reason_code, .. }) => {
            from_disconnect(*reason_code)
        }
        ConnectionError::MqttState(StateError::Io(error)) | ConnectionError::Io(error) => {
            unavailable("mqtt.connect", format!("connection failed: {error}"))
        }
        ConnectionError::MqttState(StateError::Deserialization(mqttbytes::Error::Io(error)))
            if error.kind() == std::io::ErrorKind::TimedOut =>
        {
            unavailable("mqtt.connect", format!("connection failed: {error}"))
        }
        ConnectionError::MqttState(StateError::ConnectionAborted | StateError::CollisionTimeout)
        | ConnectionError::Timeout(_) => unavailable("mqtt.connect", format!("connection failed: {error}")),
        other => unavailable("mqtt.protocol", format!("protocol error from the broker: {other}"))
            .with_hint("check that the broker supports MQTT 5 or 3.1.1"),
    };
    translated.at(broker)
}

/// Returns the cause if the TLS handshake failed. In TLS 1.3, the first read reports a refused client certificate.
pub(super) fn tls_cause(error: &ConnectionError) -> Option<&rustls::Error> {
    use rustls::AlertDescription as Alert;
    match error {
        ConnectionError::Io(error) => error.get_ref()?.downcast_ref(),
        ConnectionError::MqttState(StateError::Deserialization(mqttbytes::Error::Io(error))) => {
            error.get_ref()?.downcast_ref::<rustls::Error>().filter(|cause| {
                matches!(
                    cause,
                    rustls::Error::AlertReceived(
                        Alert::CertificateRequired
                            | Alert::BadCertificate
                            | Alert::UnknownCA
                            | Alert::CertificateExpired
                            | Alert::CertificateRevoked
                            | Alert::CertificateUnknown
                            | Alert::UnsupportedCertificate
                            | Alert::DecryptError
                    )
                )
            })
        }
        _ => None,
    }
}

fn unavailable(code: &'static str, message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Unavailable, code, message)
}

fn denied(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Denied, "mqtt.denied", message)
}

/// "Server moved" is permanent. "Use another server" is temporary, and is retried like any lost connection (MQTT 5.0, 4.11).
fn server_moved(message: String) -> Error {
    unavailable("mqtt.connect", message).with_retry(Retry::Never).with_hint("set `broker` to its new address")
}

fn from_connack(code: ConnectReturnCode) -> Error {
    let message = format!("the broker refused the connection: {code:?}");
    match code {
        ConnectReturnCode::BadUserNamePassword
        | ConnectReturnCode::NotAuthorized
        | ConnectReturnCode::Banned
        | ConnectReturnCode::BadAuthenticationMethod => {
            denied(message).with_hint("check `username` and `password`")
        }
        ConnectReturnCode::BadClientId | ConnectReturnCode::ClientIdentifierNotValid => {
            Error::invalid("mqtt.client_id", message).with_hint("check `client_id`")
        }
        ConnectReturnCode::RefusedProtocolVersion | ConnectReturnCode::UnsupportedProtocolVersion => {
            unavailable("mqtt.protocol", message)
                .with_retry(Retry::Never)
                .with_hint("the broker must support MQTT 5 or 3.1.1; see `protocol_version`")
        }
        ConnectReturnCode::ServerMoved => server_moved(message),
        _ => unavailable("mqtt.connect", message),
    }
}

fn from_disconnect(code: DisconnectReasonCode) -> Error {
    let message = format!("the broker closed the connection: {code:?}");
    match code {
        DisconnectReasonCode::NotAuthorized => denied(message),
        DisconnectReasonCode::SessionTakenOver => Error::new(ErrorKind::Conflict, "mqtt.client_id", message)
            .with_hint("another client connected with the same `client_id`"),
        DisconnectReasonCode::PacketTooLarge => Error::new(ErrorKind::Limit, "mqtt.too_large", message)
            .with_retry(Retry::Never)
            .with_hint("raise the limit at the broker, such as `max_packet_size` of Mosquitto"),
        DisconnectReasonCode::ServerMoved => server_moved(message),
        _ => unavailable("mqtt.connect", message),
    }
}

/// Returns the error for a PUBACK reason code, or `None` if the broker accepted the message.
pub(super) fn from_puback(reason: PubAckReason) -> Option<Error> {
    let message = format!("the broker rejected a message: {reason:?}");
    Some(match reason {
        PubAckReason::Success | PubAckReason::NoMatchingSubscribers => return None,
        PubAckReason::NotAuthorized => denied(message),
        PubAckReason::QuotaExceeded => Error::new(ErrorKind::Limit, "mqtt.quota", message),
        PubAckReason::TopicNameInvalid | PubAckReason::PayloadFormatInvalid => {
            Error::invalid("mqtt.refused", message)
        }
        _ => unavailable("mqtt.refused", message),
    })
}

/// Like [`from_puback`], for the first acknowledgement of a QoS 2 message.
pub(super) fn from_pubrec(reason: PubRecReason) -> Option<Error> {
    let message = format!("the broker rejected a message: {reason:?}");
    Some(match reason {
        PubRecReason::Success | PubRecReason::NoMatchingSubscribers => return None,
        PubRecReason::NotAuthorized => denied(message),
        PubRecReason::QuotaExceeded => Error::new(ErrorKind::Limit, "mqtt.quota", message),
        PubRecReason::TopicNameInvalid | PubRecReason::PayloadFormatInvalid => {
            Error::invalid("mqtt.refused", message)
        }
        _ => unavailable("mqtt.refused", message),
    })
}

/// Like [`from_puback`], for the final acknowledgement of a QoS 2 message.
pub(super) fn from_pubcomp(reason: PubCompReason) -> Option<Error> {
    (reason != PubCompReason::Success).then(|| in_doubt(format!("the broker lost a message: {reason:?}")))
}

/// Returns the error for a message that was not acknowledged successfully.
pub(super) fn from_notice(error: &PublishNoticeError) -> Error {
    match error {
        PublishNoticeError::V5PubAck(reason) => from_puback(*reason),
        PublishNoticeError::V5PubRec(reason) => from_pubrec(*reason),
        PublishNoticeError::V5PubComp(reason) => from_pubcomp(*reason),
        PublishNoticeError::RetainNotSupported => {
            Some(Error::invalid("mqtt.retain", "the broker does not support retained messages"))
        }
        _ => None,
    }
    .unwrap_or_else(|| in_doubt(format!("a message was not acknowledged: {error}")))
}

/// Returns the error for a message that the broker may or may not have. Resending could deliver it twice.
pub(super) fn in_doubt(message: impl Into<String>) -> Error {
    unavailable("mqtt.in_doubt", message)
        .with_retry(Retry::Never)
        .with_hint("the message may have been delivered; with `qos` 1 it would be resent")
}

/// Returns the error for a session that the broker no longer has.
pub(super) fn session_lost(is_persistent: bool) -> Error {
    let message = "the broker kept no session, so messages from the time without a connection are missing";
    unavailable("mqtt.session_lost", message).with_hint(match is_persistent {
        true => "let the broker store its sessions, and for as long as `session_expiry_s` asks",
        false => "a source with `qos` 1 or 2 has a persistent session if its link is durable",
    })
}

/// Returns the error for a broker that discards the session when the connection ends.
pub(super) fn session_refused() -> Error {
    let message =
        "the broker refuses a persistent session, so messages from a time without a connection are lost";
    unavailable("mqtt.session_refused", message)
        .with_hint("allow persistent sessions at the broker, or accept the loss with `persistent: false`")
}

/// Returns the error for a session whose connections keep ending as soon as they are made.
pub(super) fn session_contested() -> Error {
    let message = "the connection keeps ending at once, so another client may have taken over the session and its messages";
    Error::new(ErrorKind::Conflict, "mqtt.client_id", message)
        .with_hint("give each client its own `client_id`; enrol a copied device, and restart its flows")
}

/// Returns the error for a message that exceeds `max_bytes`.
pub(super) fn oversized(max_bytes: u32) -> Error {
    Error::new(ErrorKind::Limit, "mqtt.too_large", format!("a message has more than {max_bytes} bytes"))
        .with_retry(Retry::Never)
        .with_hint("raise `max_message_bytes`, or set `skip_invalid` to skip such messages")
}

/// Returns the error for a SUBACK reason code, or `None` if the broker granted the subscription.
pub(super) fn from_suback(reason: SubscribeReasonCode, filter: &str) -> Option<Error> {
    let message = format!("the broker did not grant the subscription `{filter}`: {reason:?}");
    Some(match reason {
        SubscribeReasonCode::Success(_) => return None,
        SubscribeReasonCode::NotAuthorized => denied(message),
        SubscribeReasonCode::QuotaExceeded => Error::new(ErrorKind::Limit, "mqtt.quota", message),
        _ => Error::invalid("mqtt.subscribe", message),
    })
}
