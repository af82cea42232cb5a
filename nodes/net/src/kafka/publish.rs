//! `StreamPublisher`: publishes a message, a list or a stream of messages to Kafka.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Kind, Map, Result, Value,
    import::SdkNode,
    node::{
        Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Outputs, Role, Setup, Spec, Stage,
    },
    ports,
};
use kailash_nodes_kit::secret::SecretRef;
use rdkafka::producer::Producer;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{
    Brokers, KafkaProducers,
    cluster_check::check_cluster,
    config::{KafkaCommonConfig, seconds},
    consume::{default_max_message_bytes, default_timeout_s},
    delivery::{publish, with_progress},
    format,
    producers::ProducerConfig,
    record::{KafkaRecord, RecordDefaults, parse_headers},
    stored_records::StoredRecords,
    topic,
};
use crate::messaging::{
    MessagePublisher, PublishStage, RejectedMessage, messages_from_inputs, with_broker_check,
};

/// The compression of messages in transit and on the brokers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// The gzip codec.
    Gzip,
    /// The Snappy codec.
    Snappy,
    /// The LZ4 codec.
    Lz4,
    /// The Zstandard codec.
    Zstd,
}

impl Compression {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }
}

/// Publishes messages to Kafka, and returns when all in-sync replicas have them.
///
/// By default the producer is idempotent: a message that it resends after a lost connection is stored once. The
/// messages of a partition keep their order. Nodes with equal settings share a producer, which closes 10 seconds after
/// its last use. After a failure, a flow sends only the messages that the brokers have not confirmed.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StreamPublisher {
    /// The bootstrap brokers as `host:port`, in a list or separated by commas.
    #[serde(alias = "bootstrap_servers")]
    brokers: Brokers,
    /// Seconds allowed for connecting and for the brokers to confirm the messages. In a stream it applies to each
    /// batch.
    #[serde(default = "default_timeout_s", alias = "timeout")]
    timeout_s: f64,
    /// The maximum combined size of the key and value of a message, in bytes.
    #[serde(default = "default_max_message_bytes")]
    max_message_bytes: u32,
    /// The compression codec for messages.
    #[serde(default)]
    compression: Compression,
    /// Whether the producer is idempotent. Brokers before Kafka 2.8 require the cluster permission IdempotentWrite for
    /// that. Without idempotence, messages keep their order, but a resent message may arrive twice.
    #[serde(default = "default_enable_idempotence")]
    enable_idempotence: bool,
    /// The user name for SASL PLAIN.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    username: Option<String>,
    /// A reference to the password: `env:NAME` or `file:PATH`. The password is sent unencrypted because this build has
    /// no TLS for Kafka.
    #[serde(default)]
    password: Option<SecretRef>,
}

fn default_enable_idempotence() -> bool {
    true
}

impl StreamPublisher {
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
        TOPIC as Topic: optional(Kind::Text, "The default topic of the messages."),
        VALUE as Data: optional(
            Kind::Any,
            "The value of a single message. Text and bytes are sent unchanged, anything else as JSON.",
        ),
        KEY as Data: optional(
            Kind::Any,
            "The default key of the messages. Messages with the same key go to the same partition, in order.",
        ),
        HEADERS as Data: optional(Kind::Map, "The default headers of the messages, by name."),
        MESSAGES as Data: optional(
            Kind::List,
            "Several messages, instead of `value`: maps of value (null deletes a key in a compacted topic) \
             and optionally topic, key and headers. Any other item is sent as a value. A message of \
             KafkaConsumer, which has an offset, keeps only those fields that this node does not set.",
        ).streaming(),
    }
    outputs Out {
        PUBLISHED: new(Kind::Int, "The number of messages published."),
    }
}

