//! `MQTTPublish`: publishes a message, a list or a stream of messages to an MQTT broker.

use std::{path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Kind, Result, Value,
    node::{
        Body, BuildContext, Claim, Context, Effect, Inputs, Item, NodeType, Outcome, Outputs, Role, Setup,
        Spec, Stage,
    },
    ports,
    validate::Issue,
};
use kailash_nodes_kit::{
    seconds::{check_seconds, seconds},
    secret::SecretRef,
};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::Instant;

use super::{
    MqttClients,
    config::MqttCommonConfig,
    delivery::publish,
    message::{MqttMessage, MqttMessageDefaults, parse_qos},
    payload,
    presence::PresenceConfig,
    reply,
    settings::MqttSettings,
    topic,
    version::ProtocolVersion,
};
use crate::messaging::{
    MessagePublisher, PublishStage, RejectedMessage, messages_from_inputs, with_broker_check,
};

/// Publishes messages to an MQTT broker (MQTT 5 or 3.1.1).
///
/// `topic`, `qos` and `retain` override the fields of a message from `MQTTSubscribe`, which has `received_at`. The fields of
/// any other message override them.
///
/// Nodes with equal settings share a connection, which closes 10 seconds after its last use. After a lost connection
/// the node reconnects and resends QoS 1 messages, so they may arrive twice. A QoS 2 message arrives once, or the node
/// fails with `mqtt.in_doubt` if the broker lost the session. The node is not retried once it has sent a QoS 2 message.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MqttPublish {
    /// The broker: `mqtt://host:port`, or `mqtts://host:port` for TLS. The default port is 1883, or 8883 with TLS.
    #[schemars(transform = Role::Server)]
    broker: String,
    /// The client id. Default: a unique id. A broker disconnects a client when another one connects with the same id.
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
    /// The quality of service: 0 at most once, 1 at least once, 2 exactly once. For QoS 1 and 2 the node returns when
    /// the broker has acknowledged the messages. QoS 0 messages are only sent, and a rejection is not reported.
    /// Default: that of the message, or else 1.
    #[serde(default)]
    qos: Option<u8>,
    /// Whether the broker retains the last message of the topic for later subscribers. Default: as the message says, or
    /// else false.
    #[serde(default)]
    retain: Option<bool>,
    /// Whether the items are responses. Each goes to the response topic of its request, with the request's correlation
    /// data (MQTT 5.0, section 4.10). The items must derive from streamed messages of `MQTTSubscribe`; an item without
    /// a request is reported as failed. Requesters choose the response topic, so use the broker's access rules to limit
    /// where this node may publish.
    #[serde(default)]
    reply: bool,
    /// Seconds allowed for connecting, reconnecting and delivering the messages to the broker. In a stream it applies
    /// to each batch.
    #[serde(default = "default_timeout_s")]
    timeout_s: f64,
    /// Seconds within which the client notices a silent broker. It pings after half that time. 0 disables pings.
    #[serde(default = "default_keep_alive_s")]
    keep_alive_s: u16,
    /// The maximum size of a payload, in bytes.
    #[serde(default = "default_max_payload_bytes")]
    max_payload_bytes: usize,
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

fn default_timeout_s() -> f64 {
    10.0
}

fn default_keep_alive_s() -> u16 {
    30
}

fn default_max_payload_bytes() -> usize {
    1 << 20
}

impl MqttPublish {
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
            qos: self.qos,
            birth: self.birth.as_ref(),
            will: self.will.as_ref(),
        }
    }
}

ports! {
    inputs In {
        TOPIC as Topic: optional(Kind::Text, "The topic, without wildcards. Omit it to keep the topics of received messages."),
        PAYLOAD as Data: optional(
            Kind::Any,
            "The payload of a single message. Text and bytes are sent unchanged, anything else as JSON.",
        ),
        MESSAGES as Data: optional(
            Kind::List,
            "Several messages, instead of `payload`: maps of payload and optionally topic, qos and retain. \
             Any other item is sent as a payload.",
        ).streaming(),
    }
    outputs Out {
        PUBLISHED: new(Kind::Int, "The number of messages published."),
    }
}

