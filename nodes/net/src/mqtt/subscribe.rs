//! `MQTTSubscribe`: receives messages from an MQTT broker, as a stream or as a list.

use std::{path::PathBuf, sync::Arc, time::Duration};

use kailash_core::{
    Error, Kind, Result, Value,
    node::{
        Body, BuildContext, Claim, Context, Effect, Inputs, LocalDevice, NodeType, Outcome, Role, Setup,
        Source, Spec,
    },
    ports,
    validate::Issue,
};
use kailash_nodes_kit::{
    seconds::{check_seconds, seconds},
    secret::SecretRef,
};
use rumqttc::QoS;
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    config::MqttCommonConfig, message::parse_qos, presence::PresenceConfig, settings::MqttSettings,
    source::MqttSource, topic, version::ProtocolVersion,
};
use crate::messaging::{PayloadEncoding, PayloadFormat};

/// The default of `max_messages` when the node collects a list.
const DEFAULT_MAX_MESSAGES: u64 = 1000;

/// Receives messages from an MQTT broker (MQTT 5 or 3.1.1).
///
/// In a flow with a durable link from this node, the broker keeps its QoS 1 and 2 messages while the flow is away. The
/// node acknowledges them only after it has emitted them. After a crash or a lost connection some may arrive twice.
///
/// A stream acknowledges after each batch. Without a stream connection, the node acknowledges just before it returns.
/// It acknowledges earlier if it receives more messages, including skipped ones, than the broker may leave
/// unacknowledged (`max_messages`, clamped to 256 to 65535). A broker with a lower limit delivers no more than that
/// limit to such a node.
///
/// If downstream nodes are too slow, QoS 0 messages that do not fit in the buffer are dropped and counted.
///
/// In a stream, a message with a response topic is a request. A downstream `MQTTPublish` with `reply` sends the
/// response.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MqttSubscribe {
    /// The broker: `mqtt://host:port`, or `mqtts://host:port` for TLS. The default port is 1883, or 8883 with TLS.
    #[schemars(transform = Role::Server)]
    broker: String,
    /// The client id in a flow. A run takes it only if `persistent` is set, so that it leaves the flow's session alone.
    /// Default: a unique id, which a flow stores. A broker disconnects a client when another one connects with the same id.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    client_id: Option<String>,
    /// The user name for the broker.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    username: Option<String>,
    /// A reference to the password: `env:NAME` or `file:PATH`.
    #[serde(default)]
    password: Option<SecretRef>,
    /// The maximum quality of service: 0 at most once, 1 at least once, 2 exactly once unless the connection is lost.
    #[serde(default = "default_qos")]
    qos: u8,
    /// How payloads are decoded.
    #[serde(default)]
    format: PayloadFormat,
    /// The character set of messages that are not UTF-8, such as `latin-1`.
    #[serde(default)]
    #[schemars(with = "Option<String>")]
    #[schemars(transform = Role::Data)]
    encoding: Option<PayloadEncoding>,
    /// Whether a message that does not match `format` or is too large is only logged and counted in `skipped`. Otherwise it fails a
    /// run. A flow applies `flow.on_error`, which by default counts the message as failed and continues.
    #[serde(default)]
    skip_invalid: bool,
    /// Whether to skip the retained messages that a broker sends for each new subscription: true skips all, and false none.
    /// By default a stream skips one that equals the last message that it has emitted for that topic. Messages that are
    /// published later always arrive.
    #[serde(default)]
    skip_retained: Option<bool>,
    /// The number of messages after which the node ends. Default: unlimited for a stream, otherwise 1000.
    #[serde(default)]
    max_messages: Option<u64>,
    /// Seconds after the subscription is granted until the node ends. Default: unlimited for a stream.
    #[serde(default)]
    duration_s: Option<f64>,
    /// Seconds allowed for the broker to grant the subscription. Without a stream connection, the node returns the
    /// messages received so far `timeout_s` after it starts.
    #[serde(default = "default_timeout_s", alias = "timeout")]
    timeout_s: f64,
    /// Whether the broker stores the subscription and its QoS 1 and 2 messages while the client is disconnected.
    /// Default: it does for a flow with a durable link from this node, until that flow is removed. True requires
    /// `client_id`, and keeps the session also for a run, and beyond the end of a flow.
    #[serde(default)]
    persistent: Option<bool>,
    /// Seconds for which the broker stores a persistent session. With MQTT 3.1.1 the broker decides.
    #[serde(default = "default_session_expiry_s")]
    session_expiry_s: u32,
    /// Seconds within which the client notices a silent broker. It pings after half that time. 0 disables pings.
    #[serde(default = "default_keep_alive_s")]
    keep_alive_s: u16,
    /// The maximum size of a message in bytes, including its topic and protocol overhead. A larger one
    /// is invalid, like one that does not match `format`.
    #[serde(default = "default_max_message_bytes")]
    max_message_bytes: u32,
    /// Milliseconds to wait between reads while more than two messages arrive in that time, so that they are processed in
    /// batches. This saves CPU time, and delays a message by up to this time plus one millisecond. 0 disables the wait.
    #[serde(default = "default_linger_ms")]
    linger_ms: u8,
    /// A PEM file with the CA certificates that verify the broker. Default: the certificates that this machine trusts.
    #[serde(default)]
    #[schemars(transform = Role::ProcessTlsFile)]
    ca_file: Option<PathBuf>,
    /// A PEM file with the client certificate and its chain, for a broker that requires one. It is read once,
    /// when the node opens the connection.
    #[serde(default)]
    #[schemars(transform = Role::ProcessTlsFile)]
    cert_file: Option<PathBuf>,
    /// A PEM file with the private key of the client certificate. Default: `cert_file`.
    #[serde(default)]
    #[schemars(transform = Role::ProcessTlsFile)]
    key_file: Option<PathBuf>,
    /// The version of MQTT: `5`, `3.1.1`, or by default `auto`, which uses 3.1.1 if the broker lacks 5. With
    /// `auto`, two short connections without credentials find the version of a broker silent for a second.
    #[serde(default)]
    protocol_version: ProtocolVersion,
    /// A message that the node publishes each time it has connected: a map of `topic`, `payload`, and optionally `qos` and
    /// `retain`.
    #[serde(default)]
    birth: Option<PresenceConfig>,
    /// The last will, in the same form as `birth`. It is published when the connection ends, whether it is lost or closed.
    #[serde(default)]
    will: Option<PresenceConfig>,
}

