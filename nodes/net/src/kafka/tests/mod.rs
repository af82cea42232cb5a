//! Tests of the Kafka nodes against librdkafka's mock cluster.
//!
//! The mock brokers implement the protocol over TCP, but are not Apache Kafka.

mod configs;
mod consume;
mod faults;
mod group;
mod publish;

use std::time::Duration;

use kailash_core::{Map, Result, Services, Value, node::NodeType, testing::NodeTest, value};
use kailash_nodes_kit::policy::NodePolicy;
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
    mocking::MockCluster,
    producer::DefaultProducerContext,
};

use super::{
    Brokers, KafkaConsumer, KafkaProducers, StreamPublisher, consumer_settings::ConsumerSettings,
    settings::KafkaSettings,
};
use crate::messaging::PayloadFormat;

/// How long the mock may take to respond.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The session timeout of consumers. It must outlast the 3 s that the mock waits before it forms a new group.
const SESSION_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the settings of a member of group `g` that reads JSON from the earliest offset.
pub(super) fn consumer_settings(brokers: String) -> ConsumerSettings {
    let brokers = Brokers::One(brokers);
    let policy = NodePolicy::default();
    ConsumerSettings {
        settings: KafkaSettings { brokers, username: None, password: None, policy },
        group_id: "g".into(),
        from_earliest: true,
        format: PayloadFormat::Json,
        encoding: None,
        skip_invalid: false,
        max_messages: None,
        duration: None,
        timeout: TIMEOUT,
        session_timeout: SESSION_TIMEOUT,
        max_poll_interval: SESSION_TIMEOUT,
        max_message_bytes: 1 << 20,
    }
}

/// A mock cluster, and the producers of a host that publishes there.
struct MockKafka {
    cluster: MockCluster<'static, DefaultProducerContext>,
    producers: KafkaProducers,
}

impl MockKafka {
    /// Starts a cluster of one broker, with a topic `t` of `partitions` partitions.
    fn new(partitions: i32) -> Self {
        let cluster = MockCluster::new(1).unwrap();
        cluster.create_topic("t", partitions, 1).unwrap();
        Self { cluster, producers: KafkaProducers::default() }
    }

    fn node<T: NodeType>(&self, config: Value) -> Result<NodeTest> {
        let mut config = config.into_map().unwrap();
        if !config.contains_key("brokers") {
            config.insert("brokers", self.cluster.bootstrap_servers());
        }
        let services = Services::builder().with(self.producers.clone()).unwrap().build();
        NodeTest::new::<T>(config.into(), &services)
    }

    async fn publish(&self, config: Value, inputs: Value) -> Result<Map> {
        self.node::<StreamPublisher>(config)?.run(inputs).await
    }

    /// Publishes `values` to topic `t`.
    async fn fill(&self, values: impl IntoIterator<Item = Value>) {
        let values: Vec<Value> = values.into_iter().collect();
        self.publish(value!({}), value!({"topic": "t", "messages": values})).await.unwrap();
    }

    /// Builds a consumer of `group` that reads from the earliest offset. The mock delays the next member of a group for
    /// nearly the session timeout of the previous one, even if that has left.
    fn consumer(&self, group: &str, overrides: Value) -> Result<NodeTest> {
        let mut config =
            value!({"group_id": group, "start_from": "earliest", "format": "json", "session_timeout_s": (SESSION_TIMEOUT.as_secs())})
                .into_map()
                .unwrap();
        config.extend(overrides.into_map().unwrap());
        self.node::<KafkaConsumer>(config.into())
    }

    async fn collect(&self, group: &str, overrides: Value) -> Result<Map> {
        self.consumer(group, overrides)?.run(value!({"topics": "t"})).await
    }

    /// Returns a client that inspects `group` without joining it, which would take seconds.
    fn observer(&self, group: &str) -> BaseConsumer {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", self.cluster.bootstrap_servers()).set("group.id", group);
        config.create().unwrap()
    }

    /// The offset that `group` has committed for a partition of `t`.
    fn committed(&self, group: &str, partition: i32) -> Offset {
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition("t", partition);
        let committed = self.observer(group).committed_offsets(partitions, TIMEOUT).unwrap();
        committed.find_partition("t", partition).unwrap().offset()
    }

    /// The first offset of a partition of `t`, and the one after its last message.
    fn watermarks(&self, partition: i32) -> (i64, i64) {
        self.observer("observer").fetch_watermarks("t", partition, TIMEOUT).unwrap()
    }
}

/// Returns the value of each message.
fn values(messages: &[Value]) -> Vec<Value> {
    messages.iter().map(|message| message.get("value").cloned().unwrap()).collect()
}

/// Returns the values of the messages in `outputs`.
fn collected(outputs: &Map) -> Vec<Value> {
    values(outputs.get("messages").and_then(Value::as_list).unwrap())
}

fn numbers(range: std::ops::Range<i64>) -> Vec<Value> {
    range.map(Value::from).collect()
}