impl NodeType for MqttPublish {
    fn spec() -> Spec {
        Spec::new("MQTTPublish", "messaging", "Publishes messages to an MQTT broker.")
            .ports(In)
            .role("messages.topic", Role::Topic)
            .ports(Out)
            .effect(Effect::Effectful)
            .with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.common().validate(setup);
        check_seconds(setup, "timeout_s", self.timeout_s);
        if self.reply {
            for name in ["topic", "payload"] {
                if setup.config.get(name).is_some_and(|value| !value.is_null()) {
                    let issue =
                        Issue::error("mqtt.reply", format!("`{name}` cannot be combined with `reply`"));
                    let issue = issue.hint(
                        "responses are stream items, and each goes to the response topic of its request",
                    );
                    setup.issues.push(issue.at(format!("config.{name}")));
                }
            }
            setup.ports.inputs = setup.ports.inputs.iter().filter(|input| input.streams).cloned().collect();
        }
        match setup.config.get("topic").and_then(Value::as_str) {
            Some(topic) => topic::validate_name(topic).map_err(|error| error.at("topic")),
            None => Ok(()),
        }
    }

    fn claim(&self) -> Option<Claim> {
        self.common().shared_claim()
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let publisher = Arc::new(MqttPublisher {
            clients: cx.services.get::<MqttClients>().cloned().unwrap_or_default(),
            settings: self.common().settings(cx.services)?,
            defaults: MqttMessageDefaults {
                topic: None,
                qos: self.qos.map(|qos| parse_qos(Some(qos.into()))).transpose()?,
                retain: self.retain,
                reply: self.reply,
                max_payload_bytes: self.max_payload_bytes,
            },
            timeout: seconds(self.timeout_s)?,
        });
        if self.reply {
            // Only stream items carry a request, so there is no non-streaming body.
            let stage = Arc::clone(&publisher);
            let body = Body::stage(move |_: Inputs, _: &Context| {
                Ok(Box::new(PublishStage::new(Arc::clone(&stage), stage.defaults.clone())) as Box<dyn Stage>)
            });
            return Ok(with_broker_check(body, publisher));
        }
        let stage = Arc::clone(&publisher);
        let body = Body::future(move |inputs, cx| {
            let publisher = Arc::clone(&publisher);
            async move { publisher.run(inputs, cx).await }
        });
        Ok(with_broker_check(body, Arc::clone(&stage)).with_stage(move |inputs: Inputs, _: &Context| {
            let defaults = stage.defaults(&inputs)?;
            Ok(Box::new(PublishStage::new(Arc::clone(&stage), defaults)) as Box<dyn Stage>)
        }))
    }

    fn overrides() -> &'static [(&'static str, &'static [&'static str])] {
        &[("messages", &["payload", "topic"])]
    }
}

/// The state that all executions of an `MQTTPublish` node share.
struct MqttPublisher {
    clients: MqttClients,
    settings: MqttSettings,
    defaults: MqttMessageDefaults,
    timeout: Duration,
}

impl MqttPublisher {
    fn defaults(&self, inputs: &Inputs) -> Result<MqttMessageDefaults> {
        let topic = match inputs.get(In::TOPIC) {
            Some(Value::Str(topic)) => Some(topic.clone()),
            _ => None,
        };
        topic.as_deref().map_or(Ok(()), topic::validate_name)?;
        Ok(MqttMessageDefaults { topic, ..self.defaults.clone() })
    }

    async fn run(&self, mut inputs: Inputs, cx: Context) -> Result<Outcome> {
        let defaults = self.defaults(&inputs)?;
        let messages =
            messages_from_inputs::<Self>(&defaults, &mut inputs, (In::PAYLOAD, "payload"), In::MESSAGES)?;
        if let Some((_, error)) = self.publish(&messages, &cx).await?.into_iter().next() {
            return Err(error);
        }
        Ok(Outputs::one(messages.len()).into())
    }
}

#[async_trait]
impl MessagePublisher for MqttPublisher {
    type Defaults = MqttMessageDefaults;
    type Message = MqttMessage;
    const ERROR_CODE: &str = payload::ERROR_CODE;

    fn from_content(defaults: &MqttMessageDefaults, content: Value) -> Result<MqttMessage> {
        defaults.with_payload(&content)
    }

    fn from_value(defaults: &MqttMessageDefaults, item: &Value) -> Result<MqttMessage> {
        defaults.message(item)
    }

    fn from_item(defaults: &MqttMessageDefaults, item: &Item) -> Result<MqttMessage> {
        if defaults.reply { reply::response(defaults, item) } else { defaults.message(&item.value) }
    }

    async fn publish(&self, messages: &[MqttMessage], cx: &Context) -> Result<Vec<RejectedMessage>> {
        if messages.is_empty() {
            return Ok(Vec::new());
        }
        let deadline = Instant::now() + self.timeout;
        let connection = self.clients.acquire(&self.settings, cx).await?;
        publish(&connection, messages, deadline).await
    }

    /// The checks keep the shared connection open, and its pings find a broker that has frozen.
    async fn check_peer(&self, cx: &Context) -> Result<()> {
        self.clients.acquire(&self.settings, cx).await?.check().await
    }
}