fn default_qos() -> u8 {
    1
}

fn default_linger_ms() -> u8 {
    1
}

fn default_timeout_s() -> f64 {
    30.0
}

fn default_session_expiry_s() -> u32 {
    7 * 24 * 3600
}

fn default_keep_alive_s() -> u16 {
    30
}

fn default_max_message_bytes() -> u32 {
    1 << 20
}

impl MqttSubscribe {
    fn common(&self) -> MqttCommonConfig<'_> {
        MqttCommonConfig {
            broker: &self.broker,
            client_id: &self.client_id,
            username: &self.username,
            password: &self.password,
            keep_alive_s: self.keep_alive_s,
            ca_file: &self.ca_file,
            cert_file: &self.cert_file,
            key_file: &self.key_file,
            version: self.protocol_version,
            qos: Some(self.qos),
            birth: self.birth.as_ref(),
            will: self.will.as_ref(),
        }
    }
}

/// The validated settings of an `MQTTSubscribe` node.
#[derive(Clone)]
pub(super) struct SubscriberSettings {
    pub(super) settings: MqttSettings,
    pub(super) qos: QoS,
    pub(super) persistent: Option<bool>,
    pub(super) session_expiry: Duration,
    pub(super) device: Option<LocalDevice>,
    pub(super) format: PayloadFormat,
    pub(super) encoding: Option<PayloadEncoding>,
    pub(super) skip_invalid: bool,
    pub(super) skip_retained: Option<bool>,
    pub(super) max_messages: Option<u64>,
    pub(super) duration: Option<Duration>,
    pub(super) timeout: Duration,
    pub(super) max_message_bytes: u32,
    pub(super) linger_ms: u8,
}

ports! {
    inputs In {
        TOPICS as Topic: required(
            Kind::Any,
            "The topic filters: a list, or a single filter. `+` matches one level, and a final `#` all remaining levels.",
        ),
    }
    pub(super) outputs Out {
        MESSAGES: new(
            Kind::List,
            "Maps of topic, payload, qos, retain (whether the broker had stored it before the subscription) and received_at (RFC 3339).",
        ).streaming(),
        COUNT: new(Kind::Int, "The number of messages received."),
        DROPPED: new(Kind::Int, "The number of QoS 0 messages dropped because the buffer was full."),
        SKIPPED: new(Kind::Int, "The number of messages skipped because their payload is invalid or too large."),
    }
}

