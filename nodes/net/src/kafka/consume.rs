//! `KafkaConsumer`: receives messages from topics, as a stream or as a list.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Kind, Result, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Role, Setup, Source, Spec},
    ports,
    validate::Issue,
};
use kailash_nodes_kit::{seconds::check_seconds, secret::SecretRef};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    Brokers,
    cluster_check::with_cluster_check,
    config::{KafkaCommonConfig, seconds},
    consumer_settings::{ConsumerSettings, MAX_POLL_INTERVAL},
    source::KafkaSource,
    topic,
};
use crate::messaging::{PayloadEncoding, PayloadFormat};

/// The minimum and maximum session timeout that librdkafka accepts.
const SESSION_TIMEOUT_RANGE: (Duration, Duration) = (Duration::from_millis(1), Duration::from_secs(3600));

/// The default of `max_messages` when the node collects a list.
const DEFAULT_MAX_MESSAGES: u64 = 1000;

/// Where a group starts reading when it has no committed offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum StartFrom {
    /// At the oldest retained message of the topic.
    Earliest,
    /// At the next message that arrives.
    #[default]
    Latest,
}

/// Receives messages from Kafka as a member of a consumer group.
///
/// The node commits offsets only after it has emitted the messages, so none is lost. After a crash or a rebalance, some
/// messages are redelivered. A stream commits after each batch; otherwise the node commits just before it returns. The
/// member stays in its group however long the next node takes for a batch.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KafkaConsumer {
    /// The bootstrap brokers as `host:port`, in a list or separated by commas.
    #[serde(alias = "bootstrap_servers")]
    brokers: Brokers,
    /// The consumer group. Its members share the partitions of the topics.
    #[schemars(transform = Role::Data)]
    group_id: String,
    /// Where the group starts in a topic for which it has no offset, as it is new or its offsets have expired. With
    /// `latest` that position is committed immediately, so later runs receive everything from there on, also from
    /// partitions that are added later, and a flow with a durable link outlasts the expiry. If retention has deleted the next message, reading continues with the oldest
    /// remaining one.
    #[serde(default, alias = "auto_offset_reset")]
    start_from: StartFrom,
    /// How message values are decoded. Keys and headers become text if they are valid UTF-8, otherwise bytes.
    #[serde(default)]
    format: PayloadFormat,
    /// The character set of messages that are not UTF-8, such as `latin-1`.
    #[serde(default)]
    #[schemars(with = "Option<String>")]
    #[schemars(transform = Role::Data)]
    encoding: Option<PayloadEncoding>,
    /// Whether a message that does not match `format`, or is too large, is only logged and counted in `skipped`.
    /// Otherwise it fails a run. A flow applies `flow.on_error`, which by default counts the message as failed and
    /// continues.
    #[serde(default)]
    skip_invalid: bool,
    /// The number of messages after which the node ends. Default: unlimited for a stream, otherwise 1000.
    #[serde(default)]
    max_messages: Option<u64>,
    /// Seconds after joining the group until the node ends. Default: unlimited for a stream.
    #[serde(default)]
    duration_s: Option<f64>,
    /// Seconds allowed for joining the group. Without a stream connection, the node returns the messages received so
    /// far `timeout_s` after it starts.
    #[serde(default = "default_timeout_s", alias = "timeout")]
    timeout_s: f64,
    /// Seconds without a heartbeat after which the brokers remove a member from the group. Brokers allow 6 to 1800.
    #[serde(default = "default_session_timeout_s")]
    session_timeout_s: f64,
    /// The maximum size of a message value, in bytes.
    #[serde(default = "default_max_message_bytes")]
    max_message_bytes: u32,
    /// The user name for SASL PLAIN.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    username: Option<String>,
    /// A reference to the password: `env:NAME` or `file:PATH`. The password is sent unencrypted because this build has
    /// no TLS for Kafka.
    #[serde(default)]
    password: Option<SecretRef>,
}

pub(super) fn default_timeout_s() -> f64 {
    30.0
}

pub(super) fn default_max_message_bytes() -> u32 {
    1 << 20
}

