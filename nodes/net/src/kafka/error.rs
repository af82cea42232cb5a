//! Converts librdkafka errors to Kailash errors.

use kailash_core::{Error, ErrorKind, Retry};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};

/// Converts `error`. The value of a rejected setting is omitted, because it may be a secret.
pub(super) fn from_kafka(error: &KafkaError) -> Error {
    match error {
        KafkaError::ClientConfig(_, reason, key, _) => {
            let message = format!("the Kafka client rejects `{key}`: {reason}");
            return Error::invalid("kafka.config", message);
        }
        KafkaError::ClientCreation(reason) => {
            return Error::invalid("kafka.config", format!("cannot create the Kafka client: {reason}"));
        }
        KafkaError::Nul(_) => {
            return Error::invalid("kafka.config", "a setting or name contains a NUL character");
        }
        _ => {}
    }
    match error.rdkafka_error_code() {
        Some(code) => from_code(code),
        None => Error::node("kafka.failed", error.to_string()),
    }
}

/// Converts a librdkafka error code.
pub(super) fn from_code(code: Code) -> Error {
    let (kind, name) = match code {
        Code::Authentication
        | Code::SaslAuthenticationFailed
        | Code::UnsupportedSASLMechanism
        | Code::IllegalSASLState
        | Code::TopicAuthorizationFailed
        | Code::GroupAuthorizationFailed
        | Code::ClusterAuthorizationFailed => (ErrorKind::Denied, "kafka.denied"),
        Code::UnknownTopicOrPartition | Code::UnknownTopic | Code::UnknownPartition => {
            (ErrorKind::Missing, "kafka.topic.unknown")
        }
        Code::InvalidTopic => (ErrorKind::Invalid, "kafka.topic"),
        Code::InvalidGroupId => (ErrorKind::Invalid, "kafka.group_id"),
        Code::MessageSizeTooLarge | Code::MessageBatchTooLarge | Code::InvalidMessageSize => {
            (ErrorKind::Limit, "kafka.too_large")
        }
        Code::MessageTimedOut | Code::OperationTimedOut | Code::RequestTimedOut | Code::TimedOutQueue => {
            (ErrorKind::Timeout, "kafka.timeout")
        }
        Code::Fatal | Code::InvalidRecord | Code::PolicyViolation | Code::InvalidConfig => {
            (ErrorKind::Node, "kafka.failed")
        }
        Code::PurgeQueue | Code::PurgeInflight => (ErrorKind::Cancelled, "kafka.given_up"),
        _ => (ErrorKind::Unavailable, "kafka.unreachable"),
    };
    let error = Error::new(kind, name, lowercase_first(&code.to_string()));
    match kind {
        ErrorKind::Limit => error
            .with_retry(Retry::Never)
            .with_hint("raise `max_message_bytes`, and `max.message.bytes` of the topic at the broker"),
        ErrorKind::Node => error.with_retry(Retry::Never),
        _ => error,
    }
}

/// Returns whether a consumer recovers from `error` by itself.
pub(super) fn is_transient(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout)
}

/// Returns whether a commit failed because the partition was reassigned to another member.
pub(super) fn is_reassigned(error: &KafkaError) -> bool {
    matches!(
        error.rdkafka_error_code(),
        Some(
            Code::IllegalGeneration
                | Code::UnknownMemberId
                | Code::RebalanceInProgress
                | Code::AssignmentLost
                | Code::NoOffset
        )
    )
}

fn lowercase_first(text: &str) -> String {
    let mut letters = text.chars();
    let first = letters.next().map(|first| first.to_lowercase().to_string()).unwrap_or_default();
    first + letters.as_str()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_codes_map_to_kind_and_retry_advice() {
        for (code, kind, retry) in [
            (Code::Authentication, ErrorKind::Denied, "never"),
            (Code::UnknownTopicOrPartition, ErrorKind::Missing, "never"),
            (Code::MessageSizeTooLarge, ErrorKind::Limit, "never"),
            (Code::MessageTimedOut, ErrorKind::Timeout, "after"),
            (Code::AllBrokersDown, ErrorKind::Unavailable, "after"),
        ] {
            let error = from_code(code);
            assert_eq!((error.kind(), error.retry().as_str()), (kind, retry), "{code}");
        }
    }

    #[test]
    fn config_errors_omit_the_value() {
        let mut config = rdkafka::ClientConfig::new();
        config.set("no.such.setting", "hush");
        let rejected = config.create_native_config().err().unwrap();
        let debug_output = format!("{:?}", from_kafka(&rejected));
        assert!(debug_output.contains("kafka.config") && !debug_output.contains("hush"), "{debug_output}");
    }
}