impl NodeType for MqttSubscribe {
    fn spec() -> Spec {
        Spec::new("MQTTSubscribe", "messaging", "Receives messages from an MQTT broker.")
            .ports(In)
            .ports(Out)
            .effect(Effect::Idempotent)
            .with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.common().validate(setup);
        check_seconds(setup, "timeout_s", self.timeout_s);
        if let Some(seconds) = self.duration_s {
            check_seconds(setup, "duration_s", seconds);
        }
        if self.max_messages == Some(0) {
            setup.issues.push(
                Issue::error("mqtt.max_messages", "`max_messages` must be greater than 0")
                    .at("config.max_messages"),
            );
        }
        if self.max_message_bytes < 128 {
            let issue = Issue::error("mqtt.max_message_bytes", "`max_message_bytes` must be at least 128");
            setup.issues.push(issue.at("config.max_message_bytes"));
        }
        if self.persistent == Some(true) {
            // Acknowledged messages are not redelivered.
            setup.effect = Effect::Effectful;
            if self.client_id.is_none() {
                let issue = Issue::error("mqtt.client_id", "`persistent: true` needs a `client_id`");
                setup.issues.push(
                    issue.at("config.persistent").hint("a flow with durable links needs neither setting"),
                );
            }
        }
        let Some(topics) = setup.config.get("topics") else {
            // Topics from an input may include a shared subscription.
            setup.effect = Effect::Effectful;
            return Ok(());
        };
        if parse_filters(topics)
            .map_err(|error| error.at("topics"))?
            .iter()
            .any(|filter| topic::is_shared(filter))
        {
            // A message that one member of the group acknowledges is not redelivered to any member.
            setup.effect = Effect::Effectful;
        }
        Ok(())
    }

    fn claim(&self) -> Option<Claim> {
        self.common().claim()
    }

    fn is_endless(&self) -> bool {
        self.max_messages.is_none() && self.duration_s.is_none()
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let request = SubscriberSettings {
            settings: self.common().settings(cx.services)?,
            qos: parse_qos(Some(self.qos.into()))?,
            persistent: self.persistent,
            session_expiry: Duration::from_secs(self.session_expiry_s.into()),
            device: cx.services.get::<LocalDevice>().cloned(),
            format: self.format,
            encoding: self.encoding,
            skip_invalid: self.skip_invalid,
            skip_retained: self.skip_retained,
            max_messages: self.max_messages,
            duration: self.duration_s.map(seconds).transpose()?,
            timeout: seconds(self.timeout_s)?,
            max_message_bytes: self.max_message_bytes,
            linger_ms: self.linger_ms,
        };
        let request = Arc::new(request);
        let streamed = Arc::clone(&request);
        let collecting = SubscriberSettings {
            max_messages: Some(self.max_messages.unwrap_or(DEFAULT_MAX_MESSAGES)),
            ..(*request).clone()
        };
        let collecting = Arc::new(collecting);
        let body = Body::future(move |inputs: Inputs, cx: Context| {
            let source =
                input_filters(&inputs).map(|filters| MqttSource::new(Arc::clone(&collecting), filters));
            async move { source?.collect(&cx).await.map(Outcome::Done) }
        });
        Ok(body.with_source(move |inputs: Inputs, _: &Context| {
            Ok(Box::new(MqttSource::new(Arc::clone(&streamed), input_filters(&inputs)?)) as Box<dyn Source>)
        }))
    }
}

fn input_filters(inputs: &Inputs) -> Result<Vec<String>> {
    parse_filters(inputs.get(In::TOPICS).unwrap_or(&Value::Null))
}

/// Parses `topics`: a list of filters, or a single filter.
fn parse_filters(topics: &Value) -> Result<Vec<String>> {
    let items = topics.as_list().unwrap_or(std::slice::from_ref(topics));
    if items.is_empty() {
        return Err(Error::invalid("mqtt.topic", "there is no topic to subscribe to"));
    }
    let filters = items.iter().map(|filter| match filter {
        Value::Str(filter) => topic::validate_filter(filter).map(|()| filter.as_str().to_owned()),
        other => {
            Err(Error::invalid("mqtt.topic", format!("a topic filter must be text, not {}", other.kind())))
        }
    });
    filters.collect()
}