fn default_session_timeout_s() -> f64 {
    45.0
}

impl KafkaConsumer {
    fn common(&self) -> KafkaCommonConfig<'_> {
        KafkaCommonConfig {
            brokers: &self.brokers,
            username: &self.username,
            password: &self.password,
            timeout_s: self.timeout_s,
            max_message_bytes: self.max_message_bytes,
        }
    }
}

ports! {
    inputs In {
        TOPICS as Topic: required(Kind::Any, "The topics: a list, or a single name."),
    }
    pub(super) outputs Out {
        MESSAGES: new(
            Kind::List,
            "Maps of topic, partition, offset, key, value, headers (a map) and timestamp (RFC 3339). An absent key or value is null.",
        ).streaming(),
        COUNT: new(Kind::Int, "The number of messages received."),
        SKIPPED: new(Kind::Int, "The number of invalid messages skipped."),
    }
}

impl NodeType for KafkaConsumer {
    fn spec() -> Spec {
        Spec::new(
            "KafkaConsumer",
            "messaging",
            "Receives messages from Kafka as a member of a consumer group.",
        )
        .ports(In)
        .ports(Out)
        // Committed messages are not redelivered.
        .effect(Effect::Effectful)
        .with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.common().validate(setup);
        if self.group_id.is_empty() || self.group_id.contains('\0') {
            let issue =
                Issue::error("kafka.group_id", "`group_id` must not be empty or contain a NUL character");
            setup.issues.push(issue.at("config.group_id"));
        }
        check_seconds(setup, "session_timeout_s", self.session_timeout_s);
        if let Some(seconds) = self.duration_s {
            check_seconds(setup, "duration_s", seconds);
        }
        if self.max_messages == Some(0) {
            let issue = Issue::error("kafka.max_messages", "`max_messages` must be greater than 0");
            setup.issues.push(issue.at("config.max_messages"));
        }
        match setup.config.get("topics") {
            Some(topics) => topic::parse_list(topics).map(drop).map_err(|error| error.at("topics")),
            None => Ok(()),
        }
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().unsupported(&[
            "enable_auto_commit",
            "max_poll_records",
            "security_protocol",
            "timeout_ms",
            "topic",
            "value_deserializer",
        ])
    }

    fn is_endless(&self) -> bool {
        self.max_messages.is_none() && self.duration_s.is_none()
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let session_timeout =
            seconds(self.session_timeout_s)?.clamp(SESSION_TIMEOUT_RANGE.0, SESSION_TIMEOUT_RANGE.1);
        let request = ConsumerSettings {
            settings: self.common().settings(cx.services),
            group_id: self.group_id.clone(),
            from_earliest: self.start_from == StartFrom::Earliest,
            format: self.format,
            encoding: self.encoding,
            skip_invalid: self.skip_invalid,
            max_messages: self.max_messages,
            duration: self.duration_s.map(seconds).transpose()?,
            timeout: seconds(self.timeout_s)?,
            session_timeout,
            max_poll_interval: session_timeout.max(MAX_POLL_INTERVAL),
            max_message_bytes: self.max_message_bytes,
        };
        let collecting = ConsumerSettings {
            max_messages: Some(self.max_messages.unwrap_or(DEFAULT_MAX_MESSAGES)),
            ..request.clone()
        };
        let collecting = Arc::new(collecting);
        let streamed = Arc::new(request);
        let body = Body::future(move |inputs: Inputs, cx: Context| {
            let source = topics(&inputs).map(|topics| KafkaSource::new(Arc::clone(&collecting), topics));
            async move { source?.collect(&cx).await.map(Outcome::Done) }
        });
        let body = with_cluster_check(body, streamed.settings.clone());
        Ok(body.with_source(move |inputs: Inputs, _: &Context| {
            Ok(Box::new(KafkaSource::new(Arc::clone(&streamed), topics(&inputs)?)) as Box<dyn Source>)
        }))
    }
}

fn topics(inputs: &Inputs) -> Result<Vec<String>> {
    topic::parse_list(inputs.get(In::TOPICS).unwrap_or(&Value::Null))
}
