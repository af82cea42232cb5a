//! Validates the config fields that both Kafka node types share.

use std::time::Duration;

use kailash_core::{Result, Services, node::Setup, validate::Issue};
use kailash_nodes_kit::{
    policy::NodePolicy,
    seconds::{self, check_seconds},
    secret::SecretRef,
};

use super::settings::{Brokers, KafkaSettings};

/// The range of message size limits that librdkafka accepts, in bytes.
const MESSAGE_BYTES_RANGE: std::ops::RangeInclusive<u32> = 1000..=1_000_000_000;

/// The broker settings that both Kafka node types share.
pub(super) struct KafkaCommonConfig<'c> {
    pub(super) brokers: &'c Brokers,
    pub(super) username: &'c Option<String>,
    pub(super) password: &'c Option<SecretRef>,
    pub(super) timeout_s: f64,
    pub(super) max_message_bytes: u32,
}

impl KafkaCommonConfig<'_> {
    /// Adds an issue to `setup` for each problem.
    pub(super) fn validate(&self, setup: &mut Setup<'_>) {
        if let Err(error) = self.brokers.list() {
            setup.issues.push(Issue::from_error(&error).at("config.brokers"));
        }
        match (self.username, self.password) {
            (Some(_), Some(_)) if !self.brokers.are_local() => {
                let message = "the password is sent unencrypted because this build has no TLS for Kafka";
                let issue = Issue::warning("kafka.cleartext", message).at("config.password");
                setup.issues.push(issue.hint("use a trusted network or a TLS tunnel"));
            }
            (Some(_), None) | (None, Some(_)) => {
                let message = "`username` and `password` must be set together";
                setup.issues.push(Issue::error("kafka.password", message).at("config.username"));
            }
            _ => {}
        }
        check_seconds(setup, "timeout_s", self.timeout_s);
        if !MESSAGE_BYTES_RANGE.contains(&self.max_message_bytes) {
            let message =
                format!("max_message_bytes is {}, but must be 1000 to 1000000000", self.max_message_bytes);
            let issue = Issue::error("kafka.max_message_bytes", message);
            setup.issues.push(issue.at("config.max_message_bytes"));
        }
    }

    /// Returns the connection settings.
    pub(super) fn settings(&self, services: &Services) -> KafkaSettings {
        KafkaSettings {
            brokers: self.brokers.clone(),
            username: self.username.clone(),
            password: self.password.clone(),
            policy: NodePolicy::of(services),
        }
    }
}

/// Converts seconds to a duration, capped at ten days because librdkafka accepts no more.
///
/// # Errors
/// Kind `Invalid`, code `config.seconds`.
pub(super) fn seconds(seconds: f64) -> Result<Duration> {
    const MAX_DURATION: Duration = Duration::from_secs(10 * 86_400);
    seconds::seconds(seconds).map(|time| time.min(MAX_DURATION))
}