impl NodeType for StreamPublisher {
    fn spec() -> Spec {
        Spec::new("StreamPublisher", "messaging", "Publishes messages to Kafka.")
            .ports(In)
            .role("messages.topic", Role::Topic)
            .ports(Out)
            .effect(Effect::Effectful)
            .with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.common().validate(setup);
        match setup.config.get("topic").and_then(Value::as_str) {
            Some(topic) => topic::validate(topic).map_err(|error| error.at("topic")),
            None => Ok(()),
        }
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().unsupported(&["batch_size", "protocol", "retry_count"])
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let timeout = seconds(self.timeout_s)?;
        let publisher = Arc::new(KafkaPublisher {
            producers: cx.services.get::<KafkaProducers>().cloned().unwrap_or_default(),
            config: ProducerConfig {
                settings: self.common().settings(cx.services),
                timeout,
                max_message_bytes: self.max_message_bytes,
                compression: self.compression,
                idempotence: self.enable_idempotence,
            },
            timeout,
            stored: StoredRecords::default(),
        });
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
        &[("messages", &["value", "topic", "key", "headers"])]
    }
}

/// The state that all executions of a `StreamPublisher` node share.
struct KafkaPublisher {
    producers: KafkaProducers,
    config: ProducerConfig,
    timeout: Duration,
    stored: StoredRecords,
}

impl KafkaPublisher {
    fn defaults(&self, inputs: &Inputs) -> Result<RecordDefaults> {
        let input = |index| inputs.get(index).filter(|value| !value.is_null());
        let topic = match input(In::TOPIC) {
            Some(Value::Str(topic)) => Some(topic.clone()),
            _ => None,
        };
        topic.as_deref().map_or(Ok(()), topic::validate)?;
        Ok(RecordDefaults {
            topic,
            key: input(In::KEY).map(format::encode).transpose()?,
            headers: input(In::HEADERS).map(parse_headers).transpose()?.unwrap_or_default(),
            max_message_bytes: self.config.max_message_bytes as usize,
        })
    }

    async fn run(&self, mut inputs: Inputs, cx: Context) -> Result<Outcome> {
        let defaults = self.defaults(&inputs)?;
        let records =
            messages_from_inputs::<Self>(&defaults, &mut inputs, (In::VALUE, "value"), In::MESSAGES)?;
        self.send_once(&records, &cx).await?;
        Ok(Outputs::one(records.len()).into())
    }

    /// Sends `records` for a caller that may never offer them again, so that nothing can be remembered for it.
    async fn send_once(&self, records: &[KafkaRecord], cx: &Context) -> Result<()> {
        let mut stored = Vec::new();
        let sent = self.send(&Vec::from_iter(records), &mut stored, cx).await;
        sent.map_err(|error| with_progress(error, stored.len(), records.len()))
    }

    /// Sends `records`, and adds those that the brokers confirm to `stored`.
    async fn send<'r>(
        &self,
        records: &[&'r KafkaRecord],
        stored: &mut Vec<&'r KafkaRecord>,
        cx: &Context,
    ) -> Result<()> {
        if records.is_empty() {
            return Ok(());
        }

        let deadline = Instant::now() + self.timeout;
        let producer = self.producers.acquire(&self.config, cx).await?;
        publish(&producer, records, deadline, stored).await
    }
}

#[async_trait]
impl MessagePublisher for KafkaPublisher {
    type Defaults = RecordDefaults;
    type Message = KafkaRecord;
    const ERROR_CODE: &str = format::ERROR_CODE;

    fn from_content(defaults: &RecordDefaults, content: Value) -> Result<KafkaRecord> {
        let mut message = Map::new();
        message.insert("value", content);
        defaults.record(&message.into())
    }

    fn from_value(defaults: &RecordDefaults, item: &Value) -> Result<KafkaRecord> {
        defaults.record(item)
    }

    async fn publish(&self, records: &[KafkaRecord], cx: &Context) -> Result<Vec<RejectedMessage>> {
        if cx.flow_start().is_none() {
            return self.send_once(records, cx).await.map(|()| Vec::new());
        }

        let (mut stored, unsent) = self.stored.split(records);
        if let Err(error) = self.send(&unsent, &mut stored, cx).await {
            self.stored.remember(&stored);
            return Err(error);
        }
        Ok(Vec::new())
    }

    async fn check_peer(&self, cx: &Context) -> Result<()> {
        let producer = self.producers.acquire(&self.config, cx).await?;
        cx.blocking(move || match producer.inner() {
            Some(inner) => check_cluster(inner.client()),
            None => Ok(()),
        })
        .await
    }
}
